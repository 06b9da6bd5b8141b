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
async function subscribe(id) {
  const headers = { "content-type": "application/json" }
  const put = (path, value) =>
    fetch(`${base}/${path}`, { method: "PUT", headers, body: JSON.stringify(value) })
  const streams = [`${id}/a`, `${id}/b`]
  await put(`__ds/subscriptions/${id}`, { type: "pull-wake", streams })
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

/** Runs a worker until both streams have failed, and returns their errors. */
async function errorsOf(id, handler, options) {
  const stop = new AbortController()
  const errors = []
  const onEvent = ({ error }) => errors.push(error) === 2 && stop.abort()
  const fixed = { onEvent, signal: stop.signal, retryPause: Infinity }
  await work(await subscribe(id), handler, { ...options, ...fixed })
  return errors
}

test("a handler that returns a generator has failed", async () => {
  async function* generate() {}
  for (const error of await errorsOf("generator", () => generate()))
    assert.match(error.message, /generator/)
})

test("a handler can throw any value", async () => {
  const values = [undefined, 0, Object.create(null), "\ud800€".repeat(100)]
  const left = [...values]
  const fail = () => Promise.reject(left.shift())
  assert.deepEqual([...(await errorsOf("false", fail)), ...(await errorsOf("odd", fail))], values)
})

test("a writer belongs to its attempt, and a second call returns it again", async () => {
  const output = `${base}/attempt/out`
  const leaked = []
  async function handle(stream, _, { openWriter }) {
    const [writer, again] = await Promise.all([output, new URL(output)].map((it) => openWriter(it)))
    leaked.push({ writer, openWriter })
    throw writer === again
  }
  assert.deepEqual(await errorsOf("attempt", handle, { single: true }), [true, true])
  for (const { writer, openWriter } of leaked) {
    await assert.rejects(writer.append(1), /attempt has ended/)
    await assert.rejects(openWriter(output), { name: "AbortError" })
  }
})

test("a failed output fails its attempt, even if the handler has caught the error", async () => {
  const output = `${base}/caught/out`
  const headers = { "content-type": "application/json", "stream-closed": "true" }
  await fetch(output, { method: "PUT", headers })
  async function handle(stream, _, { openWriter }) {
    const writer = await openWriter(output, { replay: true })
    await writer.append(1).catch(() => {})
  }
  for (const { code } of await errorsOf("caught", handle, { single: true }))
    assert.equal(code, "closed")
})

test("an output at another origin does not receive the worker's headers", async (context) => {
  const other = await proxy(context, server)
  async function handle(stream, _, { openWriter }) {
    const writer = await openWriter(`${other.url}/v1/stream/origin/out`)
    throw writer.count
  }
  const options = { single: true, headers: { "x-secret": "1" } }
  assert.deepEqual(await errorsOf("origin", handle, options), [0, 0])
  assert.ok(other.requests.every(({ headers }) => !headers["x-secret"]))
})

test("the event loop runs between handlers that block it", async () => {
  const stop = new AbortController()
  const order = []
  function handle() {
    if (order.push("handler") > 1) return stop.abort()
    setImmediate(() => order.push("event"))
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50)
  }
  await work(await subscribe("blocking"), handle, { concurrency: 2, signal: stop.signal })
  assert.deepEqual(order, ["handler", "event", "handler"])
})

test("a server without holds ends the worker, with the cure", async (context) => {
  const old = await proxy(context, server, (_, response) => {
    const headers = { "content-type": "application/problem+json", "stream-extensions": "list" }
    return response.writeHead(404, headers).end('{"code":"reserved_name"}')
  })
  const url = `${old.url}/v1/stream/__ds/subscriptions/a`
  await assert.rejects(work(url, Object), { code: "refused", message: /Upgrade/ })
})

test("a worker pauses longer each time that a draining server refuses to wait", async (context) => {
  const url = await subscribe("draining")
  const refusedAt = []
  const front = await proxy(context, server, (request, response) => {
    if (!JSON.parse(request.body).wait) return false
    refusedAt.push(performance.now())
    const headers = { "content-type": "application/problem+json" }
    return response.writeHead(503, headers).end('{"code":"shutting_down"}')
  })
  const stop = new AbortController()
  const options = { signal: stop.signal, onStatus() {} }
  const running = work(url.replace(server.url, front.url), () => {}, options)
  await eventually("five refusals", () => refusedAt.length >= 5)
  stop.abort()
  await running
  assert.ok(refusedAt[4] - refusedAt[3] >= 390)
})

test("invalid arguments throw at once", () => {
  const url = `${base}/__ds/subscriptions/a`
  for (const [pattern, ...all] of [
    [/subscriptions\/ID/, `${base}/a`, Object],
    [/no query/, `${url}?a=b`, Object],
    [/handler/, url, {}],
    [/concurrency/, url, Object, { concurrency: 0 }],
    [/retryPause/, url, Object, { retryPause: 0 }],
    [/generator/, url, function* () {}],
    [/generator/, url, async function* () {}.bind()],
    [/pageSize/, url, Object, { pageSize: 0.5 }],
    [/exclude/, url, Object, { pageSize: 100, single: true }],
    [/"request"/, url, Object, { single: "line" }],
    [/not a URL/, url, Object, { create: { pattern: `${base}/*` } }],
    [/grace/, url, Object, { grace: -1 }],
    [/lease/, url, Object, { lease: 30 }],
    [/pattern/, url, Object, { create: {} }],
    [/from/, url, Object, { create: { pattern: "*", from: -1 } }],
    [
      /`wakeStream` is removed.*sub create/,
      url,
      Object,
      { create: { pattern: "*", wakeStream: "w" } },
    ],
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

test("the guide's agent outlasts an outage of its model, and marks an unfinished answer", async () => {
  const guide = readFileSync(join(ROOT, "docs/guides/subscriptions.md"), "utf8")
  const [, code] = /```js\n(async function answer\(.*?)```/s.exec(guide)
  const read = () => fetch(`${base}/agents/%231/inbox/output`).then((page) => page.json())
  let calls = 0
  async function* model(question) {
    if (++calls < 7) throw new Error("an outage")
    yield question
    if (calls > 7) return
    await eventually("the token", async () => (await read()).length)
    throw new Error("interrupted")
  }
  const stop = new AbortController()
  const quickWork = (url, handler, options) =>
    work(url, handler, { ...options, retryPause: 1, onEvent() {} })
  const headers = { "content-type": "application/json" }
  await fetch(`${base}/agents/%231/inbox`, { method: "PUT", headers, body: '"a"' })
  const AsyncFunction = (async () => {}).constructor
  const ownCode = code.replace("http://localhost:4437", server.url)
  const running = new AsyncFunction("work", "model", "stop", ownCode)(quickWork, model, stop)
  await eventually("the answer", async () => (await read()).length === 3)
  stop.abort()
  await running
  assert.deepEqual(await read(), [{ text: "a" }, { restart: true }, { text: "a" }])
})
