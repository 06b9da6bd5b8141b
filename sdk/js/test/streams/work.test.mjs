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
import { Program, ROOT, eventually, newFolder, proxy } from "../kit/index.mjs"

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

/** Creates a subscription with pending work in the streams `ID/a` and `ID/b`. Returns its URL. */
async function subscribe(id, lease_ttl_ms) {
  const headers = { "content-type": "application/json" }
  const put = (path, value) =>
    fetch(`${base}/${path}`, { method: "PUT", headers, body: JSON.stringify(value) })
  const streams = [`${id}/a`, `${id}/b`]
  await put(`${id}/wakes`, [])
  const subscription = { type: "pull-wake", streams, wake_stream: `${id}/wakes`, lease_ttl_ms }
  await put(`__ds/subscriptions/${id}`, subscription)
  for (const stream of streams) await put(stream, [1])
  return `${base}/__ds/subscriptions/${id}`
}

test("a stop waits for the handler, and acknowledges only the batches that ended before it", async () => {
  const url = await subscribe("stopped")
  const stop = new AbortController()
  const ended = []
  async function handle(stream) {
    if (stream === "stopped/b") stop.abort()
    await sleep(100)
    ended.push(stream)
  }
  await work(url, handle, { signal: stop.signal })
  assert.deepEqual(ended, ["stopped/a", "stopped/b"])
  const claim = await fetch(`${url}/claim`, { method: "POST", body: '{"worker":"test"}' })
  const paths = (await claim.json()).streams?.map(({ path }) => path)
  assert.deepEqual(paths, ["stopped/b"])
})

test("a batch is repeated if its handler returns at the loss of the lease", async (context) => {
  const url = await subscribe("lost", 1000)
  const front = await proxy(context, server, (request) => request.url.endsWith("/ack"))
  const stop = new AbortController()
  const begun = []
  async function handle(stream, _, { signal }) {
    if (begun.push(stream) > 1) return stop.abort()
    await once(signal, "abort")
    front.intercept = () => false
  }
  await work(url.replace(server.url, front.url), handle, { signal: stop.signal, onStatus() {} })
  assert.deepEqual(begun, ["lost/a", "lost/a"])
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
