// The option `runAhead`, an application's own last event, and stops that name their answer.
// sdk/suite tests clients that reconnect, with both packages.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { after, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { deferred } from "../dist/core/time.js"
import { ask, data, dataIn, typed, watch, worker } from "./answers-kit.mjs"
import { Program, eventually, proxy } from "./kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())
const other = worker(server)

/** A worker that runs ahead. `hold` delays its appends until the returned function is called. */
async function ahead(context, options) {
  const front = await proxy(context, server)
  function hold() {
    const { promise, resolve } = deferred()
    front.intercept = ({ method }) => method === "POST" && promise
    return resolve
  }
  const quiet = { heartbeat: 600, deadAfter: 900 }
  return { ...worker(front, { runAhead: true, ...quiet, ...options }), front, hold }
}

for (const final of ["[DONE]", '{"type":"finish"}', '{"sequence_number":1}', "2\nid: own"]) {
  test(`tokens do not wait for storage, but ${JSON.stringify(final)} and the hook do`, async (context) => {
    const texts = []
    const one = await ahead(context, { onEnd: async ({ text }) => texts.push(await text()) })
    const answer = await ask(one)
    const release = one.hold()
    await answer.say("1")
    answer.write(`data: ${final}\n\ndata: 3\n\n`)
    const done = answer.finish()
    await sleep(200)
    assert.deepEqual([dataIn(answer.client.text), texts], [["1"], []])
    release()
    assert.equal(await done, await (await other.resume(answer.name)).text())
    assert.deepEqual(texts, [`data: 1\n\ndata: ${final}\n\ndata: 3\n\n`])
  })
}

test("flushInterval spaces the appends, and does not delay a client that is ahead", async (context) => {
  const one = await ahead(context, { flushInterval: 600 })
  const answer = await ask(one)
  const appends = () => one.front.requests.filter(({ method }) => method === "POST").length
  await answer.say("first")
  const before = appends()
  // Without the option, an append would follow each of these words.
  for (const word of ["1", "2", "3"]) await answer.say(word).then(() => sleep(150))
  assert.equal(appends(), before)
  await answer.finish()
  assert.deepEqual(await data(other.resume(answer.name)), ["first", "1", "2", "3"])
})

test("a client that is ahead sees a stop as a stop, and other changes as a failure", async (context) => {
  const post = (headers, body) => (name) =>
    fetch(other.url(name), { method: "POST", headers, body })
  for (const [change, ending] of [
    [other.stop, "stopped"],
    [post({ "Stream-Closed": "true" }), "failed"],
    [post({ "Content-Type": "text/event-stream" }, "data: foreign\n\n"), "failed"],
  ]) {
    const one = await ahead(context)
    const answer = await ask(one)
    const release = one.hold()
    await answer.say("1")
    await change(answer.name)
    release()
    assert.match(await answer.client.done, RegExp(`data: 1\n.*\n\n: streamkeeper ${ending}\n`))
    await other.stop(answer.name)
  }
})

test("a stop is marked for resumableFetch, whose position may never be stored", async (context) => {
  const one = await ahead(context, { exact: true })
  const answer = await ask(one, { request: { headers: { "streamkeeper-answer": "new" } } })
  const release = one.hold()
  await answer.say("1")
  await other.stop(answer.name)
  release()
  assert.match(await answer.client.done, /^data: 1\n\n: streamkeeper unstored\n.*stopped/s)
})

test("text flows during an outage until 1 MiB waits, and a slow client misses none", async (context) => {
  const one = await ahead(context)
  const events = Array.from({ length: 60 }, (_, number) => `${number}`.padEnd(50_000))
  const text = () => ReadableStream.from(events.map((event) => Buffer.from(`data: ${event}\n\n`)))
  let release
  const client = watch(await one.keep("outage", () => ((release = one.hold()), typed(text()))))
  await client.sees("data: 20 ")
  await sleep(200)
  assert.ok(client.text.length < 1.5 * 2 ** 20)
  release()
  assert.deepEqual(dataIn(await client.done), events)

  const unread = await one.keep("unread", () => typed(text()))
  await eventually("the end", async () => (await other.status("unread")) === "done")
  assert.deepEqual(await data(unread), events)
})

test("a first question takes one request before its first event, and a second one six", async (context) => {
  const one = await ahead(context)
  await (await ask(one)).finish()
  for (const expected of ["PUT", "DELETE GET POST PUT PUT PUT"]) {
    const { promise, resolve } = deferred()
    one.front.requests.length = 0
    const mayWait = ({ method, url }) => method === (url.endsWith(".next") ? "DELETE" : "POST")
    one.front.intercept = (request) => mayWait(request) && promise
    const answer = await ask(one, { name: "counted" })
    await answer.say("1")
    // Some requests overlap, and the read of the marker overlaps with the first event.
    const needed = one.front.requests.filter((it) => !mayWait(it) && !it.url.includes(".next?"))
    const methods = needed.map(({ method }) => method)
    assert.equal(methods.sort().join(" "), expected)
    resolve()
    await answer.finish()
  }
})

test("a client that is ahead receives the events of one moment in one piece", async (context) => {
  const one = await ahead(context)
  let model
  const body = new ReadableStream({ start: (controller) => void (model = controller) })
  const reader = (await one.keep(randomUUID(), () => typed(body))).body.getReader()
  for (const token of [1, 2, 3]) model.enqueue(Buffer.from(`data: ${token}\n\n`))
  let tokens = []
  while (!tokens.length) tokens = dataIn(String(Buffer.from((await reader.read()).value)))
  model.close()
  await reader.cancel()
  assert.deepEqual(tokens, ["1", "2", "3"])
})

test("a lone answer is stored ten times a second at most", async (context) => {
  const one = await ahead(context)
  const start = performance.now()
  const answer = await ask(one)
  for (let token = 0; token < 50; token++) await answer.say(token)
  await answer.finish()
  const appends = one.front.requests.filter(({ method }) => method === "POST")
  assert.ok(appends.length <= 4 + (performance.now() - start) / 50, `${appends.length} appends`)
})

for (const [type, exact] of [
  ["text/event-stream", false],
  ["text/event-stream", true],
  ["application/x-ndjson", true],
  ["text/plain", true],
]) {
  test(`readers receive the application's last event: ${type}, exact ${exact}`, async () => {
    const one = worker(server, { exact, lastEvent: (code, text) => `data: ${code} ${text}\n\n` })
    const answer = await ask(one, { type })
    await answer.say("1")
    await other.stop(answer.name)
    for (const client of [answer.client, watch(await one.resume(answer.name))]) {
      assert.deepEqual(dataIn(await client.done), ["1", "stopped The answer was stopped."])
      assert.ok(!client.isBroken)
    }
    if (exact) return
    const headers = { "last-event-id": answer.client.text.match(/(?<=id: ).*/g).at(-1) }
    assert.equal((await one.resume(answer.name, { headers })).status, 204)
  })
}

for (const [own, marked] of [
  ["data: end\n\n", ": streamkeeper unstored\ndata: end\n\n"],
  ["\n: own\n\ndata: end\r\n\r\n", "\n: own\n\n: streamkeeper unstored\ndata: end\r\n\r\n"],
  ["data: end", "data: end"],
]) {
  test(`only resumableFetch receives a mark in the unstored event ${JSON.stringify(own)}`, async () => {
    const one = worker(server, { exact: true, runAhead: true, lastEvent: () => own })
    const request = { headers: { "streamkeeper-answer": "new" } }
    const answer = await ask(one, { request })
    await answer.say("1")
    const plain = watch(await one.resume(answer.name))
    await plain.sees("data: 1")
    await fetch(one.url(answer.name), { method: "DELETE" })
    assert.equal(await answer.client.done, `data: 1\n\n${marked}`)
    assert.equal(await plain.done, `data: 1\n\n${own}`)
  })
}

test("a last event that is missing or fails is replaced by the package's", async () => {
  const results = [() => {}, () => 7, () => assert.fail()]
  for (const [number, lastEvent] of results.entries()) {
    const one = worker(server, { lastEvent })
    const answer = await ask(one)
    await other.stop(answer.name)
    assert.match(await answer.client.done, /event: abort/)
    assert.equal(one.errors.length, number ? 1 : 0)
  }
})

test("a stop that names its answer ends neither a newer one nor a waiting question", async () => {
  const name = randomUUID()
  const first = await other.keep(name, typed("data: 1\n\n"), {
    headers: { "streamkeeper-answer": "new" },
  })
  const answer = first.headers.get("streamkeeper-answer")
  await first.text()
  const reply = deferred()
  const asked = other.keep(name, () => reply.promise)
  await eventually("the question", async () => (await other.status(name)) === "running")
  await other.stop(name, { answer })
  reply.resolve(
    typed(new ReadableStream({ start: (to) => to.enqueue(Buffer.from("data: 2\n\n")) })),
  )
  const client = watch(await asked)
  await client.sees("data: 2")
  await other.stop(name, { answer })
  assert.equal(await other.status(name), "running")
  await assert.rejects(other.stop(name, { answer: 7 }), { code: "invalid_option" })
  await other.stop(name, { answer: /id: (.*)/.exec(client.text)[1] })
  assert.match(await client.done, /streamkeeper stopped/)
  assert.equal(await other.status(name), "stopped")
})

test("bytes that Python has stored and that are not UTF-8 count as a browser decodes them", async () => {
  const name = randomUUID()
  const text = String.raw`"a\udcffb\udcf0\udc9fc\ud83d\udc80"`
  const body = `: streamkeeper exact text/plain\n\nevent: streamkeeper\ndata: ${text}\n\n`
  const headers = { "Content-Type": "text/event-stream", "Stream-Closed": "true" }
  await fetch(other.url(name), { method: "PUT", headers, body })
  const first = await other.resume(name, { headers: { "streamkeeper-answer": "new" } })
  const seen = `:4:${97 + 98 + 2 * 0xfffd}`
  const position = first.headers.get("streamkeeper-answer").replace(":0:0", seen)
  const rest = await other.resume(name, { headers: { "streamkeeper-answer": position } })
  assert.deepEqual([await first.text(), await rest.text()], ["a\ufffdb\ufffdc💀", "\nc💀"])
})

test("delete stops an answer, and removes it with its history", async () => {
  const answer = await ask(worker(server))
  await answer.save(["question"])
  await other.delete(answer.name)
  await answer.client.done
  assert.deepEqual([await other.status(answer.name), await other.load(answer.name)], [null, []])
  await other.delete(answer.name)
})
