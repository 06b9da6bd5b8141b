// The package as `npm pack` builds it.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { existsSync, readFileSync, readdirSync, writeFileSync } from "node:fs"
import { createRequire } from "node:module"
import { join } from "node:path"
import { test } from "node:test"
import { newFolder } from "./kit/index.mjs"

const { exports } = JSON.parse(readFileSync(join(import.meta.dirname, "../package.json")))

test("the installed package has each import path with its types, a licence, and nothing else", () => {
  const folder = newFolder()
  const npm = (...words) =>
    execFileSync("npm", [...words, "--offline", "--no-audit", "--silent", "--prefix", folder], {
      cwd: folder,
    })
  writeFileSync(join(folder, "package.json"), "{}")
  npm("pack", join(import.meta.dirname, "../../../deploy/npm"))
  npm("install", "./streamkeeper-0.0.0.tgz")

  const require = createRequire(join(folder, "package.json"))
  for (const [path, { types }] of Object.entries(exports)) {
    if (!types) continue
    require.resolve(join("streamkeeper", path))
    assert.ok(existsSync(join(folder, "node_modules/streamkeeper", types)), types)
  }
  assert.throws(() => require.resolve("streamkeeper/core/request.js"), {
    code: "ERR_PACKAGE_PATH_NOT_EXPORTED",
  })
  const list = (path) => readdirSync(join(folder, path)).filter((name) => !name.startsWith("."))
  assert.deepEqual(list("node_modules"), ["streamkeeper"])
  assert.deepEqual(
    list("node_modules/streamkeeper").filter((name) =>
      /^(LICENSE|test|node_modules|build.py)$/.test(name),
    ),
    ["LICENSE"],
  )
})
