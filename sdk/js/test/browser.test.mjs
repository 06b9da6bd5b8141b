// `resumableFetch` with scripted responses. sdk/suite and tests/frameworks/network run it against
// both packages.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { gzipSync } from "node:zlib"
import { eventually } from "./kit/index.mjs"

const document = Object.assign(new EventTarget(), { defaultView: new EventTarget() })
globalThis.document = document
const { resumableFetch } = await import("streamkeeper/answers/client")

function show(visibilityState) {
  Object.assign(document, { visibilityState }).dispatchEvent(new Event("visibilitychange"))
}

/**
 * A response of the package. After its text, it does what `then` says. `fields` follow the
 * position.
 */
const reply =
  (text, then = "close", fields = "") =>
  ({ headers }) => {
    const asked = headers.get("streamkeeper-answer")
    const pieces = [asked === "new" ? text : `\n${text}`]
    async function pull(controller) {
      if (pieces.length) controller.enqueue(Buffer.from(pieces.pop()))
      else if (then === "close") controller.close()
      else if (then === "break") controller.error(new TypeError("network error"))
    }
    const own = { "content-type": "text/event-stream" }
    own["streamkeeper-answer"] = asked === "new" ? "a:0:0" : asked + fields
    return new Response(new ReadableStream({ pull }, { highWaterMark: 0 }), { headers: own })
  }
const offline = () => Promise.reject(new TypeError("no network"))
const status = (status, headers) => () => new Response(null, { status, headers })
const BROKEN = reply("data: 1\n\ndata: ", "break")
const REST = reply("data: 2\n\n", "close", "  1099")
const WHOLE = "data: 1\n\ndata: 2\n\n"

/** Asks a question. The last response of the script is repeated. */
async function ask(script, { signal, ...options } = {}) {
  const requests = []
  const base = async (url, init) => {
    requests.push({ url, ...init })
    return (script.length > 1 ? script.shift() : script[0])(init)
  }
  const send = resumableFetch("/resume", { ...options, fetch: base })
  const headers = { Authorization: "user", "Content-Type": "application/json" }
  const init = { method: "POST", body: "{}", headers, credentials: "include", signal }
  return { response: await send("/ask", init), requests, send, script }
}

test("a continuation is a GET with the credentials of the question, and outlasts failures", async () => {
  const { response, requests, send } = await ask([BROKEN, offline, status(503), status(204), REST])
  assert.deepEqual([await response.text(), send.answer], [WHOLE, "a"])
  for (const { url, method, body, credentials, headers } of requests.slice(1)) {
    assert.deepEqual([url, method, body, credentials], ["/resume", undefined, undefined, "include"])
    const expected = { authorization: "user", "streamkeeper-answer": "a:1:549" }
    assert.deepEqual(Object.fromEntries(headers), expected)
  }
})

test("a question that fails is not repeated, and other responses pass unchanged", async () => {
  await assert.rejects(ask([offline, () => assert.fail()]), /no network/)
  const refusal = new Response("later", { status: 429 })
  const { response, send } = await ask([() => refusal])
  assert.deepEqual([response === refusal, send.answer], [true, ""])
})

test("a refused question leaves the id of the answer that still runs", async () => {
  const { send } = await ask([REST, status(429)])
  await send("/ask", { method: "POST" })
  assert.equal(send.answer, "a")
})

test("silent connections are replaced for as long as the model is silent", async () => {
  const silent = [reply("data: 1\n\n", "hang"), () => new Promise(() => {})]
  const script = [...silent, ...Array(8).fill(reply("", "hang")), REST]
  const { response } = await ask(script, { silenceTimeout: 0.05, retryTimeout: 0.001 })
  assert.equal(await response.text(), WHOLE)
})

for (const [code, last] of [
  ["unavailable", offline],
  ["unavailable", reply("", "break")],
  [
    "unavailable",
    () => reply("data: other\n\n")({ headers: new Headers({ "streamkeeper-answer": "new" }) }),
  ],
  ["refused", status(401)],
  ["replaced", status(410, { "streamkeeper-answer": "replaced" })],
]) {
  test(`the page receives its text, and then the error ${code}`, async () => {
    const reader = (await ask([BROKEN, last], { retryTimeout: 0.1 })).response.body.getReader()
    assert.equal(String(Buffer.from((await reader.read()).value)), "data: 1\n\n")
    await assert.rejects(reader.read(), { name: "ResumeError", code })
  })
}

for (const how of ["abort", "cancel"]) {
  test(`no request follows an ${how}`, async () => {
    for (const last of [offline, reply("", "hang")]) {
      const aborted = new AbortController()
      const { response, requests } = await ask([BROKEN, last], { signal: aborted.signal })
      const reader = response.body.getReader()
      await reader.read()
      await eventually("a continuation", () => requests.length > 1)
      if (how === "cancel") await reader.cancel()
      else await assert.rejects((aborted.abort(), reader.read()), { name: "AbortError" })
      const { length } = requests
      await sleep(250)
      assert.deepEqual([requests.length, requests.at(-1).signal.aborted], [length, true])
    }
  })
}

test("a hidden page does not give up, and continues when it is shown", async () => {
  show("hidden")
  const { response, requests, script } = await ask([BROKEN, offline], { retryTimeout: 0.001 })
  const text = response.text()
  await eventually("the attempts", () => requests.length === 3)
  await sleep(500)
  assert.equal(requests.length, 3)
  script[0] = REST
  show("visible")
  assert.equal(await text, WHOLE)
})

test("a page that is back online does not wait for the time limit of a dead connection", async () => {
  const script = [reply("data: 1\n\n", "hang"), REST]
  const text = (await ask(script, { silenceTimeout: 1e6 })).response.text()
  await sleep(20)
  document.defaultView.dispatchEvent(new Event("online"))
  assert.equal(await text, WHOLE)
})

test("wrong arguments are refused", () => {
  for (const given of [[], ["/", { retryTimeout: "1" }], ["/", { silenceTimeout: 0 }]])
    assert.throws(() => resumableFetch(...given), { code: "invalid_option" })
})

test("the module takes the 5.2 kB that the manual states", () => {
  const { length } = gzipSync(readFileSync(new URL("../answers/client.mjs", import.meta.url)))
  assert.ok(length < 5250, `${length} bytes`)
})

test("the mark of an exact last event is removed, but only from events", async () => {
  const marked = ": streamkeeper unstored\ndata: failed\n\n"
  const { response } = await ask([reply(`data: 1\n\n${marked}`, "break"), reply(marked)])
  assert.equal(await response.text(), "data: 1\n\ndata: failed\n\n")
  const headers = { "content-type": "text/plain", "streamkeeper-answer": "a:0:0" }
  const plain = await ask([() => new Response(marked, { headers })])
  assert.equal(await plain.response.text(), marked)
})

test("a last event that is not stored arrives once, even if the connection breaks after it", async () => {
  const last = ": streamkeeper failed\nevent: error\ndata: {}\n\n"
  const again = reply(`: heartbeat\n${last}`, "break")
  const { response } = await ask([reply(`data: 1\n\n${last}`, "break"), again, again, REST])
  assert.equal(await response.text(), `data: 1\n\n${last}`)
})

const ONE = reply("data: 1\n\n")
const replaced = (body) => () =>
  new Response(body, { status: 410, headers: { "streamkeeper-answer": "replaced" } })

for (const [title, check, expected] of [
  ["confirms it", reply("", "hang", "  549"), "data: 1\n\n"],
  ["has more", reply("data: 2\n\n", "close", "  1099"), WHOLE],
  ["is unreachable", offline, "data: 1\n\n"],
  ["has a bad gateway", status(502), "data: 1\n\n"],
  ["does not respond", () => new Promise(() => {}), "data: 1\n\n"],
  ["refuses the token", status(401), "data: 1\n\n"],
  ["ignores the position", status(200), "data: 1\n\n"],
  ["no longer knows how the answer has ended", replaced(null), "data: 1\n\n"],
  ["has a newer answer", replaced("Replaced."), "data: 1\n\n"],
  ["knows that the answer has failed", reply("", "close", " failed 549"), "failed"],
]) {
  test(`a normal end takes one request if the resume route ${title}`, async () => {
    const { response, requests } = await ask([ONE, check])
    const result = await response.text().catch(({ code }) => code)
    assert.deepEqual([result, requests.length], [expected, 2])
  })
}

test("plain text that ends normally is complete if its answer is replaced afterwards", async () => {
  const headers = { "content-type": "text/plain", "streamkeeper-answer": "a:0:0" }
  const { response } = await ask([() => new Response("whole", { headers }), replaced("Replaced.")])
  assert.equal(await response.text(), "whole")
})

test("NDJSON that ends normally after the last line of a replaced answer fails", async () => {
  const headers = { "content-type": "application/x-ndjson", "streamkeeper-answer": "a:0:0" }
  const line = '{"type":"abort","reason":"replaced"}\n'
  const { response } = await ask([() => new Response(line, { headers }), replaced("Replaced.")])
  await assert.rejects(response.text(), { code: "replaced" })
})

test("a body that its check has found incomplete is never taken for whole", async () => {
  for (const fields of ["  open", "  1099"]) {
    const script = [ONE, reply("", "close", fields), offline]
    const { response } = await ask(script, { retryTimeout: 0.1 })
    await assert.rejects(response.text(), { code: "unavailable" })
  }
})

test("the replacement of a silent connection may end normally without further text", async () => {
  const script = [reply("data: 1\n\n", "hang"), reply("", "close", "  open"), status(401)]
  const { response } = await ask(script, { silenceTimeout: 0.05 })
  assert.equal(await response.text(), "data: 1\n\n")
})

test("a silence that continues gets twice the time, so that a reader can notice a dead writer", async (context) => {
  const delays = context.mock.method(globalThis, "setTimeout")
  const script = [reply("data: 1\n\n", "hang"), reply("", "hang"), REST]
  const { response } = await ask(script, { silenceTimeout: 0.05 })
  assert.equal(await response.text(), WHOLE)
  const limits = delays.mock.calls.map((call) => call.arguments[1])
  assert.deepEqual([limits[0], Math.max(...limits), limits.at(-1)], [50, 100, 50])
})

test("a body that shows its end takes no further request", async () => {
  const marked = `: streamkeeper body begins\n${WHOLE}: streamkeeper body ends\n`
  for (const [body, text = body] of [[marked, WHOLE], [`${WHOLE}data: [DONE]\n\n`]]) {
    const { response, requests } = await ask([reply(body)])
    assert.deepEqual([await response.text(), requests.length], [text, 1])
  }
})

test("a body that shows that it was cut is never taken for whole", async () => {
  for (const body of [
    ": streamkeeper body begins\ndata: 1\n\n",
    'data: {"text":"a',
    ": streamkeeper uns",
  ]) {
    const { response } = await ask([reply(body), status(401)])
    await assert.rejects(response.text(), { code: "refused" })
  }
})

test("the ending of a text is reported only after all that is stored", async () => {
  const cut = reply("", "break", " failed 1099")
  const rest = reply("data: 2\n\n", "break", " failed 1099")
  const reader = (await ask([BROKEN, cut, rest, cut])).response.body.getReader()
  for (const expected of ["data: 1\n\n", "data: 2\n\n"])
    assert.equal(String(Buffer.from((await reader.read()).value)), expected)
  await assert.rejects(reader.read(), { code: "failed" })
})

test("a request whose response does not begin is given up, and not repeated", async () => {
  const script = [() => new Promise(() => {}), () => assert.fail()]
  const asked = ask(script, { silenceTimeout: 0.01, retryTimeout: 0.01 })
  await assert.rejects(asked, { name: "ResumeError", code: "unavailable" })
})

test("the response has a body even if the global Response cannot contain a stream", async (context) => {
  const script = [BROKEN, REST].map((respond, number) => {
    const headers = new Headers({ "streamkeeper-answer": number ? "a:1:549" : "new" })
    const response = respond({ headers })
    return () => response
  })
  const original = Response
  context.after(() => (globalThis.Response = original))
  globalThis.Response = class {}
  const { response } = await ask(script)
  assert.ok(response.body instanceof ReadableStream)
  assert.equal(await response.text(), WHOLE)
})

test("a break after a `[DONE]` is an error, because a tool loop may continue", async () => {
  const { response } = await ask([reply("data: call\n\ndata: [DONE]\n\n", "break"), status(401)])
  await assert.rejects(response.text(), { code: "refused" })
})

test("an answer continues with the AbortSignal of older React Native", async (context) => {
  const { throwIfAborted } = AbortSignal.prototype
  context.after(() => Object.assign(AbortSignal.prototype, { throwIfAborted }))
  delete AbortSignal.prototype.throwIfAborted
  assert.equal(await (await ask([BROKEN, REST])).response.text(), WHOLE)
})
