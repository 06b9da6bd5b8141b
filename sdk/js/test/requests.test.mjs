// The requests that answers make, and what happens when they fail.

import assert from "node:assert/strict"
import { cpSync, renameSync, rmSync } from "node:fs"
import http from "node:http"
import { after, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { createResumableStreamContext } from "streamkeeper/resumable-stream"
import { ask, data, dataIn, never, typed, watch, worker } from "./answers-kit.mjs"
import { Program, eventually, proxy } from "./kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())

const range = (length) => Array.from({ length }, (_, number) => number)

/**
 * Writes an answer through each worker at the same time, and checks what is delivered and stored.
 */
async function exchange(workers, rounds = 4) {
  const answers = await Promise.all(workers.map((one) => ask(one)))
  for (const round of range(rounds))
    await Promise.all(answers.map(({ name, say }) => say(`${name} ü${round}`)))
  for (const { name, finish } of answers) {
    const expected = range(rounds).map((round) => `${name} ü${round}`)
    assert.deepEqual(
      [dataIn(await finish()), await data(worker(server).resume(name))],
      [expected, expected],
    )
  }
  assert.deepEqual(
    workers.flatMap(({ errors }) => errors),
    [],
  )
  return answers
}

test("answers share requests only with equal headers, and first clients read nothing back", async (context) => {
  const front = await proxy(context, server)
  const answers = await exchange(
    range(20).map((number) => worker(front, { headers: { "X-Team": `${number % 2}` } })),
  )
  const batches = front.requests.filter(({ isBatch }) => isBatch)
  assert.ok(batches.some(({ body }) => JSON.parse(body).entries.length >= 5))
  for (const { body, headers } of batches) {
    answers.forEach(({ name }, number) =>
      assert.ok(!body.includes(name) || headers["x-team"] === `${number % 2}`),
    )
  }
  assert.ok(front.requests.filter(({ method }) => method === "GET").length <= 20)
})

test("beside a running answer, a question needs one request before its model, and is stored and served as any", async (context) => {
  const front = await proxy(context, server)
  const one = worker(front)
  const running = await ask(one)
  const response = await one.keep("beside", () => {
    const methods = front.requests
      .filter(({ url, body }) => (url + body).includes("beside"))
      .map(({ method }) => method)
    return typed(`data: ${methods}\n\n`)
  })
  const text = await response.text()
  assert.match(text, /^: streamkeeper\ndata: PUT\n/)
  assert.equal(await (await one.resume("beside")).text(), text)

  const reasons = []
  const silent = await ask(one, { onEnd: ({ reason }) => reasons.push(reason) })
  await worker(server).stop(silent.name)
  await Promise.all([silent.client.done, running.finish()])
  assert.deepEqual([reasons, one.errors], [["stopped"], []])
})

test("a local follower of a resumable stream reads nothing back", async (context) => {
  const front = await proxy(context, server)
  const streams = createResumableStreamContext({ url: `${front.url}/v1/stream` })
  let source
  await streams.createNewResumableStream(
    "a",
    () => new ReadableStream({ start: (controller) => (source = controller) }),
  )
  const reader = (await streams.resumeExistingStream("a")).getReader()
  for (const number of range(9)) {
    if (number === 3) front.requests.length = 0
    source.enqueue(`ü\n${number}`)
    assert.equal((await reader.read()).value, `ü\n${number}`)
  }
  assert.ok(front.requests.filter(({ method }) => method === "GET").length < 2)
  source.close()
  await reader.read()
})

for (const isBuffered of [false, true]) {
  test(`another worker reads by ${isBuffered ? "long-polls where events are held back" : "one connection"}`, async (context) => {
    const front = await proxy(context, server, ({ url }) => isBuffered && url.includes("live=sse"))
    const answer = await ask(worker(server))
    const other = watch(await worker(front).resume(answer.name))
    for (const number of range(20))
      await Promise.all([answer.say(`🌊${number}\n indented`), other.sees(`🌊${number}`)])
    assert.equal(await answer.finish(), await other.done)
    assert.ok(isBuffered || front.requests.length < 8, `${front.requests.length} requests`)
  })
}

test("a slow first client gets all events, and also those of another writer", async () => {
  const events = range(300).map((number) => `${number}`.padEnd(3000))
  let stored
  const { keep } = worker(server, { waitUntil: (promise) => (stored = promise) })
  const response = await keep("slow", typed(events.map((text) => `data: ${text}\n\n`).join("")))
  await stored
  assert.deepEqual(await data(response), events)

  const answer = await ask(worker(server))
  const init = {
    method: "POST",
    headers: { "Content-Type": "text/event-stream" },
    body: "data: other\n\n",
  }
  await fetch(`${server.url}/v1/stream/${answer.name}`, init)
  await answer.say("own")
  assert.deepEqual(dataIn(await answer.finish()), ["other", "own"])
})

test("silent answers hold no request, and a stop reaches them", async (context) => {
  const front = await proxy(context, server)
  const one = worker(front, { heartbeat: 600, deadAfter: 900 })
  const answers = await Promise.all(range(3).map(() => ask(one)))
  await sleep(700)
  assert.ok(!front.requests.some(({ url }) => url.includes("live=")))
  for (const { name } of answers) await worker(server).stop(name)
  await eventually("the aborts", () => answers.every(({ signal }) => signal.aborted))
  await Promise.all(answers.map(({ client }) => client.done))
})

test("flushInterval joins tokens, and delays neither the first one nor the end", async (context) => {
  const front = await proxy(context, server)
  const answer = await ask(worker(front, { flushInterval: 600, heartbeat: 600, deadAfter: 900 }))
  await answer.say("first")
  for (const number of range(20)) await sleep(2, answer.write(`data: ${number}\n\n`))
  assert.equal(dataIn(await answer.finish()).length, 21)
  assert.deepEqual(front.requests.map(({ method }) => method).sort(), [
    "GET",
    "POST",
    "POST",
    "POST",
    "PUT",
  ])
})

for (const status of [200, 301, 403, 404, 413, 502]) {
  test(`appends go alone when the batch route answers ${status}`, async (context) => {
    const front = await proxy(
      context,
      server,
      ({ isBatch }, response) => isBatch && response.writeHead(status).end("<html>"),
    )
    await exchange(Array(2).fill(worker(front)), 1)
  })
}

for (const fault of [200, 204, 404, 503, "lose"]) {
  test(`answers are exact when every third append meets the fault ${fault}`, async (context) => {
    let count = 0
    const front = await proxy(context, server, ({ method }, response) => {
      return (
        method === "POST" &&
        count++ % 3 === 0 &&
        (fault === "lose" ? fault : response.writeHead(fault).end("<html>"))
      )
    })
    await exchange(Array(3).fill(worker(front)))
  })
}

test("a question does not join its own stream when the response to its creation is lost", async (context) => {
  const front = await proxy(context, server, () => front.requests.length === 1 && "lose")
  assert.deepEqual(
    await data(worker(front).keep("own", () => typed("data: 1\n\n"), { key: "k", onEnd() {} })),
    ["1"],
  )
})

test("a question knows its own stream after a lost response and the expiry of its marker", async (context) => {
  await data(worker(server).keep("expired", typed("data: old\n\n")))
  let isLost = false
  const front = await proxy(context, server, async ({ method, url }) => {
    if (
      isLost ||
      method !== "PUT" ||
      !front.requests.some((earlier) => earlier.method === "DELETE")
    )
      return undefined
    isLost = (await fetch(`${server.url}${url}/.next`, { method: "DELETE" })).ok
    return "lose"
  })
  assert.deepEqual(await data(worker(front).keep("expired", () => typed("data: new\n\n"))), ["new"])
  assert.ok(isLost)
})

test("a 301 is an error that names the redirect, and a 308 is followed", async (context) => {
  const moved = (status) =>
    proxy(context, server, ({ url }, response) =>
      response.writeHead(status, { Location: server.url + url }).end(),
    )
  await assert.rejects(worker(await moved(301)).keep("a", never), {
    code: "refused",
    message: /301 a redirect to http/,
  })
  await exchange(Array(2).fill(worker(await moved(308))))
})

test("`node:http` or the fetch of an application gets all requests", async (context) => {
  const front = await proxy(context, server)
  const { port } = new URL(front.url)
  const own = context.mock.fn(fetch)
  const { mock } = context.mock.method(http, "request")
  for (const [name, options, count] of [
    ["http", {}, () => mock.calls.filter((call) => call.arguments[0].port === port).length],
    ["fetch", { fetch: own }, () => own.mock.callCount()],
  ]) {
    front.requests.length = 0
    assert.deepEqual(await data(worker(front, options).keep(name, typed("data: 1\n\n"))), ["1"])
    assert.equal(count(), front.requests.length)
  }
})

test("a reader sends its own heartbeats while the server is away", async (context) => {
  const front = await proxy(context, server)
  const answer = await ask(worker(front, { heartbeat: 0.05 }))
  front.intercept = (_, response) => response.writeHead(503).end()
  answer.client.text = ""
  await answer.client.sees(": heartbeat\n".repeat(4))
  front.intercept = () => false
  await answer.finish()
})

test("an answer whose tail was lost by a restore fails, and is not taken for replaced", async () => {
  const mortal = await Program.server().start()
  const one = worker(mortal)
  const answer = await ask(one)
  const backup = `${mortal.data}-backup`
  await mortal.kill()
  cpSync(mortal.data, backup, { recursive: true })
  await mortal.start()
  await answer.say("lost")
  await mortal.kill()
  rmSync(mortal.data, { recursive: true })
  renameSync(backup, mortal.data)
  await mortal.start()
  answer.write("data: next\n\n")
  assert.match(await answer.client.done, /data: lost\n.*streamkeeper failed/s)
  assert.match(one.errors[0].message, /has lost appends/)
})
