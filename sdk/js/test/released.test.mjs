// The packed package has every import path and export of 0.1.1 and 0.1.2. `signatures.mts` checks
// their types.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { readFileSync, readdirSync, writeFileSync } from "node:fs"
import { createRequire } from "node:module"
import { join } from "node:path"
import { test } from "node:test"
import { newFolder } from "./kit/index.mjs"

const released = JSON.parse(readFileSync(join(import.meta.dirname, "released/exports.json")))

test("the released way to install gives all released paths and exports, a licence, and nothing else", async () => {
  const folder = newFolder()
  const npm = (...words) =>
    execFileSync("npm", [...words, "--offline", "--no-audit", "--silent", "--prefix", folder], {
      cwd: folder,
    })
  writeFileSync(join(folder, "package.json"), "{}")
  npm("pack", join(import.meta.dirname, "../../../deploy/npm"))
  npm("install", "./streamkeeper-0.0.0.tgz")

  const require = createRequire(join(folder, "package.json"))
  for (const [path, names] of Object.entries(released)) {
    const file = require.resolve(path)
    for (const name of names)
      assert.ok(name in require(file) && name in (await import(file)), `${path} lacks ${name}`)
  }
  const list = (path) => readdirSync(join(folder, path)).filter((name) => !name.startsWith("."))
  assert.deepEqual(list("node_modules"), ["streamkeeper"])
  assert.deepEqual(
    list("node_modules/streamkeeper").filter((name) =>
      /^(LICENSE|test|node_modules|build.py)$/.test(name),
    ),
    ["LICENSE"],
  )
})
