// How an attempt or a worker ends by itself.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { after, test } from "node:test"
import { work } from "streamkeeper/streams"
import { Program, eventually } from "../kit/index.mjs"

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
