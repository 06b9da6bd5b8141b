// How workers share streams, how a failure stays alone, and how a worker stops.

import assert from "node:assert/strict"
import { setTimeout as sleep } from "node:timers/promises"
import { patiently, proxy } from "../../kit/index.mjs"
import { FOR_EVER, allOf, attemptsOf, isWork, messagesOf, newGate, range, trial } from "../site.mjs"

/** The time for which a trial watches that nothing happens. */
const QUIET_MS = 500

trial("streams come and go beside a slow one, whose next message waits", async (site) => {
  const { gate, open } = newGate()
  const worker = await site.start({ concurrency: 2 })
  await site.send("PUT", "slow", [{ n: "slow", gate }])
  await worker.until("begin")
  await site.send("POST", "slow", [{ n: "next" }])
  for (const n of range(3)) {
    await site.send("PUT", `${n}`, [{ n }])
    await worker.until("end", n + 1)
  }
  open()
  await site.finish(worker)
  const order = messagesOf(worker.all("end")).map(({ n }) => n)
  assert.deepEqual(order, [0, 1, 2, "slow", "next"])
})

trial("each worker of a fleet fills its slots, of which it has one by default", async (site) => {
  const { gate, open } = newGate()
  await site.subscribe()
  for (const n of range(8)) await site.send("PUT", `${n}`, [{ gate }])
  const workers = await Promise.all(
    [undefined, 2, 3].map((concurrency) => site.start({ concurrency })),
  )
  await patiently("six handlers", () => allOf(workers, "begin").length >= 6)
  await sleep(QUIET_MS)
  assert.deepEqual(
    workers.map((worker) => worker.all("begin").length),
    [1, 2, 3],
  )
  open()
  await site.finish(...workers)
  assert.equal(allOf(workers, "begin").length, 8)
})

trial("a worker that has asked ahead returns the work that it cannot start", async (site) => {
  await site.subscribe({ lease_ttl_ms: FOR_EVER })
  await site.send("PUT", "quick", [...range(30).map((n) => ({ n })), { wait: FOR_EVER }])
  const first = await site.start({ single: true })
  await first.until("begin", 31)
  await site.send("PUT", "other", [{}])
  const second = await site.start()
  assert.deepEqual(attemptsOf(await second.until("begin")), [1])
})

trial("an exclusive worker runs no handler beside another worker's", async (site) => {
  const gates = [newGate(), newGate()]
  const shared = await site.start()
  await site.send("PUT", "a", [{ gate: gates[0].gate }])
  await shared.until("begin")
  const exclusive = await site.start({ exclusive: true })
  await site.send("PUT", "b", [{ gate: gates[1].gate }])
  await sleep(QUIET_MS)
  assert.deepEqual(exclusive.all("begin"), [])
  await shared.stop()
  await exclusive.until("begin")
  const late = await site.start()
  await sleep(QUIET_MS)
  assert.deepEqual(late.all("begin"), [])
  for (const { open } of gates) open()
  await site.finish(exclusive, late)
})

trial("a hold lasts as long as a slow handler", async (site) => {
  const workers = await site.fleet(2, { lease: 4000 })
  await site.send("PUT", "a", [{ wait: 5000 }])
  await site.finish(...workers)
  assert.equal(allOf(workers, "begin").length, 1)
})

trial("a failing message is tried again, later each time, and alone", async (site) => {
  await site.subscribe()
  await site.send("PUT", "a", [{ n: 1 }, { n: 2, fail: 3 }, { n: 3 }])
  const worker = await site.start({ single: true, retryPause: 100 })
  await site.finish(worker)
  assert.deepEqual(
    worker.all("begin").map(({ messages, attempt }) => `${messages[0].n}.${attempt}`),
    ["1.1", "2.1", "2.2", "2.3", "2.4", "3.1"],
  )
  assert.deepEqual(
    worker.all("failed").map(({ error, failures, pause }) => [error, failures, pause]),
    [1, 2, 3].map((n) => [`failure ${n}`, n, 50 * 2 ** n]),
  )
})

trial(
  "a pause outlasts its worker, delays no other stream, and costs nothing",
  async (site, context) => {
    const first = await site.start({ retryPause: FOR_EVER })
    await site.send("PUT", "a", [{ fail: 1 }])
    await first.until("failed")
    await first.stop()
    const via = await proxy(context, site.server)
    const second = await site.start({ via })
    await sleep(1500)
    assert.ok(via.requests.filter(isWork).length <= 4)
    await site.send("PUT", "b", [{}])
    await second.until("end")
    assert.equal(second.all("begin").length, 1)
  },
)

trial("a message that kills its workers is counted, and loses its neighbours", async (site) => {
  const options = { concurrency: 2, lease: 2000, retryPause: 1 }
  const { gate, open } = newGate()
  await site.subscribe()
  await site.send("PUT", "a", [{ gate, crash: true }])
  await site.send("PUT", "b", [{ wait: FOR_EVER }])
  for (const attempt of [1, 2]) {
    const worker = await site.start(options)
    assert.deepEqual(attemptsOf(await worker.until("begin", 2)), [attempt, attempt])
    await worker.program.kill()
  }
  const workers = await site.fleet(2, { ...options, lease: FOR_EVER })
  for (const worker of workers) assert.deepEqual(attemptsOf(await worker.until("begin")), [3])
  open()
  await patiently("the crash", () => workers.some(({ program }) => !program.isRunning))
  const [survivor] = workers.filter(({ program }) => program.isRunning)
  assert.deepEqual(messagesOf(survivor.all("begin")), [{ wait: FOR_EVER }])
})

trial("a dead worker delays only the streams that it has held", async (site) => {
  const victim = await site.start({ lease: FOR_EVER })
  await site.send("PUT", "a", [{ wait: FOR_EVER }])
  await victim.until("begin")
  await victim.program.kill()
  const worker = await site.start()
  await site.send("PUT", "b", [{ n: 1 }])
  await worker.until("end")
  assert.deepEqual(messagesOf(worker.all("begin")), [{ n: 1 }])
})

for (const [name, grace, quiet] of [
  ["a stop acknowledges the finished work, and returns the rest", undefined, false],
  ["a handler that returns at its abort is not acknowledged", undefined, true],
  ["a handler that outlasts the grace is aborted", 200, true],
]) {
  trial(name, async (site) => {
    await site.subscribe({ lease_ttl_ms: FOR_EVER })
    await site.send("PUT", "a", [{}])
    await site.send("PUT", "b", [{ wait: FOR_EVER, quiet }])
    await site.send("PUT", "c", [{}])
    const worker = await site.start({ grace })
    await worker.until("begin", 2)
    await worker.stop()
    const counts = ["begin", "aborted", "failed"].map((type) => worker.all(type).length)
    assert.deepEqual(counts, [2, 1, 0])
    // The stream whose handler had begun may have caused the stop, so it now comes last.
    const next = await site.start()
    const begun = (await next.until("begin", 2)).map(({ stream, attempt }) => [stream, attempt])
    assert.deepEqual(begun, [
      [site.name("c"), 1],
      [site.name("b"), 1],
    ])
  })
}

trial(
  "a draining worker keeps its hold, finishes its step, and takes no other",
  async (site, context) => {
    const { gate, open } = newGate()
    const via = await proxy(context, site.server)
    const old = await site.start({
      via,
      single: true,
      concurrency: 2,
      grace: FOR_EVER,
      lease: 4000,
    })
    await site.send("PUT", "a", [{ n: 1, gate }, { n: 3 }])
    await old.until("begin")
    const stopped = old.stop()
    const isDraining = (request) => isWork(request) && JSON.parse(request.body).capacity === 0
    await patiently("heartbeats", () => via.requests.filter(isDraining).length >= 3)
    await site.send("PUT", "b", [{ n: 2 }])
    const next = await site.start()
    await next.until("end")
    open()
    await stopped
    await site.finish(next)
    assert.deepEqual(messagesOf(old.all("end")), [{ n: 1, gate }])
    assert.deepEqual(messagesOf(next.all("begin")), [{ n: 2 }, { n: 3 }])
  },
)
