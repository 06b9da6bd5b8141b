// Two or three devices use one chat of an example of `keep` at random. The seed chooses their actions, and the
// interleaving depends on the machine. The records of the history are checked without the code under test.
//
// STREAMKEEPER_DEVICE_HISTORIES sets the number of histories for each example.

import assert from "node:assert/strict"
import { once } from "node:events"
import { test } from "node:test"
import { setImmediate as turn, setTimeout as sleep } from "node:timers/promises"
import { isDeepStrictEqual } from "node:util"
import { Program, eventually } from "../../../sdk/js/test/kit.mjs"
import { IS_LONG, checkCases } from "../../chats/kit/random.mjs"
import { aiSdk, fastApi } from "./backends.mjs"
import { plainPage, reactPage } from "./pages.mjs"
import { Tab } from "./tab.mjs"

const HISTORIES = Number(process.env.STREAMKEEPER_DEVICE_HISTORIES ?? (IS_LONG ? 1000 : 12))
const STEPS = 8
const TIMEOUT_MS = 60_000

const textOf = ({ parts }) => parts.map(({ text }) => text).join("")
const isWhole = (text) => text.endsWith("whole.")
const outline = (messages) => messages.map((message) => `${message.role}: ${message.text ?? textOf(message)}`)

class History {
  /** For each edit and regeneration, the ids that its page showed. */
  #rewrites = []
  /** The page that has asked each question, by its text. */
  #askers = new Map()
  /** The text that users have found in their input, before they typed over it. */
  #returned = ""
  #pending = 0

  constructor(example, pages, choices) {
    Object.assign(this, choices, { example })
    const backend = { fetch: (...request) => (this.#pending++, example.fetch(...request).finally(() => this.#pending--)) }
    this.open = (index) => new Tab(backend, this.name, pages[index % pages.length])
    this.tabs = Array.from({ length: 2 + this.random(2) }, (_, index) => this.open(index))
    this.stream = `${process.env.STREAM_URL}/users/${example.user}/${this.name}`
  }

  async play() {
    for (let step = 0; step < STEPS; step++) {
      await this.#loaded()
      const index = this.random(this.tabs.length)
      const text = `q${step} ${this.pick(this.example.kinds)}`
      const pace = this.pick(["at once", "begun", "begun", "quiet", "quiet"])
      const isCalm = pace === "quiet" && this.tabs[index].isOnline && (await this.#isCurrent(index))
      const action = this.pick(this.#possible(this.tabs[index]))
      this.steps.push(`${index} ${action} (${text}; ${pace})`)
      const expect = this.#act(index, action, text)
      // React renders in a later turn of the event loop.
      await sleep(5).then(turn)
      if (pace === "begun") await eventually("a response", () => !this.#pending)
      if (pace === "quiet") await eventually("the end", () => this.#isQuiet())
      if (isCalm && expect) await this.#until(async () => expect(await this.#stored()))
      this.tabs.forEach(checkPage)
    }
    await this.#converge()
    const records = await this.#records()
    for (const [text, page] of this.#askers) {
      const isOpen = this.tabs.some((tab) => tab.page === page)
      assert.ok(!isOpen || (JSON.stringify(records) + this.#returned + page.input.value).includes(text), `${text} is lost`)
    }
    const expect = this.#act(this.random(this.tabs.length), "ask", "last plain")
    await this.#until(async () => expect(await this.#stored()))
    await this.#converge()
    this.#checkRecords(await this.#records())
  }

  #possible({ page, isOnline }) {
    const { isBusy, messages } = page.view()
    const actions = isOnline ? ["offline", "reload", "hide", "show", "show"] : ["online", "online"]
    if (isBusy) actions.push("stop", "stop", "stop", "stop")
    if (!isBusy || page.edit) actions.push("ask", "ask", "ask", "ask")
    if (page.edit && messages.some(({ role }) => role === "user")) actions.push("edit", "edit", "regenerate", "regenerate")
    if (!isBusy && approvalOf(page)) actions.push(...Array(10).fill("approve"))
    return actions
  }

  /** An action that calls the model returns a check of the history, which applies if nothing interferes. */
  #act(index, action, text) {
    const tab = this.tabs[index]
    const { page } = tab
    switch (action) {
      case "ask":
        this.#returned += page.input.value
        this.#askers.set(text, page)
        page.input.value = text
        page.submit()
        return (stored) => checkAnswered(stored, text)
      case "edit":
      case "regenerate": {
        const questions = page.messages().filter(({ role }) => role === "user")
        const question = action === "edit" ? this.pick(questions) : questions.at(-1)
        const seen = page.messages().map(({ id }) => id)
        this.#rewrites.push(seen)
        // The user discards these, whether they have been sent or not.
        if (action === "edit") for (const later of questions.slice(questions.indexOf(question))) this.#askers.delete(textOf(later))
        const sent = action === "edit" ? page.edit(question.id, text) : page.regenerate()
        // The page may have caught up since it was last rendered.
        sent.catch((error) => assert.match(error.message, /message .* not found/))
        return (stored) => {
          checkAnswered(stored, action === "edit" ? text : textOf(question))
          assert.deepEqual([stored.at(-2).id, seen.includes(stored.at(-1).id)], [question.id, false])
        }
      }
      case "approve":
        page.approve(approvalOf(page))
        // `useChat` does not continue a stopped message by itself.
        if (this.steps.some((step) => step.includes("stop"))) return undefined
        return (stored) => checkContinued(stored.at(-1), "paid")
      case "stop":
        return void page.stop()
      case "reload":
        tab.close()
        return void (this.tabs[index] = this.open(index))
      case "hide":
      case "show":
        return tab.setVisible(action === "show")
      default:
        return tab.setOnline(action === "online")
    }
  }

  #loaded = () => eventually("the pages", () => this.tabs.every(({ page }) => page.view().isLoaded))
  #isQuiet = () => !this.#pending && this.tabs.every((tab) => tab.isQuiet || !tab.isOnline)

  async #hasEnded() {
    const { ok, headers } = await fetch(this.stream, { method: "HEAD" })
    return !ok || headers.has("stream-closed")
  }

  /** Whether nothing is going on, and this page has the history. */
  async #isCurrent(index) {
    if (!this.#isQuiet() || !(await this.#hasEnded())) return false
    const stored = await this.#stored()
    const shown = this.tabs[index].page.messages?.() ?? stored
    return this.#isQuiet() && isDeepStrictEqual(JSON.parse(JSON.stringify(shown)), stored)
  }

  async #records() {
    const response = await fetch(`${this.stream}/history`)
    const body = await response.json()
    return response.ok ? body : []
  }

  #stored = async () => (await this.#records()).reduce(applyRecord, [])

  /** Repeats a check at quiet moments until it passes. */
  async #until(check) {
    const deadline = Date.now() + TIMEOUT_MS
    for (let pause = 5; ; pause *= 2) {
      await sleep(Math.min(pause, 2000))
      await eventually("the end", () => this.#isQuiet())
      try {
        return await check()
      } catch (error) {
        if (Date.now() > deadline) throw error
      }
    }
  }

  /** Waits until every tab equals the history. Showing a tab saves the wait for its next check. */
  async #converge() {
    await this.#loaded()
    for (const tab of this.tabs) if (!tab.isOnline) tab.setOnline(true)
    await this.#until(async () => {
      assert.ok(await this.#hasEnded(), "the answer does not end")
      for (const tab of this.tabs) tab.setVisible(true)
      await eventually("the checks", () => this.#isQuiet())
      const stored = outline(await this.#stored())
      for (const { page } of this.tabs) assert.deepEqual(outline(page.view().messages), stored)
      assert.ok(this.#isQuiet())
    })
    this.tabs.forEach(checkPage)
  }

  #checkRecords(records) {
    let before = []
    for (const record of records) {
      const after = applyRecord(before, record)
      const change = `${outline(before)} became ${outline(after)}`
      assert.equal(new Set(after.map(({ id }) => id)).size, after.length, `a message is repeated: ${change}`)
      for (const [at, old] of before.entries()) {
        const kept = after.find(({ id }) => id === old.id)
        const isRewritten = after.at(-1).role === "user" && this.#rewrites.some((seen) => seen.includes(old.id))
        // An answer may end just after its regeneration was accepted. The new answer then takes its place.
        const isOvertaken = this.#rewrites.length > 0 && at === before.length - 1 && [old, after[at]].every((it) => it?.role === "assistant")
        if (!kept) assert.ok((isRewritten && at >= after.length) || isOvertaken, `a message is lost: ${change}`)
        else if (old.role === "assistant") assert.ok(textOf(kept).startsWith(textOf(old)), `an answer has shrunk: ${change}`)
        else assert.ok(textOf(kept) === textOf(old) || (isRewritten && kept === after.at(-1)), `an edit is lost: ${change}`)
      }
      before = after
    }
  }
}

const applyRecord = (messages, record) => [...messages.slice(0, record.from), ...record.messages]
const approvalOf = (page) => page.parts?.().find(({ state }) => state === "approval-requested")?.approval.id

function checkAnswered(stored, question) {
  const [, kind] = question.split(" ")
  if (kind === "locate") return checkContinued(stored.at(-1), "here")
  const answer = { refuse: "", fail: "Half " }[kind] ?? "Half whole."
  assert.deepEqual(stored.slice(-2).map(textOf), [question, answer])
}

function checkContinued(message, output) {
  assert.deepEqual(message.parts.flatMap((part) => part.text ?? part.output ?? []), ["Half whole.", output, "Half whole."])
}

function checkPage({ page }) {
  const { messages, isBusy } = page.view()
  for (const { role, text, isMarked } of isBusy ? messages.slice(0, -1) : messages)
    assert.ok(role === "user" || isWhole(text) || isMarked, `half an answer looks complete: ${outline(messages)}`)
  const questions = messages.filter(({ role }) => role === "user").map(({ text }) => text)
  for (const values of [questions, page.toolRuns ?? []]) assert.deepEqual(values, [...new Set(values)])
}

/** A stored message without parts would break each later question. */
async function checkInvalidMessage({ fetch }) {
  const body = JSON.stringify({ id: "invalid", messages: [{ id: "1", role: "user", content: "hi" }] })
  const response = await fetch("/api/chat", { method: "POST", headers: { "content-type": "application/json" }, body })
  assert.deepEqual([response.status, await (await fetch("/api/chat/invalid", {})).json()], [400, []])
}

async function playAll(title, example, pages) {
  await checkInvalidMessage(example)
  await checkCases(title, HISTORIES, async (choices) => {
    const history = new History(example, pages, choices)
    await history.play().finally(() => history.tabs.forEach((tab) => tab.close()))
  })
}

const server = await Program.server("--storage", "memory").start()
process.env.STREAM_URL = `${server.url}/v1/stream`
// The histories run before the tests begin, because the runner tracks each promise, which slows the SDK down.
const outcomes = {
  "answers-aisdk": playAll("aisdk", aiSdk(), [reactPage]),
  "answers-fastapi": fastApi().then((example) => playAll("fastapi", example, [plainPage, reactPage])),
}
const crash = once(process, "uncaughtException").then(([error]) => Promise.reject(error))
await Promise.race([Promise.allSettled(Object.values(outcomes)), crash]).finally(Program.endAll)

for (const [name, outcome] of Object.entries(outcomes))
  test(`in ${HISTORIES} histories of ${name}, no turn is lost, and all devices agree`, () => outcome)
