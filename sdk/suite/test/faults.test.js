// Behind a faulty proxy, each answer is exact, or ends with an error that the application also
// gets. The faults are resets, broken TLS records, redirects, HTML pages, and lost, cut or delayed
// responses. They also run with `runAhead`, and with clients that are cut at each event.

import assert from "node:assert/strict"
import { after, before, describe, test } from "node:test"
import {
  IS_LONG,
  MISLEADING,
  Program,
  SEED,
  SILENCE,
  TRANSIENT,
  patiently,
  randomOf,
  startTlsProxy,
} from "../../js/test/kit/index.mjs"
import { Chat, assertHonest } from "../kit/client.js"
import { cutAtEachEvent } from "../kit/cuts.js"
import { Model } from "../kit/provider.js"
import { startServer } from "../kit/servers.js"
import { LANGUAGES, startWorker } from "../setups/index.js"

/** @import { Fault } from "../../js/test/kit/index.mjs" */

const [ANSWERS, TOKENS] = IS_LONG ? [20, 20] : [6, 10]
const OPTIONS = { heartbeat: 1, startTimeout: 60 }
/** The long form also has each fault alone. */
const CASES = {
  "transient faults": Object.values(TRANSIENT),
  "misleading responses": Object.values(MISLEADING),
  ...(IS_LONG && { ...TRANSIENT, ...MISLEADING, "responses that never come": SILENCE }),
}

after(Program.endAll)

// All proxies share this thread. If it is overloaded, the packages' TLS handshakes time out.
describe(`a faulty proxy, seed ${SEED}`, { concurrency: IS_LONG ? 2 : true }, () => {
  for (const setup of LANGUAGES) {
    describe(setup, { concurrency: false }, () => defineTests(setup, false))
    const title = `${setup}, with runAhead and clients that are cut at each event`
    describe(title, { concurrency: false }, () => defineTests(setup, true))
  }
})

/**
 * @param {string} setup
 * @param {boolean} runAhead
 */
function defineTests(setup, runAhead) {
  const random = randomOf(setup)
  /** @type {(method?: string) => Fault | undefined} */
  let choose = () => undefined
  /** @type {Program} */
  let writer
  /** @type {Program} */
  let reader

  before(async () => {
    const proxy = await startTlsProxy((await startServer()).url, (_, method) => choose(method))
    const start = () => startWorker(setup, proxy, { ...OPTIONS, runAhead }, proxy.env)
    ;[writer, reader] = await Promise.all([start(), start()])
  })

  /**
   * @param {Program} worker
   * @param {Chat} chat
   * @param {unknown} seen
   */
  const reports = (worker, chat, seen) =>
    patiently(
      `the application gets an error for ${seen}`,
      () => new RegExp(`reported: .*${chat.id}`).test(worker.log),
      30_000,
    )

  /**
   * @param {Chat} chat
   * @param {Program} worker
   */
  const browser = (chat, worker) =>
    runAhead ? cutAtEachEvent(() => chat.url(worker), random) : undefined

  /** @param {Chat} chat */
  async function begin(chat) {
    const model = new Model()
    const own = chat.ask(writer, model, {
      saveEnd: random(2) === 0,
      send: browser(chat, writer),
    })
    await patiently("the question is accepted or refused", () => model.calls || own.ending, 300_000)
    return { chat, model, own }
  }

  /** A chat whose next question must replace an answer. */
  async function usedChat() {
    const { chat, model, own } = await begin(new Chat())
    await model.say(1)
    model.finish()
    await own.shows(model, "done")
    return chat
  }

  /** @param {Awaited<ReturnType<typeof begin>>} answer */
  async function complete({ chat, model, own }) {
    if (model.calls) await model.say(1)
    await patiently("the answer begins", () => own.tokens.length || own.ending, 300_000)
    const other = own.tokens.length ? chat.resume(reader, "", browser(chat, reader)) : undefined
    if (model.calls)
      await model.say(TOKENS, { pauseMs: 100, padding: random.pick([0, 0, 0, 20_000]) })
    model.finish()
    await Promise.all([own.closed, other?.closed])
    return { chat, model, own, other }
  }

  /**
   * Returns whether all readers got the whole answer.
   * @param {Awaited<ReturnType<typeof complete>>} answer
   */
  async function verify({ chat, model, own, other }) {
    assert.ok(model.calls <= 1, "the model is called once")
    if (own.status !== 503) {
      assert.equal(own.status, 200, `${own}\n${writer.log}`)
      assertHonest(own, model)
    }
    if (own.status === 503 || own.ending !== "done") await reports(writer, chat, own)
    if (!other) return false

    const stored = await chat.resume(reader).ended()
    assert.equal(stored.status, 200, `${stored}\n${reader.log}`)
    assertHonest(stored, model)
    if (stored.ending !== "done") await reports(writer, chat, stored)
    for (const tab of runAhead ? [other] : [own, other])
      assert.ok(tab.tokens.length <= stored.tokens.length, "all that was shown is stored")
    if (other.status === 503) return false
    assert.equal(other.status, 200, `${other}\n${reader.log}`)
    assertHonest(other, model)
    if (other.ending !== stored.ending) await reports(reader, chat, other)
    return [own, other, stored].every(({ ending }) => ending === "done")
  }

  test("a question that cannot replace the previous answer ends with an error", async () => {
    const chats = await Promise.all(Array.from({ length: ANSWERS }, usedChat))
    choose = (method) => (method === "DELETE" ? MISLEADING["pages with status 403"] : undefined)
    const answers = await Promise.all(chats.map((chat) => begin(chat).then(complete))).finally(
      () => (choose = () => undefined),
    )
    for (const answer of answers) {
      assert.deepEqual(answer.own.tokens, [])
      await verify(answer)
    }
  })

  for (const [title, some] of Object.entries(CASES)) {
    test(title, { timeout: 600_000 }, async (t) => {
      const faults = [some].flat()
      writer.log = reader.log = ""
      // Half of the answers begin before the faults, which might otherwise refuse all questions.
      const chats = await Promise.all(
        Array.from({ length: ANSWERS }, (_, n) => (n % 2 ? usedChat() : new Chat())),
      )
      const early = chats.splice(ANSWERS / 2).map(begin)
      await Promise.all(early)
      let spoiled = 0
      choose = () =>
        random(some === SILENCE ? 20 : 5) === 0 ? faults[spoiled++ % faults.length] : undefined
      const answers = await Promise.all(
        [...early, ...chats.map(begin)].map((begun) => begun.then(complete)),
      ).finally(() => (choose = () => undefined))

      const whole = (await Promise.all(answers.map(verify))).filter(Boolean).length
      t.diagnostic(`${spoiled} spoiled requests; ${whole} of ${ANSWERS} answers whole`)
      assert.ok(spoiled > 0)
      if (Object.values(TRANSIENT).includes(faults[0]))
        assert.equal(whole, ANSWERS, writer.log + reader.log)
    })
  }
}
