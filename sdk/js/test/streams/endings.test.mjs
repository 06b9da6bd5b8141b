// How an attempt or a worker ends by itself.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { after, test } from "node:test"
import { append, retryAfter, work } from "streamkeeper/streams"
import { Program, checkCases, eventually, proxy } from "../kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())
const base = `${server.url}/v1/stream`

const never = () => new Promise(() => {})

/** A subscription whose streams have one message each. */
async function subscribe(count = 1) {
  const streams = Array.from({ length: count }, () => randomUUID())
  const url = `${base}/__ds/subscriptions/${randomUUID()}`
  const headers = { "content-type": "application/json" }
  await fetch(url, { method: "PUT", headers, body: JSON.stringify({ type: "pull-wake", streams }) })
  for (const name of streams) await fetch(`${base}/${name}`, { method: "PUT", headers, body: "1" })
  const report = async () => (await fetch(`${url}/backlog`)).json()
  return { url, streams, report }
}

/** Runs a worker until the subscription's backlog meets a condition. Returns that report. */
async function workUntil(subscription, isDone, handler, options) {
  const stop = new AbortController()
  const running = work(subscription.url, handler, { ...options, signal: stop.signal })
  let report
  await eventually("the end of the work", async () => {
    report = await subscription.report()
    return isDone(report.backlog)
  }).finally(() => stop.abort())
  await running
  return report
}

test("`timeout` must be a time", () => {
  for (const timeout of [0, -1, NaN, "5s", "5", null])
    assert.throws(() => work(`${base}/__ds/subscriptions/a`, () => {}, { timeout }), /`timeout`/)
})

test("`timeout` aborts a handler, and counts one failure even if it returns", async () => {
  const subscription = await subscribe()
  const seen = []
  async function handle(_, { attempt }, { signal }) {
    if (attempt > 1) return seen.push(`attempt ${attempt}`)
    await once(signal, "abort")
    // The stream remains with this handler.
    const { backlog } = await subscription.report()
    seen.push(`${signal.reason.name} with ${backlog.failing} failing`)
  }
  const onEvent = ({ error }) => seen.push(error.message)
  const options = { timeout: 20, retryPause: 1, concurrency: 2, onEvent }
  await workUntil(subscription, ({ streams }) => !streams, handle, options)
  assert.deepEqual(seen, [
    "TimeoutError with 0 failing",
    "the handler has exceeded its `timeout` of 20 ms",
    "attempt 2",
  ])
})

test("a stop before the `timeout` counts no failure, and no limit is too long", async () => {
  for (const timeout of [60_000, 2 ** 31, Infinity]) {
    const subscription = await subscribe()
    const stop = new AbortController()
    async function handle(_, __, { signal }) {
      await subscription.report()
      assert.ok(!signal.aborted)
      stop.abort()
    }
    await work(subscription.url, handle, {
      timeout,
      signal: stop.signal,
      onEvent: () => stop.abort(),
    })
    const { streams, failing } = (await subscription.report()).backlog
    assert.deepEqual([streams, failing], [1, 0])
  }
})

test("a handler that ignores its `timeout` keeps its slot, but its stream only for a lease", async (context) => {
  context.mock.method(console, "warn", () => {})
  const { promise, resolve } = Promise.withResolvers()
  const errors = []
  let calls = 0
  const handle = () => (calls++ ? resolve() : promise)
  const onEvent = ({ error }) => errors.push(error.name)
  const options = { timeout: 1, lease: 1000, retryPause: 1, concurrency: 2, onEvent, onStatus() {} }
  await workUntil(await subscribe(), ({ streams }) => !streams, handle, options)
  assert.deepEqual(errors, ["TimeoutError"])
})

test("a worker whose last slot is stuck reports the `timeout` before it fails", async (context) => {
  context.mock.method(console, "warn", () => {})
  const { url, report } = await subscribe()
  const options = { timeout: 1, lease: 3000, retryPause: Infinity, onEvent() {} }
  await assert.rejects(work(url, never, options), /did not end/)
  assert.match((await report()).streams[0].error, /`timeout` of 1 ms/)
})

test("`retryAfter` takes only a time of up to a day", () => {
  for (const ms of [-1, NaN, Infinity, 86_400_001, "5", undefined, null, new Date(0)])
    assert.throws(() => retryAfter(ms), { name: "TypeError", message: /86,400,000/ })
})

test("a deferred stream frees its slot, and is no failure, even if the handler returns the error", async () => {
  const subscription = await subscribe(3)
  const [thrown, returned] = subscription.streams
  function handle(stream) {
    if (stream === thrown) throw retryAfter(86_400_000)
    if (stream === returned) return retryAfter(3_600_000.5)
  }
  const events = []
  const onEvent = (event) => events.push(event)
  const isDone = ({ streams, runnable }) => streams === 2 && !runnable
  const { backlog, streams } = await workUntil(subscription, isDone, handle, { onEvent })
  const hours = streams.map((it) => [
    it.path,
    it.deferred && Math.round(it.retry_in_ms / 3_600_000),
  ])
  assert.deepEqual(Object.fromEntries(hours), { [thrown]: 24, [returned]: 1 })
  assert.deepEqual([backlog.failing, events], [0, []])
})

test("deferrals between any two tokens count no attempt, and keep the output so far", async () => {
  await checkCases("deferrals", 4, async ({ random }) => {
    const name = randomUUID()
    const tokens = "a😀b🎉c".split("")
    let appended = 0
    const errors = []
    async function handle(_, { attempt }, { openWriter }) {
      const out = await openWriter(name, { contentType: "text/plain" })
      const whole = tokens.slice(0, appended).join("").isWellFormed() ? appended : appended - 1
      if (attempt !== 1 || out.count !== whole)
        return errors.push({ attempt, count: out.count, whole })
      appended = out.count + random(4)
      for (const token of tokens.slice(out.count, appended)) await out.append(token)
      if (appended < tokens.length) throw retryAfter(random(2))
    }
    await workUntil(await subscribe(), ({ streams }) => !streams, handle, { single: true })
    const text = await (await fetch(`${base}/${name}`)).text()
    assert.deepEqual([errors, text], [[], tokens.join("")])
  })
})

test("a deferral whose output cannot be stored is a failure", async () => {
  const name = randomUUID()
  async function handle(_, __, { openWriter }) {
    const out = await openWriter(name, { replay: true })
    await fetch(`${base}/${name}`, { method: "DELETE" })
    await out.append(1)
    throw retryAfter(0)
  }
  const options = { single: true, retryPause: Infinity, onEvent() {} }
  const { streams } = await workUntil(await subscribe(), ({ failing }) => failing, handle, options)
  assert.match(streams[0].error, /Cannot write/)
})

test("`untilIdle` handles the work that handlers cause, and leaves a deferred stream", async () => {
  const folder = randomUUID()
  const seen = []
  async function handle(_, { messages: [left] }) {
    seen.push(left)
    if (!left) throw retryAfter(3_600_000)
    await append(`${base}/${folder}/${left % 3}`, left - 1)
  }
  await append(`${base}/${folder}/first`, 8)
  const options = { create: { pattern: `${folder}/*`, from: "-1" }, single: true, untilIdle: true }
  for (const _ of ["busy", "idle"])
    await work(`${base}/__ds/subscriptions/${folder}`, handle, options)
  assert.deepEqual(seen, [8, 7, 6, 5, 4, 3, 2, 1, 0])
})

test("`untilIdle` waits for the handlers of other workers, without a request that waits", async (context) => {
  const { url, report } = await subscribe()
  const begun = Promise.withResolvers()
  const released = Promise.withResolvers()
  const other = work(url, () => (begun.resolve(), released.promise), { untilIdle: true })
  await begun.promise
  const front = await proxy(
    context,
    server,
    () => void (front.requests.length === 4 && released.resolve()),
  )
  await work(url.replace(server.url, front.url), never, { untilIdle: true })
  assert.equal((await report()).backlog.streams, 0)
  assert.ok(front.requests.every(({ body }) => !body.includes('"wait":true')))
  await other
})

test("`untilIdle` fails with the first error, after it has reported that and stopped in order", async () => {
  for (const thrown of [new Error("first"), undefined]) {
    const { url, streams, report } = await subscribe(4)
    const allBegun = Promise.withResolvers()
    const failed = Promise.withResolvers()
    const begun = []
    async function handle(stream) {
      const position = begun.push(stream)
      if (position === 3) allBegun.resolve()
      await (position === 1 ? allBegun : failed).promise
      if (position < 3) throw position === 1 ? thrown : new Error("second")
    }
    const onEvent = failed.resolve
    const options = {
      untilIdle: true,
      concurrency: 3,
      grace: 60_000,
      retryPause: Infinity,
      onEvent,
    }
    await assert.rejects(work(url, handle, options), (error) => error === thrown)
    const { backlog } = await report()
    assert.deepEqual([begun.length, backlog.failing, backlog.streams], [3, 2, streams.length - 1])
  }
})

test("a server that never reports `idle` fails `untilIdle`, with the cure", async (context) => {
  const front = await proxy(context, server, ({ method }, response) => {
    const busy = { lease_ms: 30_000, held: [], granted: [] }
    return response.end(JSON.stringify(method === "GET" ? { backlog: { streams: 0 } } : busy))
  })
  const running = work(`${front.url}/v1/stream/__ds/subscriptions/a`, never, { untilIdle: true })
  await assert.rejects(running, { code: "refused", message: /`untilIdle`. Upgrade it/ })
})

test("a batch waits for an `append` that its handler has not awaited", async (context) => {
  const { url, report } = await subscribe()
  const output = `/v1/stream/${randomUUID()}`
  let faults = 2
  const front = await proxy(
    context,
    server,
    (_, response) => faults-- > 0 && response.writeHead(502).end(),
  )
  async function handle() {
    await append(`${base}/${randomUUID()}`, 1, { signal: AbortSignal.abort() }).catch(() => {})
    void append(front.url + output, 1, { onStatus() {} })
  }
  await work(url, handle, { untilIdle: true })
  assert.deepEqual(await (await fetch(server.url + output)).json(), [1])
  assert.equal((await report()).backlog.streams, 0)
})
