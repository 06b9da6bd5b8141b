// Lost requests, lost leases, restarts and restores.

import assert from "node:assert/strict"
import { patiently, proxy } from "../../kit/index.mjs"
import {
  FOR_EVER,
  allOf,
  attemptsOf,
  hasResults,
  isWork,
  messagesOf,
  newGate,
  refuse,
  trial,
  trialWithOwnServer,
  withoutBatches,
} from "../site.mjs"

trial("a lost response costs a retry, and repeats nothing", async (site, context) => {
  await site.subscribe({ lease_ttl_ms: FOR_EVER })
  await site.send("PUT", "a", [{ n: 1 }, { n: 2 }, { n: 3 }])
  let requests = 0
  const via = await proxy(context, site.server, () => requests++ % 2 === 0 && "lose")
  const worker = await site.start({ via, single: true })
  await worker.until("end", 3)
  via.intercept = () => false
  await site.finish(worker)
  assert.deepEqual(messagesOf(worker.all("begin")), [{ n: 1 }, { n: 2 }, { n: 3 }])
  assert.deepEqual(worker.all("failed"), [])
})

trial("a result outlasts a proxy's errors and a rate limit", async (site, context) => {
  const answers = [
    (response) => response.writeHead(502).end("a proxy"),
    (response) => response.writeHead(404).end("a proxy"),
    (response) => response.writeHead(200).end("a proxy"),
    (response) => refuse(response, 429, "rate_limited"),
  ]
  const via = await proxy(context, site.server, (request, response) => {
    return hasResults(request) && answers.shift()?.(response)
  })
  const worker = await site.start({ via })
  await site.send("PUT", "a", [{ n: 1 }])
  await worker.until("disconnected")
  await site.finish(worker)
  assert.deepEqual([worker.all("begin").length, worker.all("failed"), answers], [1, [], []])
})

trial(
  "a stream that cannot be read delays no other, and counts no attempt",
  async (site, context) => {
    await site.subscribe({ lease_ttl_ms: FOR_EVER })
    for (const job of "ab") await site.send("PUT", job, [{ job }])
    const refusals = [[429, "rate_limited"]]
    let isDown = true
    const via = await proxy(context, site.server, (request, response) => {
      if (isWork(request)) return withoutBatches(request, response)
      if (!isDown || !site.isRead("a", request)) return false
      return refuse(response, ...(refusals.shift() ?? [503, "storage_unavailable"]))
    })
    const worker = await site.start({ via })
    await worker.until("end")
    await patiently(
      "the outage",
      () => via.requests.filter((it) => site.isRead("a", it)).length > 1,
    )
    isDown = false
    await site.finish(worker)
    assert.deepEqual(messagesOf(worker.all("begin")), [{ job: "b" }, { job: "a" }])
    assert.deepEqual(attemptsOf(worker.all("begin")), [1, 1])
  },
)

trial(
  "a worker without a network aborts its handler, and continues later",
  async (site, context) => {
    const { gate, open } = newGate()
    const via = await proxy(context, site.server)
    const worker = await site.start({ via, lease: 3000, retryPause: 1 })
    await site.send("PUT", "a", [{ gate, quiet: true }])
    await worker.until("begin")
    via.intercept = () => true
    await worker.until("aborted")
    await worker.until("disconnected")
    open()
    via.intercept = () => false
    await site.finish(worker)
    assert.deepEqual([worker.all("end").length, worker.all("failed")], [1, []])
  },
)

trial("no handler starts for a grant that arrives after its lease", async (site, context) => {
  await site.subscribe()
  const via = await proxy(context, site.server)
  const late = await site.start({ via, lease: 3000, retryPause: 1 })
  const { pid } = late.program
  const isPaused = Promise.withResolvers()
  via.intercept = async (request) => {
    // The response to this request waits in the socket of the paused process.
    if (!JSON.parse(request.body).wait) return false
    via.intercept = () => true
    process.kill(pid, "SIGSTOP")
    await site.send("PUT", "a", [{ wait: FOR_EVER }])
    isPaused.resolve()
  }
  await isPaused.promise
  await patiently("the grant", () => via.requests.at(-1).bytes)
  const next = await site.start()
  assert.deepEqual(attemptsOf(await next.until("begin")), [2])
  process.kill(pid, "SIGCONT")
  via.intercept = () => false
  await late.stop()
  assert.deepEqual(late.all("begin"), [])
})

trial("a server that does not answer cannot prevent a stop", async (site, context) => {
  const via = await proxy(context, site.server)
  const worker = await site.start({ via, lease: FOR_EVER })
  await site.send("PUT", "a", [{ wait: FOR_EVER }])
  await worker.until("begin")
  via.intercept = () => true
  await worker.stop()
})

trialWithOwnServer("a step outlasts a crash of the server, and is not repeated", async (site) => {
  const gates = [newGate(), newGate()]
  const workers = await site.fleet(3, { lease: FOR_EVER })
  for (const [n, { gate }] of gates.entries()) await site.send("PUT", `${n}`, [{ gate }])
  await patiently("both steps", () => allOf(workers, "begin").length === 2)
  await site.server.kill()
  gates[0].open()
  await patiently("one end", () => allOf(workers, "end").length)
  await site.server.start()
  for (const worker of workers) await worker.until("connected", 2)
  gates[1].open()
  await site.finish(...workers)
  assert.deepEqual([allOf(workers, "begin").length, allOf(workers, "aborted")], [2, []])
})

trialWithOwnServer("a worker returns a hold that a restore has revived", async (site) => {
  const { gate, open } = newGate()
  const worker = await site.start({ lease: FOR_EVER })
  await site.send("PUT", "a", [{ gate }])
  await worker.until("begin")
  const restore = await site.backUp()
  open()
  await patiently("the acknowledgement", () => site.isAcknowledged())
  await site.send("PUT", "b", [{}])
  await worker.until("end", 2)
  await restore()
  await worker.until("end", 3)
  await site.finish(worker)
})

trialWithOwnServer(
  "no new message is skipped for one that a restore has lost",
  async (site, context) => {
    await site.subscribe()
    await site.send("PUT", "a", [{ n: 1 }])
    const restore = await site.backUp()
    await site.send("POST", "a", [{ n: 2 }])
    let isCut = false
    const via = await proxy(context, site.server, (request, response) => {
      return (isCut ||= hasResults(request)) && response.destroy()
    })
    const worker = await site.start({ via })
    await worker.until("disconnected")
    await restore()
    await site.send("POST", "a", [{ n: 3 }, { n: 4 }])
    via.intercept = () => false
    const [, again] = await worker.until("end", 2)
    assert.deepEqual(again.messages, [{ n: 1 }, { n: 3 }, { n: 4 }])
    await site.finish(worker)
  },
)
