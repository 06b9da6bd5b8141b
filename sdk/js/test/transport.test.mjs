// `answerTransport` with scripted routes. tests/frameworks/devices runs it with `useChat` and the
// routes of both packages.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { setImmediate as turn } from "node:timers/promises"
import { mergeQuestion } from "streamkeeper/answers"
import { fingerprint } from "../dist/answers/fingerprint.js"

const document = Object.assign(new EventTarget(), { defaultView: new EventTarget() })
globalThis.document = document
const { answerTransport, isIncomplete } = await import("streamkeeper/answers/transport")

const message = (role, id, text = id) => ({ id, role, parts: [{ type: "text", text }] })
const question = (id, text) => message("user", id, text)
const answer = (id, text) => message("assistant", id, text)
const idsOf = (messages) => messages.map(({ id }) => id)
const TURNS = [question("q1"), answer("a1"), question("q2"), answer("a2")]
const FINISH = { type: "finish" }

async function settled() {
  for (let count = 0; count < 20; count++) await turn()
}

function events(id, chunks, headers) {
  const body = chunks.map((chunk) => `data: ${JSON.stringify(chunk)}\n\n`).join("")
  const own = { "content-type": "text/event-stream", "streamkeeper-answer": `${id}:0:0` }
  return new Response(`${body}data: [DONE]\n\n`, { headers: { ...own, ...headers } })
}

/** Routes whose members a test changes. `refusals` has a response for each route that fails. */
class Routes {
  newest = "none ended"
  refusals = {}
  requests = []
  lastChunk = FINISH
  savesAnswers = true

  constructor(history) {
    this.history = history
  }

  count = (route) => this.requests.filter((request) => request.route === route).length
  get body() {
    return this.requests.findLast(({ route }) => route === "ask").body
  }

  fetch = async (url, { headers, body, credentials }) => {
    const isCheck = headers.get("streamkeeper-answer") === "which"
    const route = body ? "ask" : isCheck ? "check" : (/stream|stop/.exec(url)?.[0] ?? "load")
    this.requests.push({ route, url, headers, credentials, body: body && JSON.parse(body) })
    return (this.refusals[route] ?? this[route]).call(this)
  }

  check() {
    return new Response(null, { status: 204, headers: { "streamkeeper-answer": this.newest } })
  }

  load() {
    return Response.json(this.history)
  }

  stop() {
    return new Response(null, { status: 204 })
  }

  stream() {
    const [id] = this.newest.split(" ")
    return events(id, [{ type: "start", messageId: id }, this.lastChunk])
  }

  /** `unseen` are turns that the route puts before the question. */
  ask(unseen = []) {
    const id = `own${this.count("ask")}`
    const messages = mergeQuestion(this.history, this.body, { browserTools: ["locate"] })
    const asked = [...messages.slice(0, -1), ...unseen, messages.at(-1)]
    this.history = this.savesAnswers ? [...asked, answer(id)] : asked
    this.newest = `${id} ended`
    const chunks = [{ type: "start", messageId: id }, this.lastChunk]
    return events(id, chunks, { "streamkeeper-history": fingerprint(asked) })
  }
}

/** A page whose answers have their id as text. `prepare` changes the routes before it opens. */
async function open(context, { history = TURNS, prepare, ...options } = {}) {
  const routes = new Routes(history)
  prepare?.(routes)
  const transport = answerTransport("c/1", { fetch: routes.fetch, ...options })
  const page = { routes, transport, messages: [], clearError() {}, replays: 0 }
  async function read(stream) {
    for await (const { type, messageId } of await stream)
      if (type === "start") page.messages = [...page.messages, answer(messageId)]
  }
  page.resumeStream = () => (page.replays++, read(transport.reconnectToStream()))
  page.send = async (messages) => {
    page.messages = messages
    await read(transport.sendMessages({ messages })).catch(() => {})
    await settled()
  }
  page.ask = (id, text) => page.send([...page.messages, question(id, text)])
  page.fail = async (refusal, messages) => {
    routes.refusals.ask = refusal
    await page.send(messages)
    routes.refusals.ask = undefined
  }
  page.check = () => (document.dispatchEvent(new Event("visibilitychange")), settled())
  page.error = () => transport.getState().error?.message
  page.detach = transport.attach(page)
  context.after(page.detach)
  await settled()
  return page
}

const status = (status, text) => () => new Response(text, { status })
const offline = () => Promise.reject(new TypeError("Failed to fetch"))

test("the checksum of a history is that of the shared cases", () => {
  const cases = JSON.parse(readFileSync(new URL("../../cases/fingerprints.json", import.meta.url)))
  assert.ok(cases.length)
  for (const it of cases) assert.equal(fingerprint(it.messages), it.fingerprint, it.about)
})

test("opening loads the history once, and the page's own answers do not load it", async (context) => {
  const page = await open(context)
  assert.deepEqual([page.messages, page.transport.getState().isLoaded], [TURNS, true])
  await page.ask("q3")
  await page.ask("q4")
  await page.check()
  assert.deepEqual([page.messages, page.routes.count("load")], [page.routes.history, 1])
  assert.deepEqual(page.routes.body.removed, [])
})

for (const [cause, prepare] of Object.entries({
  "turns that the page lacked": (routes) =>
    (routes.refusals.ask = () => routes.ask([question("other"), answer("its")])),
  "a stop": (routes) => (routes.lastChunk = { type: "abort", reason: "stopped" }),
  "a failure": (routes) => (routes.lastChunk = { type: "error", errorText: "failed" }),
  "a response without the checksum": (routes) =>
    (routes.refusals.ask = () => {
      const response = routes.ask()
      response.headers.delete("streamkeeper-history")
      return response
    }),
})) {
  test(`the page's own answer loads the history after ${cause}`, async (context) => {
    const page = await open(context, { prepare })
    await page.ask("q3")
    assert.deepEqual([page.messages, page.routes.count("load")], [page.routes.history, 2])
    assert.equal(page.transport.getState().ending, cause === "a stop" ? "stopped" : undefined)
  })
}

test("a request names what the page has removed or edited, once", async (context) => {
  const page = await open(context)
  await page.send([question("q2", "without its file"), TURNS[3], question("q3")])
  const { seen, removed, key } = page.routes.body
  assert.deepEqual([seen, removed], [idsOf(TURNS), ["q1", "a1", "q2"]])
  // The page's own answer, changed in place.
  page.messages.at(-1).parts[0].text = "corrected"
  await page.ask("q4")
  assert.deepEqual(page.routes.body.removed, ["own1"])
  assert.notEqual(page.routes.body.key, key)
})

test("an approval or a tool's result is no edit", async (context) => {
  const call = (state) => ({ ...answer("a1"), parts: [{ toolCallId: "1", state }] })
  const page = await open(context, { history: [TURNS[0], call("approval-requested")] })
  await page.send([TURNS[0], call("approval-responded")])
  assert.deepEqual(page.routes.body.removed, [])
})

test("another chat on the same transport has removed nothing", async (context) => {
  const page = await open(context)
  page.routes.refusals.load = offline
  const other = { messages: [], clearError() {} }
  assert.throws(() => page.transport.attach(other), { code: "invalid_option" })
  page.detach()
  context.after(page.transport.attach(other))
  await page.send([question("q3")])
  assert.deepEqual(page.routes.body.removed, [])
})

test("a refused question remains with its error, also beside another device's turn", async (context) => {
  const page = await open(context)
  page.routes.refusals.ask = status(429, "Try again.")
  await page.ask("q3")
  assert.equal(page.transport.getState().error.statusCode, 429)
  page.routes.history = [...TURNS, question("other"), answer("its")]
  page.routes.newest = "its ended"
  await page.check()
  assert.deepEqual(idsOf(page.messages).slice(4), ["other", "its", "q3"])
  assert.equal(page.error(), "Try again.")
  page.routes.refusals = {}
  await page.send(page.messages)
  assert.deepEqual([page.error(), page.routes.body.removed], [undefined, []])
})

test("a failed edit remains, until another device changes the chat", async (context) => {
  const page = await open(context)
  page.routes.refusals.ask = offline
  const edited = [question("q1", "Rome")]
  await page.send(edited)
  await page.send(page.messages)
  assert.deepEqual([page.messages, page.routes.body.removed], [edited, idsOf(TURNS)])
  page.routes.history = [...TURNS, question("other"), answer("its")]
  page.routes.newest = "its ended"
  await page.check()
  await page.ask("q3")
  assert.deepEqual(
    [page.messages.slice(0, -1), page.routes.body.removed],
    [page.routes.history, []],
  )
})

test("a question whose response was lost is answered without an error", async (context) => {
  const page = await open(context)
  page.routes.refusals.ask = () => {
    Object.assign(page.routes, { history: [...TURNS, question("q3")], newest: "a3 running" })
    return offline()
  }
  await page.ask("q3")
  assert.deepEqual([idsOf(page.messages).slice(4), page.error()], [["q3", "a3"], undefined])
})

test("after a refusal by the provider, the error remains, and no earlier answer is replayed", async (context) => {
  const page = await open(context, { prepare: (routes) => (routes.newest = "a2 ended") })
  const history = [...TURNS, question("q3")]
  page.routes.refusals.ask = () => ((page.routes.history = history), status(429, "Busy.")())
  await page.ask("q3")
  assert.deepEqual([page.messages, page.error(), page.replays], [history, "Busy.", 0])
  const reloaded = await open(context, { history, prepare: (it) => (it.newest = "a2 ended") })
  assert.deepEqual([reloaded.messages, reloaded.replays], [history, 0])
})

test("a continuation in another tab shows as running, and can be stopped", async (context) => {
  const page = await open(context, { prepare: (routes) => (routes.newest = "more running") })
  assert.deepEqual([page.transport.getState().isRunning, page.replays], [true, 0])
  page.routes.refusals.stop = offline
  assert.equal(await page.transport.stop(), false)
  assert.match(page.error(), /could not be stopped/)
  page.routes.refusals = {}
  page.routes.newest = "more ended"
  assert.equal(await page.transport.stop(), true)
  await settled()
  const { url } = page.routes.requests.find(({ route }) => route === "stop")
  assert.equal(url, "/api/chat/c%2F1/stop?answer=more")
  assert.deepEqual([page.transport.getState().isRunning, page.error()], [false, undefined])
})

test("every request has a fresh login", async (context) => {
  let token = 0
  const page = await open(context, {
    api: "/chats/?team=7",
    headers: async () => ({ authorization: String(token++) }),
    credentials: "include",
    body: () => ({ model: "small" }),
    history: [question("q1")],
    prepare: (routes) => (routes.newest = "a1 running"),
  })
  await page.ask("q2")
  await page.transport.stop()
  const { requests, body } = page.routes
  const logins = requests.map((it) => `${it.headers.get("authorization")} ${it.credentials}`)
  const expected = requests.map((_, index) => `${index} include`)
  assert.deepEqual([logins, body.model], [expected, "small"])
  assert.deepEqual(Object.fromEntries(requests.map(({ route, url }) => [route, url])), {
    check: "/chats/c%2F1/stream?team=7",
    load: "/chats/c%2F1?team=7",
    stream: "/chats/c%2F1/stream?team=7",
    ask: "/chats/?team=7",
    stop: "/chats/c%2F1/stop?team=7&answer=own1",
  })
})

for (const [cause, refusal, expected] of [
  ["a refusal", status(401, "Log in."), /^Log in\.$/],
  ["no network", offline, /Failed to fetch/],
  ["a page of HTML", status(200, "<html>"), /must return a JSON array/],
  ["a message without an id", status(200, '[{"id":"q1"},{"role":"user"}]'), /array of messages/],
]) {
  test(`a first load that meets ${cause} is an error, until a load works`, async (context) => {
    const page = await open(context, { prepare: (routes) => (routes.refusals.load = refusal) })
    assert.match(page.error(), expected)
    assert.equal(page.transport.getState().isLoaded, false)
    page.routes.refusals = {}
    await page.check()
    assert.deepEqual([page.error(), page.messages], [undefined, TURNS])
  })
}

test("a refused check is an error, a temporary failure is none, and neither hides the history", async (context) => {
  const page = await open(context, { prepare: (routes) => (routes.refusals.check = status(401)) })
  assert.deepEqual(page.messages, TURNS)
  assert.match(page.error(), /status 401/)
  for (const check of [status(503), offline, undefined]) {
    page.routes.refusals = { check }
    await page.check()
    assert.equal(page.error(), undefined)
  }
})

test("an answer that could not be resumed is tried again", async (context) => {
  function prepare(routes) {
    Object.assign(routes, { newest: "a1 ended", refusals: { stream: status(503) } })
  }
  const page = await open(context, { history: [TURNS[0]], prepare })
  assert.equal(page.routes.count("stream"), 1)
  page.routes.refusals = {}
  await page.check()
  assert.deepEqual(idsOf(page.messages), ["q1", "a1"])
})

test("wrong arguments are refused", () => {
  const options = [{ retryTimeout: 0 }, { checkInterval: 0 }, { onlyChanges: "no" }]
  assert.throws(() => answerTransport("c").attach({}), { code: "invalid_option" })
  for (const given of [[], [""], [".."], [7], ...options.map((it) => ["c", it])])
    assert.throws(() => answerTransport(...given), { code: "invalid_option" })
})

test("an unknown option is refused by its name", () => {
  for (const name of ["header", "prepareSendMessagesRequest"]) {
    const error = { code: "invalid_option", message: new RegExp(`no option \`${name}\``) }
    assert.throws(() => answerTransport("c", { [name]: {} }), error)
  }
  const known = { api: "/a", headers: {}, credentials: "include", body: {}, fetch }
  answerTransport("c", { ...known, silenceTimeout: 1, retryTimeout: 1 })
})

test("the route's mark decides whether an answer is incomplete", () => {
  const parts = [{ state: "streaming" }]
  const answers = [{ metadata: { isPartial: true } }, { parts }, { metadata: null }]
  answers.push({ parts, metadata: { isPartial: false } })
  assert.deepEqual(answers.map(isIncomplete), [true, true, false, false])
})

/** Checks that the page equals the history, and returns the texts of their questions. */
function questionsOf({ messages, routes }) {
  assert.deepEqual(messages, routes.history)
  return messages.filter(({ role }) => role === "user").map(({ parts }) => parts[0].text)
}

for (const onlyChanges of [false, true]) {
  const check = (name, run) =>
    test(`${name} (onlyChanges: ${onlyChanges})`, async (context) =>
      run(await open(context, { onlyChanges })))

  for (const code of [400, 413, 415, 422]) {
    check(`after ${code}, only a retry sends the question again`, async (page) => {
      await page.fail(status(code), [...TURNS, question("card")])
      await page.fail(status(429), page.messages)
      assert.equal(page.routes.body.messages.at(-1).id, "card")
      await page.ask("q3")
      assert.deepEqual(questionsOf(page), ["q1", "q2", "q3"])
    })
  }

  check("after other failures, the questions are sent with the next one", async (page) => {
    for (const [at, failure] of [status(429), status(503), offline].entries())
      await page.fail(failure, [...page.messages, question(`f${at}`)])
    await page.ask("q3")
    assert.deepEqual(questionsOf(page), ["q1", "q2", "f0", "f1", "f2", "q3"])
  })

  check("a refused question remains once a retry is accepted", async (page) => {
    await page.fail(status(400), [...TURNS, question("q3")])
    await page.send(page.messages)
    await page.ask("q4")
    assert.deepEqual(questionsOf(page), ["q1", "q2", "q3", "q4"])
  })

  check("a refusal takes the failed question that was sent with it", async (page) => {
    await page.fail(offline, [...TURNS, question("photo")])
    await page.fail(status(413), [...page.messages, question("again")])
    await page.ask("q3")
    assert.deepEqual(questionsOf(page), ["q1", "q2", "q3"])
  })

  check("a refusal removes no question that an earlier request has stored", async (page) => {
    await page.fail(offline, [...TURNS, question("q3")])
    await page.fail(status(400), [...page.messages, question("card")])
    page.routes.history = [...TURNS, question("q3")]
    await page.ask("q4")
    assert.deepEqual(questionsOf(page), ["q1", "q2", "q3", "q4"])
  })

  check("a question that the route has stored and then refused is removed", async (page) => {
    page.routes.history = [...TURNS, question("card")]
    await page.fail(status(400), page.routes.history)
    await page.ask("q3")
    assert.deepEqual(questionsOf(page), ["q1", "q2", "q3"])
  })

  for (const [what, refused, expected] of [
    ["a regeneration", TURNS.slice(0, 3), ["q1", "q2", "q3"]],
    ["an edit", [...TURNS.slice(0, 2), question("q2", "card")], ["q1", "q2", "q3"]],
    ["an edit of the first question", [question("q1", "card")], ["q1", "q2", "q3"]],
    [
      "a change of an earlier turn",
      [question("q1", "card"), ...TURNS.slice(1), question("x")],
      ["q1", "q2", "q3"],
    ],
    ["a request with a removal", [...TURNS.slice(2), question("card")], ["q2", "q3"]],
  ]) {
    check(`after the refusal of ${what}, only its new text is withdrawn`, async (page) => {
      await page.fail(status(400), refused)
      await page.ask("q3")
      assert.deepEqual(questionsOf(page), expected)
    })
  }
}

const PHOTO = "x".repeat(100_000)

test("with `onlyChanges`, the requests of a long chat equal those of a short one", async (context) => {
  async function bodiesAfter(length) {
    const turns = Array.from({ length }, (_, at) => [question(`x${at}`), answer(`y${at}`)])
    const page = await open(context, { history: [...turns.flat(), ...TURNS], onlyChanges: true })
    await page.ask("q3")
    await page.ask("q4")
    await page.send([...page.messages.slice(0, -4), question("q3", "edited")])
    assert.deepEqual(questionsOf(page).slice(length), ["q1", "q2", "edited"])
    assert.equal(page.routes.count("load"), 1)
    return page.routes.requests.flatMap(({ body }) => (body ? [{ ...body, key: "" }] : []))
  }
  assert.deepEqual(await bodiesAfter(500), await bodiesAfter(0))
})

test("with `onlyChanges`, a photo is sent once, even if no load has confirmed its answer", async (context) => {
  const page = await open(context, { onlyChanges: true })
  for (const [id, load] of [["one"], ["two", offline], ["three"]]) {
    page.routes.refusals = { load }
    await page.ask(id, PHOTO)
    assert.deepEqual(idsOf(page.routes.body.messages), [id])
  }
})

test("with `onlyChanges`, the next question saves an answer whose save has failed", async (context) => {
  for (const text of ["short", PHOTO]) {
    const page = await open(context, { onlyChanges: true })
    page.routes.savesAnswers = false
    await page.ask("q3", text)
    await page.ask("q4")
    assert.deepEqual(idsOf(page.routes.history).slice(4), ["q3", "own1", "q4"])
  }
})

test("with `onlyChanges`, a question carries an unsent tool result", async (context) => {
  const part = { type: "tool-locate", toolCallId: "1" }
  const call = (state, result) => ({ ...answer("a1"), parts: [{ ...part, state, ...result }] })
  const history = [TURNS[0], call("input-available")]
  const page = await open(context, { history, onlyChanges: true })
  const answered = call("output-available", { output: "here" })
  await page.send([TURNS[0], answered, TURNS[2]])
  assert.deepEqual(idsOf(page.routes.body.messages), ["a1", "q2"])
  assert.deepEqual(page.routes.history[1], answered)
})

test("`checkInterval` sets the time between checks, also after an error", async (context) => {
  context.mock.timers.enable({ apis: ["setTimeout", "Date"] })
  const { routes } = await open(context, { checkInterval: 300 })
  const counts = []
  for (const check of [undefined, offline, undefined]) {
    routes.refusals = { check }
    for (const ms of [299_000, 1000]) {
      context.mock.timers.tick(ms)
      await settled()
      counts.push(routes.count("check"))
    }
  }
  assert.deepEqual([counts, routes.count("load")], [[1, 2, 2, 3, 3, 4], 1])
})
