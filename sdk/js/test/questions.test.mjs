// A question under a name that has an answer: it is refused, waits, replaces or joins.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { after, test } from "node:test"
import { setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"
import { deferred } from "../dist/core/time.js"
import { ask, data, dataIn, never, typed, worker } from "./answers-kit.mjs"
import { Program, eventually, proxy } from "./kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())

const [one, other] = [worker(server), worker(server)]
after(() => assert.deepEqual([...one.errors, ...other.errors], []))
const refusal = () => new Response("slow down", { status: 429 })

async function answered() {
  const name = randomUUID()
  await data(one.keep(name, typed("data: old\n\n")))
  return name
}

/** A question whose function waits until `respond` is called. */
async function waiting(name, options) {
  const [called, reply] = [deferred(), deferred()]
  const response = one.keep(name, (run) => (called.resolve(run), reply.promise), options)
  return { ...(await called.promise), response, respond: reply.resolve }
}

test("a refused or failed question leaves the previous answer, running or finished", async () => {
  const answer = await ask(one)
  for (const next of [
    () => answer.say("1").then(answer.finish),
    () => other.resume(answer.name).then((it) => it.text()),
  ]) {
    for (const given of [refusal, refusal()])
      assert.equal((await other.keep(answer.name, given)).status, 429)
    await assert.rejects(
      other.keep(answer.name, () => Promise.reject(new RangeError())),
      RangeError,
    )
    await assert.rejects(
      other.keep(answer.name, () => Response.json({})),
      { code: "not_event_stream" },
    )
    assert.deepEqual(dataIn(await next()), ["1"])
  }
  assert.equal((await fetch(`${server.url}/v1/stream/${answer.name}/.next`)).status, 404)
})

test("a reload gets the answer of a waiting question, which a refused one does not disturb", async () => {
  const name = await answered()
  const question = await waiting(name)
  const reloaded = await other.resume(name)
  question.respond(typed("data: new\n\n"))
  assert.deepEqual([await data(question.response), await data(reloaded)], [["new"], ["new"]])
  const next = await waiting(name)
  await other.keep(name, refusal)
  next.respond(typed("data: next\n\n"))
  assert.deepEqual(await data(next.response), ["next"])
})

test("a stop reaches a waiting question", async () => {
  const name = await answered()
  const question = await waiting(name)
  await other.stop(name)
  for (const response of [await question.response, await other.resume(name)])
    assert.match(await response.text(), /streamkeeper stopped/)
  assert.ok(question.signal.aborted)
})

test("a slow question does not replace a newer one, nor its history", async () => {
  const name = await answered()
  const slow = await waiting(name)
  await data(other.keep(name, ({ save }) => (save(["newer"]), typed("data: newer\n\n"))))
  await slow.save(["slow"])
  slow.respond(typed("data: slow\n\n"))
  assert.match(await (await slow.response).text(), /streamkeeper replaced/)
  assert.deepEqual([await data(one.resume(name)), await one.load(name)], [["newer"], ["newer"]])
})

test("the save of a waiting question wins over a later one of the previous answer", async () => {
  const old = await ask(other)
  const question = await waiting(old.name)
  await question.save(["new"])
  await old.save(["old"])
  question.respond(typed("data: 1\n\n"))
  await data(question.response)
  assert.deepEqual(await one.load(old.name), ["new"])
  await eventually("the abort", () => old.signal.aborted)
})

test("requests with one key ask one model, under a new and under a used name", async () => {
  const name = randomUUID()
  for (const key of "abcd") {
    let calls = 0
    const repeat = (it) => data(it.keep(name, () => typed(`data: ${key}${++calls}\n\n`), { key }))
    const all = [
      ...(await Promise.all([one, other, one, other, one].map(repeat))),
      await repeat(other),
    ]
    assert.deepEqual([calls, all], [1, Array(6).fill([`${key}1`])])
  }
})

test("a key does not join a failed answer, and `join` only a running one", async () => {
  const failed = await ask(worker(server), { key: "k" })
  failed.controller.error(new Error("overloaded"))
  await failed.client.done
  const answer = await ask(one, { name: failed.name, key: "k" })
  const joined = await other.keep(answer.name, never, { join: true })
  await answer.say("1").then(answer.finish)
  assert.deepEqual(await data(joined), ["1"])
  assert.deepEqual(
    await data(other.keep(answer.name, () => typed("data: 2\n\n"), { join: true })),
    ["2"],
  )
})

test("a repeated POST continues after its Last-Event-ID, which precedes the data of its event", async () => {
  const answer = await ask(one, { request: new Request("http://localhost") })
  await answer.say("1")
  const request = new Request("http://localhost", {
    headers: { "Last-Event-ID": /^id: (.*)\ndata: 1$/m.exec(answer.client.text)[1] },
  })
  const repeated = await other.keep(answer.name, never, request)
  await answer.say("2").then(answer.finish)
  assert.deepEqual(await data(repeated), ["2"])
})

test("skipFinished skips only an answer that is done", async () => {
  const [name, stopped] = [await answered(), await ask(one)]
  await one.stop(stopped.name)
  const status = async (name, skipFinished) =>
    (await one.resume(name, undefined, { skipFinished })).status
  assert.deepEqual(
    [
      await status(name, true),
      await status(name, async () => false),
      await status(stopped.name, true),
    ],
    [204, 200, 200],
  )
})

test("wrong options of a call are refused", async () => {
  for (const options of [
    { key: 1 },
    { key: "k".repeat(1025) },
    { onEnd: "save" },
    { joins: true },
  ]) {
    await assert.rejects(one.keep("a", never, options), { code: "invalid_option" })
  }
  await assert.rejects(one.resume(await answered(), "request"), { code: "invalid_option" })
})

test("the body of a fetched response survives a garbage collection while the name is taken", async (context) => {
  setFlagsFromString("--expose-gc")
  const front = await proxy(context, server, () => void runInNewContext("gc")())
  const [name, provider] = [await answered(), `${server.url}/v1/stream/${await answered()}`]
  assert.deepEqual(
    await data(worker(front).keep(name, async () => typed((await fetch(provider)).body))),
    ["old"],
  )
})

test("an answer that begins on a server without incarnations saves after its upgrade", async (context) => {
  const front = await proxy(context, server)
  front.hiddenHeaders = ["stream-incarnation", "stream-batch-name"]
  const writer = worker(front)
  const answer = await ask(writer)
  await answer.save(["question"])
  front.hiddenHeaders = []
  await answer.save(["question", "answer"])
  await answer.finish()
  assert.deepEqual([await one.load(answer.name), writer.errors], [["question", "answer"], []])
})

test("a question that is overtaken while it takes the name leaves the newer answer", async (context) => {
  const name = await answered()
  let newer
  const front = await proxy(context, server, async ({ method }) => {
    if (method === "DELETE")
      await (newer ??= data(other.keep(name, () => typed("data: newer\n\n"))))
  })
  const slow = worker(front)
  assert.match(
    await (await slow.keep(name, () => typed("data: slow\n\n"))).text(),
    /streamkeeper replaced/,
  )
  assert.deepEqual([await data(one.resume(name)), slow.errors], [["newer"], []])
})

test("a question does not join the stream that its twin has for a moment while the first one takes the name", async () => {
  const name = await answered()
  const first = await waiting(name, { key: "k" })
  const [url, headers] = [
    `${server.url}/v1/stream/${name}`,
    { "Content-Type": "text/event-stream" },
  ]
  await fetch(url, { method: "DELETE" })
  await fetch(url, {
    method: "PUT",
    headers,
    body: ': streamkeeper note {"writer":"twin","key":"k"}\n\n',
  })
  const repeated = other.keep(name, never, { key: "k" })
  first.respond(typed("data: 1\n\n"))
  assert.deepEqual([await data(first.response), await data(repeated)], [["1"], ["1"]])
})

test("a reader that waits for the question of a dead worker gets an error, and the previous answer stays", async (context) => {
  const [name, front] = [await answered(), await proxy(context, server)]
  const marker = `${server.url}/v1/stream/${name}/.next`
  await fetch(marker, { method: "PUT", headers: { "Content-Type": "text/event-stream" } })
  const reloaded = await worker(front).resume(name)
  await eventually("a silence of more than 3 s", () => front.requests.length > 25)
  await fetch(marker, { method: "DELETE" })
  assert.match(await reloaded.text(), /^: streamkeeper\n(: heartbeat\n)*: streamkeeper interrupted/)
  assert.deepEqual(await data(other.resume(name)), ["old"])

  const living = await waiting(name)
  await eventually("a heartbeat", async () =>
    (await (await fetch(marker)).text()).includes(": heartbeat"),
  )
  living.respond(refusal())
  await living.response
})

test("a marker that outlives its question does not hide the answer", async (context) => {
  const [name, front] = ["left-marker", await proxy(context, server)]
  for (const word of ["old", "new"])
    await data(worker(front).keep(name, () => typed(`data: ${word}\n\n`)))
  // A first attempt of the marker's creation arrives late.
  const { url, headers, body } = front.requests.find(
    ({ method, url }) => method === "PUT" && url.endsWith("/.next"),
  )
  const late = {
    method: "PUT",
    headers: { "Content-Type": headers["content-type"], "Stream-TTL": "6" },
    body,
  }
  assert.equal((await fetch(server.url + url, late)).status, 201)
  assert.deepEqual(await data(worker(front).resume(name)), ["new"])
})
