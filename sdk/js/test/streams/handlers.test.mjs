// What `work` does for the obvious handler: its outputs, its own writers, and its failure to end.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { after, test } from "node:test"
import { promisify } from "node:util"
import { openWriter, work } from "streamkeeper/streams"
import { Program, checkCases, eventually, proxy } from "../kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())
const base = `${server.url}/v1/stream`

const urlOf = (name) => `${base}/${encodeURIComponent(name)}`
const read = (name) => fetch(urlOf(name))
const messagesOf = async (name) => ((await read(name)).ok ? (await read(name)).json() : [])
const never = () => new Promise(() => {})
const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)

/** A subscription whose streams have one message each. */
async function subscribe(streams = [randomUUID()]) {
  const url = `${base}/__ds/subscriptions/${randomUUID()}`
  const headers = { "content-type": "application/json" }
  await fetch(url, { method: "PUT", headers, body: JSON.stringify({ type: "pull-wake", streams }) })
  for (const name of streams) await fetch(urlOf(name), { method: "PUT", headers, body: "1" })
  const report = async () => (await fetch(`${url}/backlog`)).json()
  return { url, report, pending: async () => (await report()).backlog.streams }
}

/** Works until each stream is acknowledged, or has failed for good. Returns the errors. */
async function run(subscription, handler, options) {
  const stop = new AbortController()
  const errors = []
  const onEvent = ({ error }) => errors.push(error)
  const all = { single: true, retryPause: Infinity, onEvent, signal: stop.signal, ...options }
  const running = work(subscription.url, handler, all)
  await eventually("the end of the work", async () => {
    const { streams, failing } = (await subscription.report()).backlog
    return streams === (options?.retryPause ? 0 : failing)
  }).finally(() => stop.abort())
  await running
  return errors
}

test("the output beside an inbox is that stream, whatever its name contains", async () => {
  const parts = ["%61", "a", "#", "?a=", "\\", "%2e%2e", "...", " ", "é", "/", "//", "%2F", "a:"]
  await checkCases("names", 4, async ({ random, pick }) => {
    const newFolder = () => Array.from({ length: 1 + random(3) }, () => pick(parts)).join("")
    const folders = Array.from({ length: 8 }, () => `${randomUUID()}/${newFolder()}`)
    async function handle(stream, _, { openWriter }) {
      const out = await openWriter(stream.replace(/inbox$/, "output"), { replay: true })
      await out.append(stream)
    }
    const subscription = await subscribe(folders.map((folder) => `${folder}/inbox`))
    assert.deepEqual(await run(subscription, handle), [])
    for (const folder of folders)
      assert.deepEqual(await messagesOf(`${folder}/output`), [`${folder}/inbox`])
  })
})

test("a name reaches no other stream or server", async (context) => {
  const other = await proxy(context, server)
  const victim = randomUUID()
  const inboxes = [other.url, server.url].map((url) => `in/${url}/v1/stream/${victim}`)
  async function handle(stream, _, { openWriter }) {
    const wrong = [stream.slice("in/".length), `a/../${victim}`, ".", "", "__ds/batch", "\ud800"]
    for (const name of wrong) await assert.rejects(openWriter(name), TypeError, name)
    await openWriter(new URL(urlOf(`${victim}-chosen`)))
  }
  assert.deepEqual(await run(await subscribe(inboxes), handle), [])
  assert.deepEqual([other.requests, (await read(victim)).status], [[], 404])
})

test("an output needs either `count` or `replay`, even if nobody awaits its `append`", async () => {
  for (const readsCount of [false, true]) {
    for (const replay of [false, true]) {
      const name = randomUUID()
      async function handle(_, __, { openWriter }) {
        const out = await openWriter(name, { replay })
        void out.append(readsCount ? out.count : 0)
      }
      const subscription = await subscribe()
      const isRight = readsCount !== replay
      if (!isRight) {
        const running = work(subscription.url, handle, { single: true })
        await assert.rejects(running, {
          name: "TypeError",
          message: /handler of .*`count`.*`replay: true`/,
        })
        assert.deepEqual(await messagesOf(name), [])
      }
      // A wrong use counts no attempt, so a handler that gives up after some attempts loses nothing.
      const attempts = []
      const next = (stream, batch, context) => {
        attempts.push(batch.attempt)
        return isRight && handle(stream, batch, context)
      }
      assert.deepEqual(await run(subscription, next), [])
      assert.deepEqual([attempts, await messagesOf(name)], [[1], isRight ? [0] : []])
    }
  }
})

test("a stopped worker logs that the server refuses its batches", async (context) => {
  const warn = context.mock.method(console, "warn", () => {})
  const stop = new AbortController()
  const refusal = { code: "invalid_request", detail: 'there is no member "begun"' }
  const headers = { "content-type": "application/problem+json" }
  const oldServer = async (url, init) =>
    init.body?.includes("begun")
      ? Response.json(refusal, { status: 400, headers })
      : fetch(url, init)
  await work((await subscribe()).url, () => stop.abort(), { signal: stop.signal, fetch: oldServer })
  assert.match(warn.mock.calls.at(-1).arguments[0], /end of its lease.*too old for this worker/)
})

test("attempts that fail between any two tokens break no character", async () => {
  await checkCases("halves", 12, async ({ random, pick }) => {
    const text = Array.from({ length: 8 }, () => pick(["a", "😀", "🎉"])).join("")
    const tokens = []
    for (let at = 0; at < text.length; at += tokens.at(-1).length)
      tokens.push(text.slice(at, at + random(4)))
    const name = randomUUID()
    const replay = random(3) === 0
    async function handle(_, { attempt }, { openWriter }) {
      const out = await openWriter(name, { contentType: "text/plain", replay })
      const end = attempt < 4 ? random(tokens.length) : tokens.length
      for (const token of tokens.slice(replay ? 0 : out.count, end)) await out.append(token)
      await out.flush()
      // The fourth attempt has stored everything.
      if (attempt < 5) throw new Error("a failure")
    }
    await run(await subscribe(), handle, { retryPause: 1 })
    assert.equal(await (await read(name)).text(), text)
  })
})

test("a call after its attempt ends no process, and a dropped append is logged", async () => {
  const { url } = await subscribe()
  const program = `import { work } from "streamkeeper/streams"
    const stop = new AbortController()
    const outputs = []
    await work("${url}", async (stream, { attempt }, { openWriter }) => {
      outputs.push(await openWriter(stream + "/out", { replay: true }))
      if (attempt === 1) throw new Error()
      stop.abort()
    }, { single: true, retryPause: 1, grace: 60_000, signal: stop.signal, onEvent() {} })
    for (const out of outputs) [out.append(1), out.append(2), out.flush(), out.close()]`
  const words = ["--input-type=module", "-e", program]
  const { stderr } = await promisify(execFile)(process.execPath, words, {
    cwd: import.meta.dirname,
  })
  assert.match(stderr, /^[^\n]*after its handler had returned[^\n]*\n$/)
})

/** An ordinary writer whose appends wait in a proxy until `release` is called. */
async function openHeld(context) {
  const { promise, resolve: release } = Promise.withResolvers()
  const front = await proxy(context, server, ({ body }) => body && promise)
  const name = randomUUID()
  return { name, release, writer: await openWriter(`${front.url}/v1/stream/${name}`) }
}

test("a batch waits for the ordinary writers of its own handler, and for no others", async (context) => {
  const { name, writer, release } = await openHeld(context)
  const streams = [`${name}/appends`, `${name}/idles`]
  const subscription = await subscribe(streams)
  const appended = Promise.withResolvers()
  async function handle(stream) {
    // A callback inherits the context.
    if (stream === streams[0]) setImmediate(() => appended.resolve(writer.append(1)))
    await appended.promise
  }
  const running = run(subscription, handle, { concurrency: 2, single: false })
  await eventually("an acknowledgement", async () => (await subscription.pending()) < 2)
  const waiting = (await subscription.report()).streams.map(({ path }) => path)
  release()
  assert.deepEqual([waiting, await running, await messagesOf(name)], [[streams[0]], [], [1]])
})

test("an ordinary writer that fails before it has stored the messages fails the batch", async (context) => {
  const { name, writer, release } = await openHeld(context)
  await fetch(urlOf(name), { method: "DELETE" })
  const handle = () => writer.append(1).then(release, () => {})
  // The second handler meets a writer that has failed already.
  const errors = await run(await subscribe([randomUUID(), randomUUID()]), handle)
  assert.deepEqual(
    errors.map(({ code }) => code),
    ["deleted", "deleted"],
  )
})

test("a writer that ends after it has stored the messages fails no batch", async () => {
  async function handle() {
    const stop = new AbortController()
    const writer = await openWriter(urlOf(randomUUID()), { signal: stop.signal })
    await writer.append(1).then(() => writer.flush())
    stop.abort()
  }
  assert.deepEqual(await run(await subscribe(), handle), [])
})

test("a stop ends the wait for an ordinary writer, and returns the batch", async (context) => {
  const { writer, release } = await openHeld(context)
  const subscription = await subscribe()
  const stop = new AbortController()
  const handle = () => writer.append(1).then(() => setImmediate(() => stop.abort()))
  await work(subscription.url, handle, { signal: stop.signal })
  assert.equal(await subscription.pending(), 1)
  release()
  await writer.detach()
})

test("handlers that ignore their abort are logged, and fail `work` when no slot is left", async (context) => {
  const logged = context.mock.method(console, "warn", () => {})
  const streams = [randomUUID(), randomUUID()]
  const { url, report } = await subscribe(streams)
  let begun = 0
  const options = { concurrency: 2, lease: 1000, retryPause: 1, onStatus() {} }
  const failed = assert.rejects(
    work(url, () => (begun++, never()), options),
    /did not end.*`signal`/,
  )
  await eventually("both handlers", () => begun === 2)
  for (const [at, { path, acked_offset }] of (await report()).streams.entries()) {
    const retry = { stream: path, from: acked_offset, to: acked_offset }
    await fetch(`${url}/seek`, { method: "POST", body: JSON.stringify(retry) })
    await eventually("the log", () => logged.mock.callCount() > at)
  }
  await failed
  assert.equal(logged.mock.callCount(), 2)
  for (const call of logged.mock.calls) assert.match(call.arguments[0], RegExp(streams.join("|")))
})

test("a stopped worker does not wait for ever for a handler that ignores its abort", async (context) => {
  context.mock.method(console, "warn", () => {})
  const stop = new AbortController()
  const options = { concurrency: 2, lease: 1000, retryPause: 1, signal: stop.signal }
  const running = work((await subscribe()).url, () => (stop.abort(), never()), options)
  await assert.rejects(running, /did not end/)
})

test("a lease that a blocked program has lost is reported as that", async () => {
  const reports = []
  const onStatus = ({ error }) => error && reports.push(error.message)
  let hasBlocked = false
  async function handle(_, __, { signal }) {
    if (hasBlocked) return
    hasBlocked = true
    block(1200)
    await once(signal, "abort")
  }
  await run(await subscribe(), handle, { lease: 1000, retryPause: 1, onStatus })
  assert.match(reports.join("\n"), /program was blocked.*`lease`/)
})

test("the text of a failure includes its causes, and the members of an object", async () => {
  const loop = new Error("loop")
  loop.cause = loop
  const refused = Object.assign(new AggregateError([]), { code: "ECONNREFUSED" })
  const cases = [
    [new Error("a", { cause: new RangeError("b", { cause: 3 }) }), "Error: a: RangeError: b: 3"],
    [new Error("no model: busy", { cause: new Error("busy") }), "Error: no model: busy"],
    [new TypeError("failed", { cause: refused }), "TypeError: failed: AggregateError ECONNREFUSED"],
    [{ status: 429 }, '{"status":429}'],
    [loop, "Error: loop"],
  ]
  const streams = cases.map(() => randomUUID())
  const subscription = await subscribe(streams)
  await run(subscription, (stream) => Promise.reject(cases[streams.indexOf(stream)][0]))
  const texts = new Map((await subscription.report()).streams.map((it) => [it.path, it.error]))
  assert.deepEqual(
    streams.map((stream) => texts.get(stream)),
    cases.map(([, text]) => text),
  )
})
