// The npm package of release 0.1.3, without its tests.

import { execFileSync } from "node:child_process"
import { createRequire } from "node:module"
import { join } from "node:path"
import { newFolder } from "../../../sdk/js/test/kit/index.mjs"

const PACKAGE = join(import.meta.dirname, "../../releases/npm-420b0f1.tar.gz")

/** Returns `require` for the folder `sdk/js` of the release. */
export function releasedPackage() {
  const folder = newFolder()
  execFileSync("tar", ["-xzf", PACKAGE, "-C", folder])
  return createRequire(join(folder, "sdk/js/index.js"))
}
