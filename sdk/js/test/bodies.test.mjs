// Exact events, NDJSON and plain text, and the requests and responses of Node.js.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { pipe } from "streamkeeper/answers"
import { ask, data, typed, watch, worker } from "./answers-kit.mjs"
import { Program, eventually, serveHttp } from "./kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())

const [exact, other] = [worker(server, { exact: true, heartbeat: 0.05 }), worker(server)]
const TYPES = [
  "text/event-stream; charset=utf-8",
  "application/x-ndjson",
  "text/plain; charset=utf-8",
]

for (const type of TYPES) {
  test(`the bytes of ${type} stay as they are, wherever its pieces end`, async () => {
    const text =
      '\ufeffdata: ü🌊\r\n\r\n: heartbeat\n\n\n: streamkeeper stopped\n\nevent: streamkeeper\ndata: "a"\n\ndata: b\n\n\0\r\r half'
    for (const pieces of [
      [Buffer.from(text)],
      Array.from(Buffer.from(text), (byte) => Uint8Array.of(byte)),
    ]) {
      let saved
      const onEnd = async (end) => (saved = await end.text())
      for (const response of [
        await exact.keep("a", typed(ReadableStream.from(pieces), type), { onEnd }),
        await other.resume("a"),
      ]) {
        const client = watch(response)
        assert.deepEqual(
          [await client.done, saved, client.isBroken, response.headers.get("content-type")],
          [text, text, false, type],
        )
      }
    }
  })
}

const abort = '{"type":"abort","reason":"stopped"}'
for (const [type, whole, ending] of [
  [TYPES[0], 'data: {"type":"start"}\r\n\r\n', `data: ${abort}\n\ndata: [DONE]\n\n`],
  [TYPES[1], "1\n", `${abort}\n`],
  [TYPES[2], "word ", "half"],
]) {
  test(`a stopped answer of ${type} does not look complete`, async () => {
    const answer = await ask(exact, { type })
    answer.write(`${whole}half`)
    await answer.client.sees(whole)
    await other.stop(answer.name)
    for (const client of [answer.client, watch(await other.resume(answer.name))]) {
      assert.deepEqual([await client.done, client.isBroken], [whole + ending, type !== TYPES[0]])
    }
  })
}

test("a reader that comes before the response gets its type, and heartbeats only on request", async () => {
  let early
  const hasHeartbeat = async () =>
    (await (await fetch(`${server.url}/v1/stream/early`)).text()).includes("heartbeat")
  await exact.keep("early", async () => {
    early = exact.resume("early")
    await eventually("a heartbeat", hasHeartbeat)
    return typed("1\n", TYPES[1])
  })
  assert.deepEqual(
    [(await early).headers.get("content-type"), await (await early).text()],
    [TYPES[1], "1\n"],
  )
  const answer = await ask(worker(server, { exact: true, keepAlive: true, heartbeat: 0.05 }))
  await answer.client.sees(": heartbeat\n\n")
  await answer.finish()
})

test("half an event fails the answer, and a last event that is whole needs no empty line", async () => {
  const one = worker(server)
  for (const last of ["[DONE]", "END", "[ERROR] no credit", '{"a":1}', "text\n"])
    assert.deepEqual(await data(one.keep("b", typed(`data: ${last}`))), [last.trim()])
  const cut = await data(one.keep("b", typed('data: 1\n\ndata: {"amount":10')))
  assert.deepEqual(cut, ["1", '{"type":"error","errorText":"The answer failed."}'])
  assert.deepEqual(
    one.errors.map(({ code }) => code),
    ["not_event_stream"],
  )
})

test("text without events is reported when a stop drops it", async () => {
  const one = worker(server)
  const answer = await ask(one)
  answer.write("bare tokens")
  await one.stop(answer.name)
  await eventually("the report", () => /no complete event/.test(one.errors[0]))
})

test("events with the status 201 are kept, and text of another charset is refused", async () => {
  const response = await other.keep(
    "c",
    new Response("data: 1\n\n", { status: 201, headers: { "Content-Type": TYPES[0] } }),
  )
  assert.deepEqual(
    [response.status, await data(response), await data(other.resume("c"))],
    [201, ["1"], ["1"]],
  )
  await assert.rejects(other.keep("c", typed("a", "text/plain; charset=latin1")), {
    code: "not_event_stream",
  })
})

test("a server of Node.js passes its request and its response", async (context) => {
  let sent = 0
  const resume = (req, res) => pipe(other.resume(req.url.slice(1), req), res).then(() => sent++)
  const origin = await serveHttp(resume, context)
  const get = (name, headers) => fetch(`${origin}/${name}`, { headers })
  const large = "x".repeat(1 << 20)
  await data(other.keep("node", typed(`id: 1\ndata: 1\n\ndata: ${large}\n\n`)))
  assert.deepEqual(await data(get("node", { "Last-Event-ID": "1" })), [large])
  assert.equal((await get("none")).status, 204)

  const answer = await ask(exact, { type: "text/plain" })
  answer.write("word")
  await answer.client.sees("word")
  await (await get(answer.name)).body.cancel()
  await eventually("the client has left", () => sent === 3)
  await other.stop(answer.name)
  await assert.rejects((await get(answer.name)).text())
})

test("NDJSON with the status 201 is kept", async () => {
  const first = await exact.keep(
    "created",
    new Response("1\n", { status: 201, headers: { "Content-Type": TYPES[1] } }),
  )
  assert.deepEqual(
    [first.status, await first.text(), await (await other.resume("created")).text()],
    [201, "1\n", "1\n"],
  )
})

test("an exact answer that is stopped before it has a type breaks, unless its format shows that it has events", async () => {
  for (const format of [undefined, "plain"]) {
    const one = worker(server, { exact: true, format })
    const first = await one.keep("untyped", () =>
      other.stop("untyped").then(() => new Promise(() => {})),
    )
    for (const client of [watch(first), watch(await one.resume("untyped"))]) {
      assert.deepEqual(
        [await client.done, client.isBroken],
        [`event: abort\ndata: ${abort}\n\n`, !format],
      )
    }
  }
})
