// What a batch contains, and how removed data is reported.

import assert from "node:assert/strict"
import { patiently, proxy } from "../../kit/index.mjs"
import { allOf, isWork, messagesOf, range, trial, withoutBatches } from "../site.mjs"

/** Two trials: with the batches that grants carry, and with reads. */
function eachWay(name, run) {
  trial(name, (site) => run(site, site.server))
  trial(`${name}, also by reads`, async (site, context) => {
    const strip = (request, response) => isWork(request) && withoutBatches(request, response)
    await run(site, await proxy(context, site.server, strip))
  })
}

eachWay("with default settings, each message arrives once and in order", async (site, via) => {
  const worker = await site.start({ via })
  const odd = "a b/ü%2F?#"
  const first = await site.send("PUT", odd, [{ n: 1 }, { n: 2 }])
  await worker.until("end")
  const second = await site.send("POST", odd, [{ n: 3 }], { "stream-closed": "true" })
  await worker.until("end", 2)
  const [, { stream, startOffset, offset, attempt }] = worker.all("begin")
  assert.deepEqual(messagesOf(worker.all("end")), [{ n: 1 }, { n: 2 }, { n: 3 }])
  assert.deepEqual([stream, startOffset, offset, attempt], [site.name(odd), first, second, 1])
  await site.finish(worker)
})

trial("a character that two appends split arrives with the second one", async (site) => {
  const worker = await site.start()
  const bytes = Buffer.from("a€b")
  await site.send("PUT", "a", bytes.subarray(0, 2), { "content-type": "text/plain" })
  await worker.until("end")
  await site.send("POST", "a", bytes.subarray(2), { "content-type": "text/plain" })
  await worker.until("end", 2)
  assert.deepEqual(
    worker.all("begin").map(({ text }) => text),
    ["a", "€b"],
  )
  await site.finish(worker)
})

eachWay("text arrives in whole lines, wherever its appends are cut", async (site, via) => {
  await site.subscribe()
  const lines = range(12).map((n) => `${n}: ${"€".repeat(n)}\n`)
  const bytes = Buffer.from(lines.join(""))
  const type = { "content-type": "text/plain" }
  for (let at = 0; at < bytes.length; at += 17)
    await site.send(at ? "POST" : "PUT", "a", bytes.subarray(at, at + 17), type)
  const worker = await site.start({ via, pageSize: 20 })
  await site.finish(worker)
  const texts = worker.all("begin").map(({ text }) => text)
  assert.equal(texts.join(""), lines.join(""))
  assert.ok(texts.length > 1 && texts.every((text) => text.endsWith("\n")), JSON.stringify(texts))
})

trial("a handler that expects text fails on a charset that arrives as bytes", async (site) => {
  const worker = await site.start()
  const type = { "content-type": "text/plain; charset=utf-16le" }
  await site.send("PUT", "a", Buffer.from("a", "utf16le"), type)
  assert.match((await worker.until("failed"))[0].error, /`bytes`/)
  await worker.stop()
})

trial("`single` fails a stream that is not JSON, unless it takes requests", async (site) => {
  const type = { "content-type": "text/plain" }
  const strict = await site.start({ single: true, retryPause: 100 })
  await site.send("PUT", "text", "a\nb\n", type)
  await site.send("POST", "text", "c\n", type)
  await site.send("PUT", "json", [{ n: 1 }])
  await strict.until("end")
  const failure = async () => (await site.control("GET", "/backlog")).streams[0]?.error
  await patiently("the failure", failure)
  assert.match(await failure(), /single.{1,4}request/)
  await strict.stop()
  assert.equal(strict.all("begin").length, 1)
  const willing = await site.start({ single: "request" })
  await site.finish(willing)
  assert.deepEqual(
    willing.all("begin").map(({ text }) => text),
    ["a\nb\n", "c\n"],
  )
})

for (const [pageSize, sizes] of [
  [undefined, [3, 3, 1]],
  [45_000, [2, 2, 2, 1]],
]) {
  trial(`a batch has at most ${pageSize ?? "65536"} bytes`, async (site) => {
    await site.subscribe()
    const messages = range(7).map((n) => ({ n, text: "x".repeat(20_000) }))
    await site.send("PUT", "a", messages)
    const worker = await site.start({ pageSize })
    await site.finish(worker)
    assert.deepEqual(messagesOf(worker.all("end")), messages)
    assert.deepEqual(
      worker.all("end").map(({ messages }) => messages.length),
      sizes,
    )
  })
}

eachWay("with `single`, streams take turns, without their erased messages", async (site, via) => {
  await site.subscribe()
  // Slow handlers keep the worker from asking ahead.
  const job = (n) => ({ n, wait: 20 })
  await site.send("PUT", "z", [job(0), job(2), { secret: 1 }, job(4)])
  await site.send("PATCH", "z", undefined, { "stream-erase": "message:2" })
  await site.send("PUT", "a", [job(1), job(3)])
  const worker = await site.start({ via, single: true })
  await site.finish(worker)
  assert.deepEqual(
    worker.all("begin").map(({ messages }) => messages),
    range(5).map((n) => [job(n)]),
  )
})

trial("data that was removed while no worker ran is reported", async (site) => {
  await site.subscribe()
  const ends = {}
  for (const job of "abc") ends[job] = await site.send("PUT", job, [{ job }])
  await site.send("POST", "a", [{ isLast: true }])
  await site.send("PATCH", "a", undefined, { "stream-earliest-offset": "now-1" })
  await site.send("DELETE", "b")
  await site.send("DELETE", "c")
  await site.send("PUT", "c", [{ isNew: true }])
  const worker = await site.start()
  await worker.until("end", 2)
  await worker.until("skipped", 3)
  await site.finish(worker)
  const found = (job) => worker.lines().filter(({ stream }) => stream === site.name(job))
  for (const [job, rest] of Object.entries({
    a: [{ isLast: true }],
    b: [],
    c: [{ isNew: true }],
  })) {
    const [{ type, startOffset, offset }, ...later] = found(job)
    assert.deepEqual([type, offset, startOffset < offset], ["skipped", ends[job], true])
    assert.deepEqual(messagesOf(later.filter(({ type }) => type !== "begin")), rest)
  }
})

trial("data that is removed between a grant and its read is reported", async (site, context) => {
  await site.subscribe()
  for (const job of "abcd") await site.send("PUT", job, [{ job }, { job, isLast: true }])
  const faults = {
    a: () => site.send("PATCH", "a", undefined, { "stream-earliest-offset": "now-1" }),
    b: () => site.send("DELETE", "b"),
    c: () => site.send("DELETE", "c").then(() => site.send("PUT", "c", [{ job: "new" }])),
  }
  const via = await proxy(context, site.server, async (request, response) => {
    if (isWork(request)) return withoutBatches(request, response)
    const job = Object.keys(faults).find((job) => site.isRead(job, request))
    await faults[job]?.()
    delete faults[job]
  })
  const worker = await site.start({ via })
  await worker.until("end", 3)
  await worker.until("skipped", 3)
  await site.finish(worker)
  const handled = messagesOf(worker.all("end")).map(({ job }) => job)
  assert.deepEqual(handled.sort(), ["a", "d", "d", "new"])
  const skipped = worker.all("skipped").map(({ stream }) => stream)
  assert.deepEqual(skipped.sort(), [..."abc"].map(site.name))
  assert.deepEqual(worker.all("failed"), [])
})

trial("workers catch up on the jobs that finished while they were away", async (site, context) => {
  const jobs = range(process.env.STREAMKEEPER_LONG ? 20_000 : 1200)
  await site.subscribe()
  const queue = jobs.values()
  async function finishJobs() {
    for (const n of queue) await site.send("PUT", `${n}`, [{ n }], { "stream-closed": "true" })
  }
  await Promise.all(range(32).map(finishJobs))
  const via = await proxy(context, site.server)
  const workers = await site.fleet(2, { via, concurrency: 16 })
  await patiently("all jobs", () => allOf(workers, "end").length >= jobs.length, 300_000)
  await site.finish(...workers)
  const numbers = messagesOf(allOf(workers, "end")).map(({ n }) => n)
  assert.deepEqual(
    numbers.sort((a, b) => a - b),
    jobs,
  )
  assert.ok(via.requests.filter(isWork).length < jobs.length / 2, "results share requests")
})
