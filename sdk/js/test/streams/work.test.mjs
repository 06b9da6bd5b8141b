// `work`: the shared trials, and what only this package has.

import assert from "node:assert/strict"
import { execFile, spawn } from "node:child_process"
import { once } from "node:events"
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { after, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { promisify } from "node:util"
import { work } from "streamkeeper/streams"
import { Program, ROOT, eventually, newFolder } from "../kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())
const base = `${server.url}/v1/stream`

test("the trials pass, with the package installed outside the checkout", async () => {
  const cwd = newFolder()
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined }
  const run = (program, ...words) => promisify(execFile)(program, words, { cwd, env })
  writeFileSync(join(cwd, "package.json"), "{}")
  writeFileSync(join(cwd, "streams.mjs"), 'export * from "streamkeeper/streams"')
  await run("npm", "pack", "--silent", join(ROOT, "sdk/js"))
  await run("npm", "install", "--offline", "--no-audit", "./streamkeeper-0.0.0.tgz")
  const file = (name) => join(import.meta.dirname, "../worker", name)
  const adapter = [process.execPath, file("adapter.mjs"), join(cwd, "streams.mjs")]
  await run(process.execPath, file("trials.mjs"), ...adapter).catch(({ stdout, stderr }) =>
    assert.fail(stdout + stderr),
  )
})

test("a stop waits for a handler that ignores it, and acknowledges its batch", async () => {
  const url = `${base}/__ds/subscriptions/stubborn`
  const stop = new AbortController()
  const headers = { "content-type": "text/plain" }
  async function handle() {
    stop.abort()
    await sleep(3000)
  }
  await work(url, handle, {
    create: { streams: ["stubborn"], wakeStream: "wakes", lease: 2000 },
    signal: stop.signal,
    onStatus: () => fetch(`${base}/stubborn`, { method: "PUT", headers, body: "a" }),
  })
  const claim = await fetch(`${url}/claim`, { method: "POST", body: '{"worker":"test"}' })
  assert.equal((await claim.json()).code, "no_pending_work")
})

test("invalid arguments throw at once", () => {
  const url = `${base}/__ds/subscriptions/a`
  for (const [pattern, ...all] of [
    [/subscriptions\/ID/, `${base}/a`, Object],
    [/no query/, `${url}?a=b`, Object],
    [/handler/, url, {}],
    [/concurrency/, url, Object, { concurrency: 0 }],
    [/retryPause/, url, Object, { retryPause: 0 }],
    [/wakeStream/, url, Object, { create: { pattern: "*" } }],
    [/slash/, url, Object, { create: { pattern: "*", wakeStream: "/wakes" } }],
    [/%23/, `${url}#1`, Object],
  ])
    assert.throws(() => work(...all), { name: "TypeError", message: pattern })
})

test("the guide's worker prints new messages, and ends at SIGTERM", async (context) => {
  const guide = readFileSync(join(ROOT, "docs/guides/subscriptions.md"), "utf8")
  const code = /```js\n(.*?)```/s.exec(guide)[1].replace("http://localhost:4437", server.url)
  const words = ["--input-type=module", "-e", code]
  const child = spawn(process.execPath, words, { cwd: import.meta.dirname })
  context.after(() => child.kill("SIGKILL"))
  await eventually("it exists", async () => (await fetch(`${base}/__ds/subscriptions/orders`)).ok)
  const headers = { "content-type": "application/json" }
  await fetch(`${base}/subscriptions/orders/1`, { method: "PUT", headers, body: '"new"' })
  assert.equal(String(await once(child.stdout, "data")), "subscriptions/orders/1 new\n")
  child.kill("SIGTERM")
  assert.deepEqual(await once(child, "exit"), [0, null])
})
