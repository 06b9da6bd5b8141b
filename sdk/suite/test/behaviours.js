// The required behaviours of a kept answer, as a client sees them.

import assert from "node:assert/strict"
import { setTimeout as sleep } from "node:timers/promises"
import { IS_LONG, patiently } from "../../js/test/kit/index.mjs"
import { Chat, assertBeginning } from "../kit/client.js"
import { Model } from "../kit/provider.js"
import { PROXIES, startProxy } from "../kit/proxies.js"
import { newKey } from "./site.js"

/**
 * @typedef {Record<string, (site: import("./site.js").Site, t: import("node:test").TestContext) =>
 *   Promise<void>>} Behaviours
 */

/** Longer than `deadAfter`. */
const SILENCE_MS = IS_LONG ? 28_000 : 10_000

/**
 * Behaviours that can run side by side.
 * @type {Behaviours}
 */
export const CONCURRENT = {
  async "a reload shows the whole answer once"({ begin, first }) {
    const { chat, model, own } = await begin()
    own.leave()
    await model.say(2)
    const reloaded = await chat.resume(first).has(5)
    const continued = await chat.resume(first, own.lastId).has(2)
    await model.say(1, { padding: 1_500_000 })
    await model.say(200)
    model.finish()
    await reloaded.shows(model, "done")
    own.tokens.push(...(await continued.ended()).tokens)
    await own.shows(model, "broken")
    assert.equal((await chat.resume(first, continued.lastId).ended()).status, 204)
  },

  async "a second tab at another worker is live"({ begin, second }) {
    const { chat, model, other, allShow } = await begin({ saveEnd: true })
    for (const count of [4, 5, 6]) await model.say(1).then(() => other.has(count))
    model.finish()
    await other.closed
    assert.deepEqual(await chat.history(second), [model.question, "done"])
    await allShow("done")
  },

  async "a stop at any worker aborts a silent model"({ begin, first, second, aborts }, t) {
    const times = []
    for (const worker of [first, second]) {
      for (const saveEnd of [false, true]) {
        const { chat, model, allShow } = await begin({ saveEnd })
        const start = performance.now()
        assert.equal(await chat.stop(worker), 204)
        await aborts(model)
        times.push(Math.round(performance.now() - start))
        await allShow("stopped", 3)
        if (saveEnd) assert.deepEqual(await chat.history(second), [model.question, "stopped"])
      }
    }
    t.diagnostic(`aborted after ${times.join(", ")} ms`)
  },

  async "a stop aborts a model that writes"({ begin, first, second, aborts }) {
    const { chat, model, own, other } = await begin()
    const talking = model.say(2000, { pauseMs: 50 })
    await other.has(6)
    assert.equal(await chat.stop(second), 204)
    await Promise.all([aborts(model), talking, own.ended()])
    for (const tab of [own, other, chat.resume(first)])
      await tab.shows(model, "stopped", own.tokens.length)
  },

  async "a silent model is not taken for a dead one"({ begin }) {
    const { model, allShow } = await begin()
    await model.say(1, { pauseMs: SILENCE_MS })
    model.finish()
    await allShow("done")
  },

  async "a second question and a regeneration replace the running answer"({
    begin,
    first,
    second,
    aborts,
  }) {
    let old = await begin({ saveEnd: true })
    const { chat } = old
    const replacedId = old.own.lastId
    const earlier = [old.model.question]
    for (const at of [second, second, first]) {
      const next = await begin({ at, chat, earlier })
      await aborts(old.model)
      for (const tab of [old.own, old.other]) await tab.shows(old.model, "replaced", 3)
      assert.deepEqual(await chat.history(first), [...earlier, next.model.question])
      old = next
    }
    old.model.finish()
    await old.allShow("done")
    await chat.resume(first, replacedId).shows(old.model, "done")
  },

  async "a model that throws leaves its text and an error"({ begin, second }) {
    const { chat, model, allShow } = await begin({ saveEnd: true })
    model.fail()
    await allShow("failed")
    assert.deepEqual(await chat.history(second), [model.question, "failed"])
  },

  async "plain text is kept, and a cut one does not look complete"({ begin, second }) {
    const whole = await begin({ type: "text/plain" })
    const cut = await begin({ type: "text/plain" })
    whole.model.finish()
    await whole.allShow("done")
    for (const { lastId, rest, response } of [whole.own, whole.other]) {
      assert.deepEqual(
        [lastId, rest, response?.headers["content-type"]?.split(";")[0]],
        ["", "", "text/plain"],
      )
    }
    await cut.chat.stop(second)
    cut.model.fail()
    await cut.allShow("broken")
  },

  async "an answer continues when all clients have left"({ begin, second }) {
    const { chat, model, own, other } = await begin()
    for (const tab of [own, other]) tab.leave()
    // Daphne cancels a request 10 s after its client has left.
    await model.say(IS_LONG ? 40 : 12, { pauseMs: 1000 })
    model.finish()
    await chat.resume(second).shows(model, "done")
  },

  async "another user can neither read nor stop an answer"({ begin, first }) {
    const { chat, model, allShow } = await begin()
    for (const id of [chat.id, `..%2Fann%2F${chat.id}`]) {
      const foreign = new Chat("bob", id)
      const tab = await foreign.resume(first).ended()
      assert.ok([204, 400, 404].includes(tab.status), `${tab}`)
      await foreign.stop(first)
    }
    assert.deepEqual(await new Chat("bob", chat.id).history(first), [])
    await model.say(1)
    model.finish()
    await allShow("done")
  },

  async "an answer expires"({ begin, addWorker, server, key, second }) {
    const head = (/** @type {Chat} */ { id }) =>
      fetch(`${server.url}/v1/stream/users/ann/${id}`, {
        method: "HEAD",
        headers: { Authorization: `Bearer ${key.secret}` },
      })
    const usual = await begin()
    const brief = await begin({ at: await addWorker({ ttl: 8, heartbeat: 1 }) })
    for (const { model } of [usual, brief]) model.finish()
    await brief.allShow("done")
    assert.equal((await head(usual.chat)).headers.get("Stream-TTL"), "86400")
    await patiently(
      "the stream expires",
      async () => (await sleep(500, brief.chat).then(head)).status === 404,
    )
    assert.equal((await brief.chat.resume(second).ended()).status, 204)
  },

  async "a missing or wrong key is named"({ addWorker }) {
    for (const key of [newKey().secret, undefined]) {
      const worker = await addWorker({}, { STREAM_AUTH: key })
      await assertRefused(worker, "unauthorized")
      await worker.kill()
    }
  },

  async "a killed application leaves its text and an error"({ begin, addWorker, second }, t) {
    const worker = await addWorker()
    const { chat, model, own, other } = await begin({ at: worker, saveEnd: true })
    await worker.kill()
    const start = performance.now()
    await own.shows(model, "broken")
    await other.shows(model, "interrupted")
    t.diagnostic(`interrupted after ${Math.round(performance.now() - start)} ms`)
    await chat.resume(second).shows(model, "interrupted")
  },

  async "a deploy waits for answers, and interrupts the rest at its deadline"({
    begin,
    addWorker,
    second,
    limits,
  }) {
    const worker = await addWorker()
    const start = () => begin({ at: worker, saveEnd: true })
    const [read, unread, endless] = await Promise.all([start(), start(), start()])
    unread.own.leave()
    worker.kill("SIGTERM")
    for (const { model, other } of [read, unread]) {
      await model.say(4, { pauseMs: 500 })
      model.finish()
      await other.shows(model, "done")
    }
    await read.own.shows(read.model, "done")
    if (limits.hasNoDeadline) await worker.kill()
    await endless.other.shows(endless.model, "interrupted")
    await patiently("the worker exits", () => !worker.isRunning)
    // Readers would also end this answer, but only its worker runs the hook.
    if (!limits.hasNoDeadline)
      assert.deepEqual(await endless.chat.history(second), [endless.model.question, "interrupted"])
  },

  async "a deploy waits although no client is connected"({ begin, addWorker, limits }) {
    const worker = await addWorker()
    const { model, own, other } = await begin({ at: worker })
    own.leave()
    await model.say(1, { pauseMs: 500 })
    await other.has(4)
    worker.kill("SIGTERM")
    if (limits.exitsWithLastClient) return other.shows(model, "interrupted")
    await model.say(4, { pauseMs: 1000 })
    model.finish()
    await other.shows(model, "done")
    await patiently("the worker exits", () => !worker.isRunning)
  },
}

/**
 * Behaviours that need the site for themselves.
 * @type {Behaviours}
 */
export const EXCLUSIVE = {
  async "all tabs continue after a kill of the server, whose absence is named"({
    begin,
    server,
    first,
  }) {
    const { model, allShow } = await begin()
    const silent = await begin()
    const talking = model.say(50, { pauseMs: 10 })
    await sleep(100)
    await server.kill()
    await Promise.all([talking, assertRefused(first, "unavailable"), sleep(SILENCE_MS)]).finally(
      () => server.start(),
    )
    await model.say(3)
    model.finish()
    await allShow("done")
    silent.model.finish()
    await silent.allShow("done")
  },

  async "answers work if nginx, Caddy or Traefik is before the application and the server"({
    begin,
    addWorker,
    server,
    second,
    programs,
    aborts,
  }) {
    const checks = Object.keys(PROXIES).map(async (name) => {
      const streams = await startProxy(name, server.url, "/healthz")
      const worker = await addWorker({}, { STREAM_URL: `${streams.url}/v1/stream` })
      const proxy = await startProxy(name, worker.url, "/chats/none")
      programs.push(streams, proxy)
      const whole = await begin({ at: second, also: proxy })
      const stopped = await begin({ at: proxy })
      await sleep(IS_LONG ? 90_000 : 1500)
      await stopped.chat.stop(second)
      await aborts(stopped.model)
      await stopped.allShow("stopped", 3)
      const reloaded = await whole.chat.resume(proxy).has(3)
      await whole.model.say(IS_LONG ? 90 : 1, { pauseMs: 1000 })
      whole.model.finish()
      await reloaded.shows(whole.model, "done")
      await whole.allShow("done")

      // The batches of a fast model must remain below the proxy's limit for a request.
      const fast = await begin({ at: proxy })
      await Promise.all(Array.from({ length: 300 }, () => fast.model.say(1, { padding: 10_000 })))
      await fast.other.has(303)
      await fast.chat.stop(proxy)
      await fast.allShow("stopped")
      await worker.kill()
    })
    await Promise.all(checks)
  },

  async "silent answers and their readers do not block new ones"({ begin, limits }) {
    const answers = []
    const count = IS_LONG && !limits.hasFewThreads ? 300 : 5
    const length = Math.min(count, 25)
    while (answers.length < count)
      answers.push(...(await Promise.all(Array.from({ length }, () => begin()))))
    for (const { model } of answers) model.finish()
    for (const { model, own, other } of answers)
      for (const tab of [own, other]) await tab.shows(model, "done")
  },

  async "a client that stops reading does not hold up the answer"({ begin, first, limits }, t) {
    const { model, own, other } = await begin()
    own.response?.pause()
    const memoryAfter = async (/** @type {number} */ mebibytes) => {
      await model.say(mebibytes * 4, { padding: 256 * 1024 })
      await other.has(model.tokens.length)
      return first.residentMiB()
    }
    const warm = await memoryAfter(IS_LONG ? 48 : 8)
    if (IS_LONG) {
      const growth = Math.round((await memoryAfter(96)) - warm)
      t.diagnostic(`96 MiB more grew the worker by ${growth} MiB`)
      assert.ok(limits.buffersResponses || growth < 64, `the worker grew by ${growth} MiB`)
    }
    model.finish()
    await other.shows(model, "done")
    own.response?.resume()
    await own.ended()
    if (limits.dropsStalledClients && own.ending === "broken") assertBeginning(own.tokens, model)
    else await own.shows(model, "done")
    model.tokens = []
  },
}

/**
 * Further behaviours of single set-ups.
 * @type {Record<string, Behaviours>}
 */
export const SPECIFIC = {
  next: {
    async "a server component shows the newest history"({ begin, first }) {
      for (let round = 0; round < 2; round++) {
        const { model, allShow } = await begin({ chat: new Chat("ann", "page") })
        model.finish()
        await allShow("done")
        assert.match(await (await fetch(first.url)).text(), new RegExp(model.question))
      }
    },
  },
}

/**
 * @param {import("../kit/client.js").Host} worker
 * @param {string} code
 */
async function assertRefused(worker, code) {
  const model = new Model()
  const tab = await new Chat().ask(worker, model).ended()
  assert.deepEqual([tab.status, tab.rest, model.calls], [503, code, 0])
}
