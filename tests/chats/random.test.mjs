// Three tabs use a chat at random, at two workers, while connections break and the workers and the
// server are killed. The seed chooses the actions and the faults. Their interleaving depends on the
// machine.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { isDeepStrictEqual } from "node:util"
import { IS_LONG, Program, SEED, randomOf } from "../../sdk/js/test/kit/index.mjs"
import { nodeTab } from "./kit/tabs.mjs"
import { ChatApp, becomes, isBusy } from "./kit/app.mjs"

const [ROUNDS, AT_ONCE] = IS_LONG ? [25, 20] : [1, 4]
const ACTIONS = 12
const TIMEOUT_MS = 180_000
const SCRIPTS = [
  "a b c d e f",
  "a #pay | b c",
  "#pay | #pay | a",
  "a #locate | b c",
  "#quick | a #pay | b",
  "a b #fail",
]

const app = await new ChatApp().start()

const textOf = ({ parts }) => parts.map((part) => part.text ?? "").join("")

class History {
  chat = app.chat()
  /** The runs that POSTs were answered with. */
  accepted = new Set()
  /** The longest text that any tab has shown, by the id of the answer. */
  shown = new Map()
  conflicts = []
  step = 0

  constructor(name) {
    this.random = randomOf(name)
    this.route = randomOf(`${name} route`)
    this.chat.model.paceMs = 15
    this.tabs = [0, 1, 2].map((index) => this.#open(index))
  }

  #open(index) {
    let isClosed = false
    // Each request gets a mark, which the model sees. Its repetitions have the same one.
    const marks = new Map()
    const send = async (url, init) => {
      if (isClosed) return new Response("The tab is closed.", { status: 400 })
      const request = init.body && JSON.parse(init.body)
      if (request && !marks.has(init.body)) marks.set(init.body, randomUUID())
      const body = request && JSON.stringify({ ...request, body: { mark: marks.get(init.body) } })
      const response = await fetch(url.replace("worker=0", `worker=${this.route(2)}`), {
        ...init,
        body,
      })
      if (response.status === 202) this.accepted.add((await response.clone().json()).run)
      return response
    }
    const tab = nodeTab(this.chat.url({ profile: "quick" }), { tab: `tab${index}`, fetch: send })
    const leave = tab.transport.subscribe(({ messages }) => this.#note(messages.at(-1)))
    return { ...tab, close: () => ((isClosed = true), leave(), tab.close()) }
  }

  #note(message) {
    if (message?.role !== "assistant") return
    const [short, long] = [this.shown.get(message.id) ?? "", textOf(message)].sort(
      (a, b) => a.length - b.length,
    )
    if (!long.startsWith(short)) this.conflicts.push([short, long])
    this.shown.set(message.id, long)
  }

  #isIdle = () =>
    this.tabs.every((tab) => !isBusy({ status: tab.status() }) && !isBusy(tab.transport.getState()))

  /** The pace follows the chat and not the clock, so a busy machine tests the same things. */
  async play() {
    for (; this.step < ACTIONS; this.step++) {
      const [index, choice, script, place, pace] = [3, 20, SCRIPTS.length, 1000, 6].map(this.random)
      await this.#act(index, choice, SCRIPTS[script], place)
      await sleep(10)
      const isStreaming = () => this.tabs[index].transport.getState().status === "streaming"
      if (pace > 0)
        await becomes(() => this.#isIdle() || (pace < 3 && isStreaming()), true, TIMEOUT_MS)
    }
  }

  async #act(index, choice, script, place) {
    const tab = this.tabs[index]
    const { messages } = tab.state()
    const questions = messages.flatMap(({ role }, at) => (role === "user" ? [at] : []))
    const mayApprove = messages.at(-1)?.parts.some(({ state }) => state === "approval-requested")
    const upset = this.#isIdle() ? choice : choice % 9
    if (mayApprove && place % 5)
      for (const other of choice < 12 ? this.tabs : [tab])
        other.approve(other !== tab || place % 4 > 0)
    else if (upset < 2) await tab.stop().catch((error) => assert.equal(error.code, "unavailable"))
    else if (upset < 4) for (const connection of this.chat.connections()) connection.cut()
    else if (upset < 6) this.tabs[index] = await tab.close().then(() => this.#open(index))
    else if (choice < 15 || !questions.length) tab.ask(script)
    else if (choice < 17) tab.regenerate()
    else if (choice < 19) tab.edit(questions[place % questions.length], script)
    else tab.retry()
  }

  /**
   * Waits until all tabs equal `load`. A tab keeps what the application has refused, so such a tab
   * asks once more.
   */
  async finish() {
    let stored
    const differences = async () => {
      if (!this.#isIdle() || (await this.chat.last())?.run) return "busy"
      stored = await this.chat.load()
      const differing = this.tabs.filter((tab) => !isDeepStrictEqual(tab.state().messages, stored))
      differing.find((tab) => tab.takeRefusal())?.ask("last")
      return this.#isIdle()
        ? differing.map((tab) => JSON.stringify({ ...tab.state(), stored }))
        : "busy"
    }
    await becomes(differences, [], TIMEOUT_MS)
    await Promise.all(this.tabs.map((tab) => tab.close()))
    return stored
  }

  /** Adds the state of this history to an error. */
  explain = async (error) => {
    const last = await this.chat.last()
    const run = last?.run && (await (await fetch(`${this.chat.stream}/runs/${last.run}`)).text())
    const tabs = this.tabs.map((tab) => ({
      ...tab.state(),
      messages: undefined,
      stored: tab.transport.getState().status,
    }))
    const requests = app.front.requests.filter(({ url }) => url.includes(this.chat.path)).slice(-10)
    const state = {
      now: Date.now(),
      calls: this.chat.model.calls.length,
      tabs,
      last,
      run,
      requests,
    }
    throw new Error(`${this.chat.id} at step ${this.step}: ${JSON.stringify(state)}`, {
      cause: error,
    })
  }

  /** Replays the log without the code under test. Returns its records. */
  async check(stored) {
    const records = stored.length ? await (await fetch(`${this.chat.stream}/history`)).json() : []
    const [turns, written] = [new Map(), new Map()]
    let messages = []
    for (const record of records) {
      if (record.run) turns.set(record.run, record)
      const next = [...messages.slice(0, record.from), ...record.messages]
      const [kind, target] = turns.get(record.run ?? record.end).key.split(" ")
      const mayCut = record.run ? kind === "edit" : kind === "regenerate"
      const kept = mayCut
        ? messages.findIndex(({ id }) => id === target) + Number(kind === "regenerate")
        : messages.length
      for (const [at, old] of messages.slice(0, kept).entries())
        assert.ok(
          next[at]?.id === old.id && textOf(next[at]).startsWith(textOf(old)),
          "a message was lost",
        )
      if (record.kind === "ask") assert.equal(next.at(-1).id, target)
      for (const message of record.messages) written.set(message.id, textOf(message))
      messages = next
    }
    assert.deepEqual(messages, stored)
    for (const run of this.accepted) assert.ok(turns.has(run), "an accepted turn was lost")
    for (const [id, text] of this.shown)
      assert.ok((written.get(id) ?? "").startsWith(text), `shown text was lost: ${text}`)
    const { calls, payments, errors } = this.chat.model
    const areUnique = (values) => new Set(values).size === values.length
    assert.ok(areUnique([...turns.values()].map(({ key }) => key)), "a request has two turns")
    assert.ok(
      areUnique(calls.map(({ body }) => body.mark)) && calls.length <= turns.size,
      "a turn has called the model twice",
    )
    assert.ok(
      areUnique(payments.map(({ toolCallId }) => toolCallId)),
      "an approved tool has run twice",
    )
    assert.deepEqual([errors, this.conflicts], [[], []])
    return records
  }
}

async function makeFaults(round, histories) {
  const [random, chance] = [randomOf(`kills ${round}`), randomOf(`losses ${round}`)]
  const rule = () => ["lose", "drop"][chance(60)]
  for (const relay of [app.front, app.back]) relay.rules.add(rule)
  for (const programs = [app.server, ...app.workers]; programs.length; ) {
    const due = ((3.3 - programs.length + random(100) / 100) / 4) * ACTIONS * AT_ONCE
    await becomes(
      () => histories.reduce((sum, { step }) => sum + step, 0) >= due,
      true,
      10 * TIMEOUT_MS,
    )
    const [program] = programs.splice(random(programs.length), 1)
    await program.kill()
    await program.start()
  }
  for (const relay of [app.front, app.back]) relay.rules.delete(rule)
}

async function playAll() {
  const counts = { payments: 0 }
  for (let round = 0; round < ROUNDS; round++) {
    const histories = Array.from(
      { length: AT_ONCE },
      (_, index) => new History(`${round} ${index}`),
    )
    await Promise.all([
      makeFaults(round, histories),
      ...histories.map((history) => history.play().catch(history.explain)),
    ])
    const logs = await Promise.all(
      histories.map(async (history) =>
        history.check(await history.finish().catch(history.explain)),
      ),
    )
    for (const { kind, how } of logs.flat()) counts[kind ?? how] = (counts[kind ?? how] ?? 0) + 1
    for (const { chat } of histories) counts.payments += chat.model.payments.length
    if (ROUNDS > 1) console.log(`${(round + 1) * AT_ONCE} histories: ${JSON.stringify(counts)}`)
  }
  return counts
}

// The histories run before the test begins, because the runner tracks each promise, which slows the
// SDK down.
const outcome = Promise.race([
  playAll(),
  once(process, "uncaughtException").then(([error]) => Promise.reject(error)),
])
await Promise.allSettled([outcome])
await Program.endAll()

test(`${ROUNDS * AT_ONCE} random histories lose nothing and repeat nothing (seed ${SEED})`, async (t) => {
  t.diagnostic(JSON.stringify(await outcome))
})
