// The fenced writer: each token of each message is stored once, whatever happens to its worker.

import assert from "node:assert/strict"
import { setTimeout as sleep } from "node:timers/promises"
import { patiently, proxy } from "../../kit/index.mjs"
import {
  FOR_EVER,
  allOf,
  attemptsOf,
  hasResults,
  newGate,
  range,
  refuse,
  trial,
  trialWithOwnServer,
} from "../site.mjs"

const single = true

/** A message whose handler writes two tokens, performs a step, and writes two more. */
function jobAround(site, job, step, n = 0) {
  const write = site.outputOf(job)
  return { n, steps: [{ write, tokens: 2 }, step, { write, tokens: 4 }] }
}

const tokensOf = async (site, job) => (await site.output(job)).map(({ n, i }) => `${n}.${i}`)
const writersOf = async (site, job) => (await site.output(job)).map(({ by }) => by)
const exact = (messages) => range(messages).flatMap((n) => range(4).map((i) => `${n}.${i}`))

const untilStored = (site, job, count) =>
  patiently(`${count} tokens of ${job}`, async () => (await site.output(job)).length >= count)

/** Whether a request carries a token, alone or in a batch of appends. */
const isAppend = ({ body, isBatch }) => isBatch || body.includes('"i"')

trial("an output continues after a failure, and counts anew for each message", async (site) => {
  const worker = await site.start({ single, retryPause: 1 })
  const jobs = [{ wait: 100, fail: 2 }, {}, { fail: 1 }].map((step, n) =>
    jobAround(site, "a", step, n),
  )
  await site.send("PUT", "a", jobs)
  await site.finish(worker)
  assert.deepEqual(await tokensOf(site, "a"), exact(3))
  const output = await site.request("HEAD", site.outputOf("a"))
  assert.equal(output.headers.get("stream-closed"), null)
})

trial("inputs that share an output count their own messages", async (site) => {
  const { gate, open } = newGate()
  const worker = await site.start({ single, concurrency: 2 })
  for (const n of range(2)) await site.send("PUT", `${n}`, [jobAround(site, "all", { gate }, n)])
  await untilStored(site, "all", 4)
  open()
  await site.finish(worker)
  assert.deepEqual((await tokensOf(site, "all")).sort(), exact(2))
  assert.deepEqual(worker.all("failed"), [])
})

trial("`openWriter` needs `single`", async (site) => {
  const worker = await site.start({ retryPause: FOR_EVER })
  await site.send("PUT", "a", [jobAround(site, "a", {})])
  assert.match((await worker.until("failed"))[0].error, /single/)
  assert.deepEqual(await site.output("a"), [])
})

trial("a quarantined or restarting output occupies no slot", async (site, context) => {
  const jobs = ["quarantined-claim", "quarantined-append", "restarting-claim", "restarting-append"]
  const via = await proxy(context, site.server, (request, response) => {
    const [, code, step] = /\/out\/(\w+)-(claim|append)/.exec(request.url + request.body) ?? []
    const isWrite = request.method === "POST" && !request.url.startsWith(site.path)
    if (!code || !isWrite || (step === "append" && !isAppend(request))) return false
    if (!request.isBatch) return refuse(response, 503, code, { "retry-after": "1" })
    const results = [{ status: 503, code, detail: "a trial", retryAfter: 1 }]
    const headers = { "content-type": "application/json" }
    return response.writeHead(200, headers).end(JSON.stringify({ results }))
  })
  const worker = await site.start({ via, single, concurrency: 1, retryPause: FOR_EVER })
  for (const job of jobs) await site.send("PUT", job, [jobAround(site, job, {})])
  await worker.until("failed", jobs.length)
  await site.send("PUT", "healthy", [jobAround(site, "healthy", {})])
  await untilStored(site, "healthy", 4)
  const failed = worker.all("failed").map(({ stream }) => stream)
  assert.deepEqual(failed.sort(), jobs.map(site.name).sort())
  await worker.stop()
})

trial("a batch is acknowledged only after its output is stored", async (site, context) => {
  const released = Promise.withResolvers()
  const via = await proxy(context, site.server, async (request, response) => {
    if (!isAppend(request)) return false
    await released.promise
    via.intercept = () => false
    // The handler has ended, so only the worker can notice this.
    return request.isBatch ? response.destroy() : refuse(response, 403, "forbidden")
  })
  const worker = await site.start({ via, single, retryPause: 1 })
  await site.send("PUT", "a", [jobAround(site, "a", {})])
  await worker.until("end")
  await sleep(300)
  assert.equal(await site.isAcknowledged(), false)
  released.resolve()
  await site.finish(worker)
  assert.deepEqual(await tokensOf(site, "a"), exact(1))
})

trial("a stop drops the output that waits, without a complaint", async (site, context) => {
  const via = await proxy(context, site.server, isAppend)
  const first = await site.start({ via, single, lease: FOR_EVER })
  await site.send("PUT", "a", [jobAround(site, "a", {})])
  await first.until("end")
  await first.stop()
  assert.deepEqual(first.all("failed"), [])
  await site.finish(await site.start({ single }))
  assert.deepEqual(await tokensOf(site, "a"), exact(1))
})

trial("a successor continues the output of a killed worker", async (site) => {
  const { gate, open } = newGate()
  const victim = await site.start({ name: "victim", single, lease: 3000, retryPause: 1 })
  await site.send("PUT", "a", [jobAround(site, "a", { gate })])
  await untilStored(site, "a", 2)
  await victim.program.kill()
  open()
  const next = await site.start({ name: "next", single })
  await site.finish(next)
  assert.ok(attemptsOf(next.all("begin"))[0] >= 2)
  assert.deepEqual(await tokensOf(site, "a"), exact(1))
  assert.deepEqual(await writersOf(site, "a"), ["victim", "victim", "next", "next"])
})

trial("a worker that wakes after its lease cannot write or disturb", async (site) => {
  const gates = { opened: newGate(), closed: newGate(), last: newGate() }
  const last = { gate: gates.last.gate }
  const zombie = await site.start({
    name: "zombie",
    single,
    concurrency: 2,
    lease: 3000,
    retryPause: 1,
  })
  const writing = jobAround(site, "writing", { gate: gates.opened.gate, deaf: true })
  writing.steps.push(last)
  const thinking = jobAround(site, "thinking", last)
  thinking.steps.unshift({ gate: gates.closed.gate, deaf: true })
  await site.send("PUT", "writing", [writing])
  await site.send("PUT", "thinking", [thinking])
  await zombie.until("begin", 2)
  await untilStored(site, "writing", 2)
  process.kill(zombie.program.pid, "SIGSTOP")
  gates.opened.open()
  gates.closed.open()
  const next = await site.start({ name: "next", single, concurrency: 2 })
  await untilStored(site, "writing", 4)
  await untilStored(site, "thinking", 2)
  process.kill(zombie.program.pid, "SIGCONT")
  await sleep(500)
  await zombie.stop()
  gates.last.open()
  await site.finish(next)
  assert.deepEqual(await writersOf(site, "writing"), ["zombie", "zombie", "next", "next"])
  assert.deepEqual(await writersOf(site, "thinking"), ["next", "next", "next", "next"])
  assert.deepEqual([next.all("begin").length, allOf([zombie, next], "failed")], [2, []])
})

trialWithOwnServer("an output that a restore has shortened is completed", async (site, context) => {
  const { gate, open } = newGate()
  let isCut = false
  const via = await proxy(context, site.server, (request, response) => {
    return (isCut ||= hasResults(request)) && response.destroy()
  })
  const worker = await site.start({ via, single, lease: 5000, retryPause: 1 })
  await site.send("PUT", "a", [jobAround(site, "a", { gate })])
  await untilStored(site, "a", 2)
  const restore = await site.backUp()
  open()
  await patiently("the result", () => isCut)
  // The restored server knows the hold, and would accept the result of the lost tokens.
  await site.server.kill()
  await sleep(5000)
  await restore()
  via.intercept = () => false
  await site.finish(worker)
  assert.deepEqual(await tokensOf(site, "a"), exact(1))
})

trial("a writer confirms its hold between the two steps of its claim", async (site, context) => {
  const order = []
  const via = await proxy(context, site.server, ({ url, headers }) => {
    if (url.endsWith("/work")) order.push("confirm")
    else if (headers["producer-claim"])
      order.push(headers["producer-epoch"] === "0" ? "ask" : "take")
  })
  // With this lease, a heartbeat does not come by chance.
  const worker = await site.start({ via, single, lease: FOR_EVER })
  await site.request("PUT", site.outputOf("a"))
  await site.send("PUT", "a", [{ wait: 200, write: site.outputOf("a"), tokens: 1 }])
  await site.finish(worker)
  assert.match(order.join(" "), /ask( confirm)+ take/)
})
