// Clients that reconnect at a worker of the other package, also when they are ahead of the store.

import assert from "node:assert/strict"
import { after, before, describe, test } from "node:test"
import { resumableFetch } from "streamkeeper/answers/client"
import {
  IS_LONG,
  Program,
  SEED,
  patiently,
  randomOf,
  startTlsProxy,
} from "../../js/test/kit/index.mjs"
import { Chat, assertBeginning } from "../kit/client.js"
import { breaking, cutAtEachEvent } from "../kit/cuts.js"
import { Model } from "../kit/provider.js"
import { startServer } from "../kit/servers.js"
import { LANGUAGES, startWorker } from "../setups/index.js"
import { JAVASCRIPT } from "../setups/javascript.js"

const EVENTS = "text/event-stream"
const TYPES = [EVENTS, "application/x-ndjson", "text/plain"]

after(Program.endAll)

describe(`connections that break, seed ${SEED}`, { concurrency: true }, () => {
  describe("events with ids", { concurrency: false }, () => defineTests(false))
  describe("exact answers", { concurrency: false }, () => defineTests(true))
})

/** @param {boolean} exact */
function defineTests(exact) {
  const random = randomOf(`cuts ${exact}`)
  const types = exact ? TYPES : [EVENTS]
  /** @type {Program[]} */
  let workers
  /** @type {Program} */
  let server
  /** While it is true, the server stores no tokens. All other requests pass. */
  let isFailing = false

  before(async () => {
    server = await startServer()
    const proxy = await startTlsProxy(server.url, (body) =>
      isFailing && body.includes("question") && !body.includes('"messages"')
        ? ({ response }) => response.writeHead(503).end()
        : undefined,
    )
    const options = { runAhead: true, exact, keepAlive: true, heartbeat: 0.3, deadAfter: 600 }
    const start = (/** @type {string} */ setup) => startWorker(setup, proxy, options, proxy.env)
    workers = await Promise.all(LANGUAGES.map(start))
  })

  /**
   * Runs a check for each type and each worker, with the next worker for the continuations.
   * @param {(chat: Chat, type: string, writer: Program, reader: Program) => Promise<void>} check
   */
  async function forEachPair(check) {
    const checks = workers.flatMap((writer, at) =>
      types.map((type) => check(new Chat(), type, writer, workers[(at + 1) % workers.length])),
    )
    await Promise.all(checks).finally(() => (isFailing = false))
  }

  /**
   * Asks with the browser function. Its first connection breaks at the third token.
   * @param {Chat} chat
   * @param {string} type
   * @param {Program} writer
   * @param {Program} reader
   * @param {Promise<unknown>} isOnline resolves when the browser may reconnect
   */
  function askAndBreak(chat, type, writer, reader, isOnline) {
    const model = new Model()
    const cut = breaking((bytes, connection) =>
      !connection && /"n":2[^]*\n\n/.test(String(bytes)) ? bytes.length : undefined,
    )
    const send = resumableFetch(chat.url(reader), {
      fetch: async (url, init) => (init?.body || (await isOnline), cut(url, init)),
    })
    return { model, tab: chat.ask(writer, model, { type, send }) }
  }

  /** Waits until each of the checks of `forEachPair` has called the returned function. */
  function meeting() {
    let arrived = 0
    return async () => {
      arrived++
      await patiently("the other checks", () => arrived === workers.length * types.length)
    }
  }

  /** A promise, and the function that resolves it. */
  function gate() {
    let open = () => {}
    const opened = new Promise((resolve) => (open = () => resolve(undefined)))
    return { open, opened }
  }

  test("a client that is cut at each event sees each one once, and then the ending", async () => {
    for (const ending of ["done", "stopped"]) {
      await forEachPair(async (chat, type, writer) => {
        const model = new Model()
        const send = cutAtEachEvent(() => chat.url(random.pick(workers)), random)
        const tab = chat.ask(writer, model, { type, send })
        await model.say(6, { pauseMs: 20 })
        await chat.resume(writer).has(6)
        if (ending === "done") model.finish()
        else await chat.stop(writer)
        await tab.ended()
        assert.deepEqual(tab.tokens, model.tokens)
        // An exact last event has no comment with its code.
        assert.match(tab.ending, RegExp(ending))
        assert.equal(model.calls, 1)
      })
    }
  })

  test("a response continues from each byte", () =>
    forEachPair(async (chat, type, writer, reader) => {
      const model = new Model()
      const own = chat.ask(writer, model, { type })
      await model.say(2)
      model.finish()
      await own.ended()
      const step = IS_LONG ? 1 : 41
      for (let cut = random(step); cut < 300; cut += step) {
        const send = breaking((bytes, connection) =>
          connection || bytes.length < cut ? undefined : cut,
        )
        await chat
          .resume(writer, "", resumableFetch(chat.url(reader), { fetch: send }))
          .shows(model, "done")
      }
    }))

  test("a client never continues with the next answer of its chat", () =>
    forEachPair(async (chat, type, writer, reader) => {
      const online = gate()
      const { model, tab } = askAndBreak(chat, type, writer, reader, online.opened)
      await Promise.all([model.say(3), tab.has(3)])
      const next = new Model()
      const newer = chat.ask(writer, next, { type })
      await Promise.all([next.say(5), newer.has(5)])
      next.finish()
      online.open()
      await tab.shows(model, "replaced", 3)
    }))

  for (const isContinued of [false, true]) {
    const place = isContinued ? "a continuation" : "the first response"
    test(`an error event that is not stored arrives once if ${place} breaks after it`, async () => {
      for (const [at, writer] of workers.entries()) {
        // These applications do not pass the request to `keep`. sdk/js tests one that does.
        if (exact && !isContinued && LANGUAGES[at] in JAVASCRIPT) continue
        const chat = new Chat()
        const model = new Model()
        const cut = breaking((bytes, connection) => {
          const isCutEarly = isContinued && !connection && /"n":1[^]*\n\n/.test(String(bytes))
          const hasError = connection < 3 && /event: error[^]*\n\n/.test(String(bytes))
          return isCutEarly || hasError ? bytes.length : undefined
        })
        const send = resumableFetch(chat.url(writer), { fetch: cut })
        const tab = chat.ask(writer, model, { send })
        await Promise.all([model.say(1), tab.has(1)])
        await chat.resume(writer).has(1)
        isFailing = true
        await Promise.all([model.say(1), tab.has(2)])
        // A plain close stores no last event.
        const stream = `${server.url}/v1/stream/users/ann/${chat.id}`
        await fetch(stream, { method: "POST", headers: { "Stream-Closed": "true" } })
        isFailing = false
        await tab.ended()
        assert.deepEqual(tab.tokens, model.tokens)
        // With `exact`, the ending is the event's data, because the page receives no comment.
        assert.match(tab.ending, exact ? /The answer failed/ : /^failed$/)
      }
    })
  }

  for (const isStored of [true, false]) {
    const outcome = isStored
      ? "misses and repeats nothing"
      : "receives an error if its text is lost"
    test(`a client that is ahead and reconnects ${outcome}`, async () => {
      const [stored, ahead] = [meeting(), meeting()]
      await forEachPair(async (chat, type, writer, reader) => {
        const online = gate()
        const { model, tab } = askAndBreak(chat, type, writer, reader, online.opened)
        await Promise.all([model.say(1), tab.has(1)])
        await chat.resume(reader).has(1)
        await stored()
        isFailing = true
        // With two tokens, the stored last event has the number of one that the client has seen.
        await Promise.all([model.say(2), tab.has(3)])
        const { lastId } = tab
        const source = lastId ? chat.resume(reader, lastId) : undefined
        await patiently("the response", () => !source || source.status)
        if (!isStored) await chat.stop(reader)
        online.open()
        await ahead()
        isFailing = false
        if (isStored) await model.say(2)
        model.finish()

        await Promise.all([tab.ended(), source?.ended()])
        assertBeginning(tab.tokens, model)
        assert.equal(tab.tokens.length, isStored ? 5 : 3)
        assert.match(tab.ending, isStored ? /done/ : type === EVENTS ? /failed/ : /stopped/)
        if (!source) return
        assert.deepEqual([source.tokens, source.ending], [tab.tokens.slice(3), tab.ending])
        assert.equal((await chat.resume(writer, source.lastId).ended()).status, 204)
      })
    })
  }
}
