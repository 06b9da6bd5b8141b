// The trials of `follow` and `openWriter` in Bun and Deno, with the package as `npm pack` makes it.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { copyFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"
import { promisify } from "node:util"
import { ROOT } from "../../js/test/kit/index.mjs"
import { SELECTED, prepare } from "../setups/index.js"

const RUNTIMES = {
  bun: ["node_modules/.bin/bun"],
  deno: ["node_modules/deno/deno", "run", "--allow-all"],
}

for (const [name, [program, ...flags]] of Object.entries(RUNTIMES)) {
  if (!SELECTED.includes(name)) continue
  test(`${name}: the trials of readers pass`, async () => {
    const { cwd = "", env } = prepare(name)
    const module = join(cwd, "streams.mjs")
    writeFileSync(module, 'export * from "streamkeeper/streams"')
    const words = [...flags, join(ROOT, "sdk/js/test/streams/reader.mjs"), module]
    const options = { cwd, env: { ...process.env, ...env } }
    const { stderr } = await promisify(execFile)(join(cwd, program), words, options)
    assert.match(stderr, /^(\d+) of \1 trials pass$/m)
  })

  test(`${name}: the trials of writers pass`, async () => {
    const { cwd = "", env } = prepare(name)
    const adapter = join(cwd, "writer.mjs")
    copyFileSync(join(ROOT, "sdk/js/test/writers/adapter.mjs"), adapter)
    const runner = [join(ROOT, "sdk/js/test/writers/trials.mjs"), "package"]
    const words = [...runner, join(cwd, program), ...flags, adapter]
    const options = { cwd, env: { STREAMKEEPER_TRIALS: "^JSON", ...process.env, ...env } }
    const { stderr } = await promisify(execFile)(process.execPath, words, options)
    assert.match(stderr, /^(\d+) of \1 trials pass$/m)
  })
}
