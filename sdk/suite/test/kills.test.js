// Random kills of servers, writing workers and reading workers, in both languages at once.

import assert from "node:assert/strict"
import { afterEach, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { IS_LONG, Program, SEED, patiently, randomOf } from "../../js/test/kit/index.mjs"
import { Chat, assertHonest } from "../kit/client.js"
import { cutAtEachEvent } from "../kit/cuts.js"
import { Model } from "../kit/provider.js"
import { startBalancer } from "../kit/proxies.js"
import { isOk, startCluster, startServer } from "../kit/servers.js"
import { LANGUAGES, startWorker } from "../setups/index.js"

const KILLS = Number(process.env.STREAMKEEPER_KILLS ?? (IS_LONG ? 200 : 3))
const ANSWERS = Number(process.env.STREAMKEEPER_ANSWERS ?? (IS_LONG ? 50 : 5))
const PAUSE_MS = IS_LONG ? 2000 : 200
const OPTIONS = { startTimeout: 60, ...(!IS_LONG && { heartbeat: 1, deadAfter: 12 }) }

class Campaign {
  isEnding = false
  /** @type {unknown[]} */
  failures = []
  /** @type {Set<Promise<unknown>>} */
  checks = new Set()
  /** The answers that have begun and whose model still runs. */
  running = 0
  /**
   * Chats whose answer all readers have seen. They get the next questions.
   * @type {Chat[]}
   */
  idle = []
  counts = { done: 0, interrupted: 0, reconnects: 0 }

  /**
   * @param {string} name
   * @param {Program[]} servers
   * @param {Program[]} writers
   * @param {Program[]} readers
   * @param {boolean} runAhead whether the workers have that option. Then half of the askers use the
   *   browser function, and are cut at each event
   */
  constructor(name, servers, writers, readers, runAhead) {
    this.runAhead = runAhead
    this.servers = servers
    this.writers = writers
    this.readers = readers
    this.random = randomOf(`answers on ${name}`)
    this.victims = randomOf(`kills on ${name}`)
  }

  /**
   * Reads to the end like an `EventSource`, which reconnects.
   * @param {Chat} chat
   * @param {import("../kit/client.js").Tab} tab
   */
  async follow(chat, tab) {
    const tokens = []
    for (let lastId = ""; ; this.counts.reconnects++) {
      const ending = await tab.closed
      assert.ok([0, 200, 204].includes(tab.status), `${tab}`)
      tokens.push(...tab.tokens)
      if (ending !== "broken" || this.failures.length) return { tokens, ending }
      lastId = tab.lastId || lastId
      await sleep(PAUSE_MS)
      tab = chat.resume(this.random.pick(this.readers), lastId)
    }
  }

  /**
   * Makes one answer. Its readers are checked later, because those of a dead worker wait.
   * @param {Program} writer
   */
  async answer(writer) {
    const chat = this.idle.pop() ?? new Chat()
    const model = new Model()
    const pid = writer.pid
    const resumeUrl = () => chat.url(this.random.pick(this.readers))
    const isCut = this.runAhead && this.random(2) === 0
    const send = isCut ? cutAtEachEvent(resumeUrl, this.random) : undefined
    const own = chat.ask(writer, model, { saveEnd: this.random(4) === 0, send })
    await patiently("the model is called", () => model.calls || own.ending)
    if (model.calls) await model.say(1)
    await patiently("the answer begins", () => own.tokens.length || own.ending)
    if (!own.tokens.length) {
      // The browser function resumes, and so can learn that the worker died before the first token.
      const endings = isCut && writer.pid !== pid ? ["broken", "interrupted"] : ["broken"]
      assert.ok(endings.includes(own.ending), `${own}\n${writer.log}`)
      return sleep(500)
    }

    const tabs = [own, chat.resume(this.random.pick(this.readers))]
    const check = Promise.all(tabs.map((tab) => this.follow(chat, tab))).then(([first, second]) => {
      for (const reader of [first, second]) assertHonest(reader, model)
      // The asker may have seen text that its dead worker has never stored.
      if (this.runAhead && first.ending !== "done") first.tokens.length = second.tokens.length
      assert.deepEqual(second, first, "all readers see the same")
      if (this.random(2)) this.idle.push(chat)
      if (first.ending === "done") return this.counts.done++
      assert.equal(first.ending, "interrupted", writer.log)
      assert.ok(
        writer.pid !== pid && (isCut || own.ending === "broken"),
        `the worker of the interrupted answer ${chat.id} lives`,
      )
      return this.counts.interrupted++
    })
    this.watch(check)
    this.running++
    await model.say(2 + this.random(30), {
      pauseMs: PAUSE_MS,
      padding: this.random(20) ? 0 : 10_000,
    })
    model.finish()
    this.running--
  }

  /** @param {Promise<unknown>} check */
  watch(check) {
    this.checks.add(check)
    check.catch((error) => this.failures.push(error)).finally(() => this.checks.delete(check))
  }

  /**
   * @param {string} what
   * @param {() => unknown} condition
   */
  async until(what, condition) {
    await patiently(what, () => this.failures.length || condition(), 180_000)
    if (this.failures.length) throw this.failures[0]
  }

  /** @param {Program} writer */
  async keepAsking(writer) {
    while (!this.isEnding) await this.answer(writer)
  }

  /**
   * @param {Program} victim
   * @param {number} delayMs
   */
  async crash(victim, delayMs) {
    await sleep(delayMs)
    await victim.kill()
    await victim.start()
    if (this.servers.includes(victim))
      await this.until("the server is ready", () => isOk(`${victim.url}/readyz`))
  }

  async run() {
    const { servers, writers, readers, victims } = this
    const slots = writers.flatMap((writer) => Array(ANSWERS).fill(writer))
    for (const writer of slots) this.watch(this.keepAsking(writer))
    const roles = [servers, writers, readers]
    try {
      for (let kills = 0; kills < KILLS;) {
        // The limit on checks gives readers the time to notice dead workers.
        await this.until(
          "the workers are busy",
          () => this.running >= 0.8 * slots.length && this.checks.size < 5 * slots.length,
        )
        // The first round hits each role. Later ones hit one or more processes, whose absences
        // overlap.
        const hit = kills
          ? Array.from({ length: 1 + victims(8) }, () => victims.pick(roles))
          : roles
        const round = [...new Set(hit.map(victims.pick))].slice(0, KILLS - kills)
        await Promise.all(round.map((victim) => this.crash(victim, victims(1000))))
        kills += round.length
        if (IS_LONG) console.error(`${kills} kills: ${JSON.stringify(this.counts)}`)
      }
    } finally {
      this.isEnding = true
    }
    await this.until("all readers have an ending", () => this.checks.size === 0)
    assert.ok(this.counts.done > 0, JSON.stringify(this.counts))
    return this.counts
  }
}

const STORES = {
  "one server": async () => [await startServer()],
  "three nodes": async () => (await startCluster(1)).nodes,
}

afterEach(Program.endAll)

/** @type {[keyof typeof STORES, boolean][]} */
const CAMPAIGNS = [
  ["one server", false],
  ["three nodes", false],
]
if (IS_LONG) CAMPAIGNS.push(["one server", true], ["three nodes", true])

for (const [store, runAhead] of CAMPAIGNS) {
  const name = runAhead ? `${store} with runAhead` : store
  test(`after ${KILLS} kills on ${name}, each answer is exact or an exact beginning with an error, seed ${SEED}`, async (t) => {
    const servers = await STORES[store]()
    const entry = servers.length > 1 ? await startBalancer(servers) : servers[0]
    const workers = () =>
      Promise.all(LANGUAGES.map((setup) => startWorker(setup, entry, { ...OPTIONS, runAhead })))
    const [writers, readers] = await Promise.all([workers(), workers()])
    const counts = await new Campaign(name, servers, writers, readers, runAhead)
      .run()
      .catch((error) => {
        for (const { log, port } of [...servers, ...writers, ...readers])
          t.diagnostic(`log of port ${port}: ${log.slice(-3000)}`)
        throw error
      })
    t.diagnostic(JSON.stringify(counts))
  })
}
