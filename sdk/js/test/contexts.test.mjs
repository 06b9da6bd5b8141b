// The package leaves its host alone. Many users share requests, and end each other's work. Each
// function of a user must still run in that user's `AsyncLocalStorage` context.

import assert from "node:assert/strict"
import { AsyncLocalStorage } from "node:async_hooks"
import { randomUUID } from "node:crypto"
import { after, test } from "node:test"
import { setImmediate as turn } from "node:timers/promises"
import { createAnswers, shutdown } from "streamkeeper/answers"
import { createChats, plainText } from "streamkeeper/chats"
import { follow, followMany, openWriter, work } from "streamkeeper/streams"
import { typed } from "./answers-kit.mjs"
import { IS_LONG, Program, eventually, proxy, randomOf } from "./kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())

const USERS_OF_EACH_ROLE = IS_LONG ? 40 : 4

const session = new AsyncLocalStorage()
const asStranger = (run) => session.run("a stranger", run)

class User {
  id = randomUUID()
  /** The names of the functions that have run, and of those that had another context. */
  called = new Set()
  misplaced = new Set()

  constructor(base, random) {
    this.base = base
    this.url = `${base}/${this.id}`
    this.random = random
  }

  note(name) {
    this.called.add(name)
    if (session.getStore() !== this.id) this.misplaced.add(name)
  }

  /** A function that notes its calls. */
  own(name, run = () => {}) {
    return (...given) => (this.note(name), run(...given))
  }

  listenTo(signal, name = "listener") {
    signal.addEventListener("abort", this.own(name))
  }

  /** Makes a call in this user's context, or in that of a stranger. */
  async call(run) {
    for (let turns = this.random(3); turns > 0; turns--) await turn()
    const result = await (this.random(2) ? asStranger(run) : run())
    this.note("after a call")
    return result
  }

  /** Without a `fetch` of their own, all users share requests. */
  options(hasFetch) {
    const send = (url, init) => (this.listenTo(init.signal, "fetch's listener"), fetch(url, init))
    return {
      headers: this.own("headers", () => ({ "x-key": "shared" })),
      onStatus: this.own("onStatus"),
      fetch: hasFetch ? this.own("fetch", send) : undefined,
    }
  }

  /** The pieces of a model that goes on until its abort. */
  async *model(signal, piece) {
    this.listenTo(signal)
    for (; !signal.aborted; await new Promise((resolve) => setTimeout(resolve, 20))) {
      this.note("model")
      yield piece
    }
  }

  until(name) {
    return eventually(name, () => this.called.has(name))
  }
}

/** What the `n`th user of each role does. A stranger shuts the process down when all wait for it. */
const ROLES = {
  async writer(user, n) {
    const url = user.own("url", () => user.url)
    const options = user.options(n % 4 === 0)
    const writers = [await openWriter(url, options), await openWriter(url, options)]
    for (let round = 0; round < 5; round++) {
      await user.call(() => Promise.all(writers.map((writer) => writer.append(round))))
      await user.call(() => writers[round % 2].flush())
    }
    for (const writer of writers) await user.call(() => writer.detach())
  },

  async reader(user, n) {
    const writer = await openWriter(user.url, { onStatus() {} })
    const options = user.options(true)
    const batches =
      n % 2 ? follow(user.url, options) : followMany(user.base, { ...options, streams: [user.id] })
    for (let round = 0; round < 3; round++) {
      await writer.append(round)
      await asStranger(() => batches.next())
    }
    await user.call(() => batches.return())
    await writer.detach()
  },

  async worker(user, n) {
    const inbox = await openWriter(user.url, { onStatus() {} })
    for (const message of ["fail", "wait"]) await inbox.append(message)
    await inbox.detach()
    async function handle(stream, { messages, attempt }, { signal, openWriter }) {
      // This must reach neither the next handler, nor the worker's other functions.
      session.enterWith("a handler")
      const output = await openWriter(`${user.url}-output`, { replay: true })
      await output.append(1)
      if (messages[0] === "fail" && attempt === 1) throw new Error("a failure")
      if (messages[0] === "fail") return
      user.listenTo(signal)
      const aborted = new Promise((resolve) => signal.addEventListener("abort", resolve))
      asStranger(() => stop.abort())
      await aborted
    }
    const stop = new AbortController()
    await work(`${user.base}/__ds/subscriptions/${user.id}`, user.own("handler", handle), {
      ...user.options(n % 2),
      create: { streams: [user.id], from: "-1" },
      single: true,
      retryPause: 1,
      signal: stop.signal,
      onEvent: user.own("onEvent"),
    })
    await user.until("listener")
  },

  async answer(user, n, untilShutdown) {
    const options = { url: user.base, runAhead: n % 2 === 1 }
    const hooks = (it) => ({ lastEvent: it.own("lastEvent"), onError: it.own("onError") })
    const answers = createAnswers({ ...options, ...hooks(user), onEnd: user.own("onEnd") })
    const route = ({ signal }) =>
      typed(ReadableStream.from(user.model(signal, Buffer.from("data: a\n\n"))))
    const asked = await answers.keep(user.id, user.own("answer", route))
    // This reader receives the events from the writer in this process.
    const guest = new User(user.base, user.random)
    const resume = () => createAnswers({ ...options, ...hooks(guest) }).resume(user.id)
    const texts = [asked, await session.run(guest.id, resume)].map((it) => it.text())
    const stranger = createAnswers(options)
    const endings = [
      () => stranger.stop(user.id),
      () => stranger.keep(user.id, typed("data: b\n\n")).then((response) => response.text()),
      untilShutdown,
      untilShutdown,
    ]
    await asStranger(endings[n % 4])
    await Promise.all([...texts, user.until("onEnd"), user.until("listener")])
    for (const name of guest.misplaced) user.misplaced.add(`a guest's ${name}`)
  },

  async chat(user, n, untilShutdown) {
    const options = { url: user.base, format: plainText, onError: user.own("onError") }
    const chats = createChats({ ...options, onEnd: user.own("onEnd") })
    const message = { id: "1", role: "user", content: "Hello" }
    const body = JSON.stringify({ kind: "ask", id: "a", tab: "a", message, seen: null })
    const headers = { "content-type": "application/json" }
    const request = new Request(user.url, { method: "POST", headers, body })
    const response = await chats.handle([user.id, "chat"], request, {
      admit: user.own("admit"),
      answer: user.own("answer", ({ signal }) => user.model(signal, "a")),
    })
    assert.equal(response.status, 202, await response.text())
    await user.until("model")
    const stop = () => createChats({ url: user.base, format: plainText }).stop([user.id, "chat"])
    await asStranger(n % 2 ? stop : untilShutdown)
    await user.until("listener")
  },
}

test("each function runs in the context of its user, and `Math.random` is left alone", async (context) => {
  const draws = context.mock.method(Math, "random")
  const faults = randomOf("faults")
  const front = await proxy(
    context,
    server,
    ({ isBatch }, response) => isBatch && !faults(8) && response.writeHead(502).end(),
  )
  const down = Promise.withResolvers()
  const users = []
  const runs = []
  const readiness = []
  for (const [role, run] of Object.entries(ROLES)) {
    for (let n = 0; n < USERS_OF_EACH_ROLE; n++) {
      const user = new User(`${front.url}/v1/stream`, randomOf(`${role} ${n}`))
      const waiting = Promise.withResolvers()
      const untilShutdown = () => (waiting.resolve(), down.promise)
      const running = session.run(user.id, () => run(user, n, untilShutdown))
      users.push({ role, user })
      runs.push(running)
      readiness.push(Promise.race([running, waiting.promise]))
    }
  }
  await Promise.all(readiness)
  down.resolve(await asStranger(() => shutdown({ timeout: 0 })))
  await Promise.all(runs)

  const misplaced = users.flatMap(({ role, user }) =>
    [...user.misplaced].map((it) => `${role}: ${it}`),
  )
  assert.deepEqual([...new Set(misplaced)], [])
  assert.ok(front.requests.some(({ isBatch }) => isBatch))
  assert.equal(draws.mock.callCount(), 0)
})
