// The trials of `follow` and `openWriter` in Bun and Deno, with the package as `npm pack` makes it.
// Those of `follow` also run over TLS, where some runtimes choose HTTP/2.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { copyFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"
import { promisify } from "node:util"
import { IS_LONG, ROOT } from "../../js/test/kit/index.mjs"
import { newCertificate } from "../../js/test/kit/tls-faults.mjs"
import { SELECTED, prepare } from "../setups/index.js"

const RUNTIMES = {
  bun: ["node_modules/.bin/bun"],
  deno: ["node_modules/deno/deno", "run", "--allow-all"],
}

/**
 * @param {string[]} command
 * @param {string} module
 * @param {{ cwd?: string, env?: NodeJS.ProcessEnv }} options
 */
async function tryReader([program, ...flags], module, { cwd, env }) {
  const words = [...flags, join(ROOT, "sdk/js/test/streams/reader.mjs"), module]
  const options = { cwd, env: { ...process.env, ...env } }
  const { stderr } = await promisify(execFile)(program, words, options)
  assert.match(stderr, /^(\d+) of \1 trials pass$/m)
}

/** The variables that put TLS before the trials. Deno refuses a CA's certificate from a server. */
function overTls() {
  const { cert, key, env } = newCertificate("-addext", "basicConstraints=critical,CA:FALSE")
  return { ...env, DENO_CERT: cert, STREAMKEEPER_TRIALS_CERT: cert, STREAMKEEPER_TRIALS_KEY: key }
}

if (IS_LONG) {
  test("Node.js: the trials of readers pass over TLS", () =>
    tryReader([process.execPath], join(ROOT, "sdk/js/dist/streams/index.js"), { env: overTls() }))
}

for (const [name, [program, ...flags]] of Object.entries(RUNTIMES)) {
  if (!SELECTED.includes(name)) continue
  for (const hasTls of [false, true]) {
    test(`${name}: the trials of readers pass${hasTls ? " over TLS" : ""}`, async () => {
      const { cwd = "", env } = prepare(name)
      const module = join(cwd, "streams.mjs")
      writeFileSync(module, 'export * from "streamkeeper/streams"')
      const options = { cwd, env: { ...env, ...(hasTls && overTls()) } }
      await tryReader([join(cwd, program), ...flags], module, options)
    })
  }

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
