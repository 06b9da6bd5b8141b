// The hook at the end, callbacks that fail, and the shutdown of a process.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { after, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { shutdown } from "streamkeeper/answers"
import { deferred } from "../dist/core/time.js"
import { ask, data, dataIn, typed, watch, worker } from "./answers-kit.mjs"
import { Program, eventually, proxy } from "./kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())

const other = worker(server)
const ENDS = {
  done: ({ controller }) => controller.close(),
  failed: ({ controller }) => controller.error(new Error("overloaded")),
  stopped: ({ name }) => Promise.all([other.stop(name), other.stop(name)]),
  replaced: ({ name }) => data(other.keep(name, () => typed("data: next\n\n"))),
  interrupted: () => shutdown({ timeout: 0 }),
}

for (const [reason, end] of Object.entries(ENDS)) {
  test(`the hook runs once, before any reader sees the end: ${reason}`, async () => {
    const calls = []
    async function onEnd({ name, reason, error, text, save }) {
      await sleep(200)
      await save(["saved"])
      calls.push([name, reason, error?.message, await text()])
    }
    const answer = await ask(worker(server, { onEnd }))
    await answer.say("1")
    const clients = [answer.client, watch(await other.resume(answer.name))]
    const expected = [
      [answer.name, reason, reason === "failed" ? "overloaded" : undefined, "data: 1\n\n"],
    ]
    await Promise.all([
      end(answer),
      ...clients.map(({ done }) => done.then(() => assert.deepEqual(calls, expected))),
    ])
    for (const { text } of clients)
      assert.equal(/streamkeeper (\w+)/.exec(text)?.[1] ?? "done", reason)
    assert.deepEqual(await other.load(answer.name), reason === "replaced" ? [] : ["saved"])
  })
}

for (const reason of ["stopped", "replaced"]) {
  for (const isFollowUp of [false, true]) {
    const kind = isFollowUp ? "a follow-up" : "a first question"
    test(`the hook runs if ${kind} is ${reason} before its first append`, async (context) => {
      const name = randomUUID()
      const url = `${server.url}/v1/stream/${name}`
      if (isFollowUp) await data(other.keep(name, typed("data: old\n\n")))
      const isFenced = async () => (await (await fetch(url)).text()).includes(`ending ${reason}`)
      let ended
      const front = await proxy(context, server, async (request, response) => {
        // Without this proof of its key, a follow-up waits for its first append.
        if (request.method === "POST" && request.url.endsWith("/.next"))
          return response.writeHead(409, { "Stream-Server": "streamkeeper" }).end()
        if (request.method !== "POST" || ended) return false
        ended = ENDS[reason]({ name })
        await eventually("the fence", isFenced)
        return false
      })
      const reasons = []
      // The other worker would wait this long for a hook that does not end the answer.
      const one = worker(front, { endTimeout: 600, onEnd: (end) => reasons.push(end.reason) })
      await (await one.keep(name, () => typed("data: 1\n\n"))).text()
      await eventually("the hook", () => reasons.length)
      await ended
      assert.deepEqual([reasons, one.errors], [[reason], []])
    })
  }
}

test("a hook that throws or hangs is reported, and the answer ends", async () => {
  const one = worker(server, { endTimeout: 0.1 })
  for (const onEnd of [() => assert.fail(), () => new Promise(() => {})]) {
    assert.deepEqual(await data(one.keep("hook", typed("data: 1\n\n"), { onEnd })), ["1"])
  }
  assert.deepEqual(
    one.errors.map(({ name }) => name),
    ["AssertionError", "TimeoutError"],
  )
})

test("a stop during the hook leaves a finished answer", async () => {
  let stopped
  const isAsked = async () =>
    (await (await fetch(`${server.url}/v1/stream/late`)).text()).includes("ending stopped")
  const onEnd = () => ((stopped = other.stop("late")), eventually("the stop", isAsked))
  assert.deepEqual(await data(worker(server).keep("late", typed("data: 1\n\n"), { onEnd })), ["1"])
  await stopped
})

test("a stop ends an answer whose writer had a hook and is dead", async () => {
  const body = ': streamkeeper note {"writer":"w","hook":0.1}\n\n'
  await fetch(`${server.url}/v1/stream/dead`, {
    method: "PUT",
    headers: { "Content-Type": "text/event-stream" },
    body,
  })
  await other.stop("dead")
  assert.match(await (await other.resume("dead")).text(), /^: streamkeeper stopped/)
})

test("an answer gets its ending when onError and waitUntil throw", async (context) => {
  const { mock } = context.mock.method(console, "error", () => {})
  for (const fail of [() => assert.fail(), async () => assert.fail()]) {
    const answer = await ask(worker(server, { onError: fail, waitUntil: fail }))
    ENDS.failed(answer)
    assert.match(await answer.client.done, /streamkeeper failed/)
  }
  assert.equal(mock.callCount(), 4)
})

test("a save that is not awaited is stored before the end, or reported", async () => {
  const one = worker(server)
  await fetch(`${server.url}/v1/stream/foreign/history`, { method: "PUT", body: "text" })
  for (const name of ["foreign", "saved"])
    await data(one.keep(name, ({ save }) => (save([1]), typed("data: 1\n\n"))))
  assert.deepEqual(
    [await one.load("saved"), one.errors.map(({ code }) => code)],
    [[1], ["refused"]],
  )
})

test("a stop reaches a source that never waits", async () => {
  function* blocking() {
    for (;;)
      yield (
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20),
        Buffer.from("data: 1\n\n")
      )
  }
  const client = watch(await worker(server).keep("blocks", typed(ReadableStream.from(blocking()))))
  await client.sees("data: 1")
  await other.stop("blocks")
  assert.match(await client.done, /streamkeeper stopped/)
})

test("shutdown waits for running and new answers, and interrupts a function that never returns", async () => {
  const first = await ask(other)
  const drained = shutdown({ timeout: 600 })
  const second = await ask(other)
  for (const { say, finish } of [first, second])
    assert.deepEqual(dataIn(await say("1").then(finish)), ["1"])
  assert.deepEqual(await drained, { interrupted: 0 })

  let calls = 0
  const responses = [first.name, "new"].map((name) =>
    other.keep(name, () => new Promise(() => calls++)),
  )
  await eventually("both are asked", () => calls === 2)
  assert.deepEqual(await shutdown({ timeout: 0 }), { interrupted: 2 })
  for (const response of responses)
    assert.match(await (await response).text(), /streamkeeper interrupted/)
})

test("a question that waits at a shutdown is interrupted for all readers, and keeps its save", async () => {
  const { name } = await ask(other, { onEnd: ({ save }) => save(["old"]) })
  const response = other.keep(name, ({ save }) => save(["new"]).then(() => new Promise(() => {})))
  await eventually("the save", async () => (await other.load(name)).length)
  await shutdown({ timeout: 0 })
  assert.match(await (await response).text(), /streamkeeper interrupted/)
  assert.deepEqual(await other.load(name), ["new"])
  assert.match(await (await other.resume(name)).text(), /streamkeeper interrupted/)
})

test("an answer that is interrupted while it starts asks no model", async (context) => {
  const firstRead = deferred()
  const hook = deferred()
  const front = await proxy(context, server, ({ method }) => method === "GET" && firstRead.promise)
  const reasons = []
  // While this runs, the stream is still open.
  const onEnd = ({ reason }) => (reasons.push(reason), hook.promise)
  let calls = 0
  const model = () => (calls++, typed("data: late\n\n"))
  const response = worker(front, { onEnd }).keep("starting", model)
  await eventually("the first read", () => front.requests.some(({ method }) => method === "GET"))
  const drained = shutdown({ timeout: 0 })
  await eventually("the hook", () => reasons.length)
  firstRead.resolve()
  const client = watch(await response)
  hook.resolve()
  assert.match(await client.done, /streamkeeper interrupted/)
  assert.deepEqual([calls, reasons, await drained], [0, ["interrupted"], { interrupted: 1 }])
})
