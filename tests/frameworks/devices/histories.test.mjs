// Two or three devices use one chat of an example of `keep` at random. The seed chooses their actions, and the
// interleaving depends on the machine. The versions of the history are checked without the code under test.
//
// STREAMKEEPER_DEVICE_HISTORIES sets the number of histories for each example.

import assert from "node:assert/strict"
import { once } from "node:events"
import { test } from "node:test"
import { setImmediate as turn, setTimeout as sleep } from "node:timers/promises"
import { isDeepStrictEqual } from "node:util"
import { IS_LONG, Program, checkCases, eventually } from "../../../sdk/js/test/kit/index.mjs"
import { aiSdk, fastApi } from "./backends.mjs"
import { plainPage, reactPage, wholeChatPage } from "./pages.mjs"
import { Tab } from "./tab.mjs"

const HISTORIES = Number(process.env.STREAMKEEPER_DEVICE_HISTORIES ?? (IS_LONG ? 1000 : 12))
const STEPS = 8
const TIMEOUT_MS = 60_000
/** After these statuses of its route, a question is sent again only by a retry. */
const FINAL = [400, 413, 415, 422]
const TEMPORARY = [429, 429, 503]

const textOf = ({ parts }) => parts.map(({ text }) => text).join("")
const isWhole = (text) => text.endsWith("whole.")
const outline = (messages) => messages.map((message) => `${message.role}: ${message.text ?? textOf(message)}`)

const idsOf = (messages) => messages.map(({ id }) => id)
const isQuestion = ({ role }) => role === "user"
/** Whether the text of an answer repeats this question. Before its first word, an answer fits every question. */
const mayAnswer = (answer, question) => [question, ""].includes(answer.split(":")[0])
const withText = (message, text) => ({ ...message, parts: [{ type: "text", text }] })

class History {
  /** The ids of the messages that users have seen, and have then removed or edited. */
  #discarded = new Set()
  /** The pages on which users have done that. */
  #changers = new Set()
  /** The page that has asked each question, by its text. */
  #askers = new Map()
  #pending = 0
  /** The bodies of the questions that wait for their responses. */
  #asking = new Set()
  /** The texts of a `regenerated` question and an `asked` one, for each overlap of their requests. */
  #races = []
  /** The texts of the questions that users have deleted before their pages had read a whole answer to them. */
  #deletedEarly = []
  /** The tabs that a reload has closed. */
  #closed = []

  constructor(example, pages, choices) {
    Object.assign(this, choices, { example })
    const backend = { fetch: (path, init) => this.#fetch(path, init) }
    this.open = (index) => new Tab(backend, this.name, pages[index % pages.length])
    this.tabs = Array.from({ length: 2 + this.random(2) }, (_, index) => this.open(index))
    this.stream = `${process.env.STREAM_URL}/users/${example.user}/${this.name}`
  }

  async play() {
    for (let step = 0; step < STEPS; step++) await this.#step(step)
    await this.#converge((page) => (this.#changers.has(page) ? "anything" : "unsent"))
    await this.#calmly(this.random(this.tabs.length), "ask", "last plain")
    await this.#converge(() => "unsent")
    for (const [index, { page }] of this.tabs.entries()) {
      if (page.view().messages.length === (await this.#stored()).length) continue
      await this.#calmly(index, "retry")
      await this.#converge(() => "unsent")
    }
    await this.#converge(() => "nothing")

    const versions = await this.example.versions(this.name)
    const refusals = [...this.tabs, ...this.#closed].flatMap(({ requests }) =>
      requests.filter(({ refusal }) => FINAL.includes(refusal)),
    )
    const refused = refusals.flatMap(({ messages }) => messages.map(textOf))
    for (const [text, page] of this.#askers) {
      const isOpen = this.tabs.some((tab) => tab.page === page)
      const kept = JSON.stringify(versions)
      assert.ok(!isOpen || refused.includes(text) || kept.includes(text), `${text} is lost`)
    }
    this.#checkVersions(versions)
    this.#checkPairs(versions)
    for (const tab of [...this.tabs, ...this.#closed]) checkRefusals(tab, versions)
    assert.deepEqual(await (await this.example.fetch(`/api/chat/${this.name}`, {})).json(), versions.at(-1))
  }

  async #fetch(path, init) {
    const question = path === "/api/chat" && JSON.parse(init.body)
    if (question) this.#noteQuestion(question)
    this.#pending++
    try {
      return await this.example.fetch(path, init)
    } finally {
      this.#pending--
      this.#asking.delete(question)
    }
  }

  #noteQuestion(body) {
    for (const other of this.#asking) {
      for (const [one, another] of [
        [body, other],
        [other, body],
      ]) {
        if (one.trigger !== "regenerate-message") continue
        this.#races.push({ regenerated: textOf(one.messages.at(-1)), asked: textOf(another.messages.at(-1)) })
      }
    }
    this.#asking.add(body)
  }

  /** Whether an answer may follow another question than its own: see the second race in sdk/js/src/answers/transport.ts. */
  #hasRaced(question, answer) {
    return this.#races.some(({ regenerated, asked }) => asked === question && mayAnswer(answer, regenerated))
  }

  async #step(step) {
    await this.#loaded()
    const index = this.random(this.tabs.length)
    const tab = this.tabs[index]
    const text = `q${step} ${this.pick([...this.example.kinds, "cut"])}`
    const pace = this.pick(["at once", "begun", "begun", "quiet", "quiet"])
    const refusal = this.random(4) ? undefined : this.pick([...TEMPORARY, ...FINAL])
    const isCalm = pace === "quiet" && tab.isOnline && (await this.#isCurrent(tab)) && !refusal
    const action = this.pick(this.#possible(tab))
    this.steps.push(`${index} ${action} (${text}; ${pace}${refusal ? `; ${refusal}` : ""})`)
    tab.refusal = refusal
    const expect = this.#act(index, action, text)
    // React renders in a later turn of the event loop.
    await sleep(5).then(turn)
    if (pace === "begun") await eventually("a response", () => !this.#pending)
    if (pace === "quiet") await eventually("the end", () => this.#isQuiet())
    if (isCalm && expect) await this.#until(async () => expect(await this.#stored()))
    tab.refusal = undefined
    this.tabs.forEach(checkTab)
  }

  async #calmly(index, action, text) {
    this.steps.push(`${index} ${action}`)
    const expect = this.#act(index, action, text)
    await this.#until(async () => expect(await this.#stored()))
  }

  #possible({ page, isOnline }) {
    const { isBusy, canRetry, messages } = page.view()
    const actions = isOnline ? ["offline", "reload", "hide", "show", "show"] : ["online", "online"]
    if (isBusy) actions.push("stop", "stop", "stop", "stop")
    if (!isBusy || page.edit) actions.push("ask", "ask", "ask", "ask", "ask")
    if (canRetry) actions.push(...Array(8).fill("retry"))
    if (page.edit && page.messages().some(isQuestion) && messages.length) {
      actions.push("edit", "regenerate", "regenerate")
      if (page.setMessages) actions.push("rewrite", "branch", "amend", "delete", "delete and ask")
    }
    if (!isBusy && approvalOf(page)) actions.push(...Array(12).fill("approve"))
    return actions
  }

  /** An action that calls the model returns a check of the history, which applies if nothing interferes. */
  #act(index, action, text) {
    const tab = this.tabs[index]
    const { page } = tab
    switch (action) {
      case "ask":
        return this.#ask(page, text)
      case "retry":
      case "regenerate":
        return this.#regenerate(page, action)
      case "edit":
      case "rewrite":
      case "branch":
      case "amend":
      case "delete":
      case "delete and ask":
        return this.#change(page, action, text)
      case "approve":
        page.approve(approvalOf(page))
        // `useChat` does not continue a stopped message by itself.
        if (this.steps.some((step) => step.includes("stop"))) return undefined
        return (stored) => checkContinued(stored.at(-1), "paid")
      case "stop":
        return void page.stop()
      case "reload":
        tab.close()
        this.#closed.push(tab)
        return void (this.tabs[index] = this.open(index))
      case "hide":
      case "show":
        return tab.setVisible(action === "show")
      default:
        return tab.setOnline(action === "online")
    }
  }

  #ask(page, text) {
    this.#askers.set(text, page)
    page.input.value = text
    page.submit()
    return (stored) => checkAnswered(stored, text)
  }

  #regenerate(page, button) {
    const shown = page.messages()
    const at = shown.findLastIndex(isQuestion)
    this.#discard(page, shown.slice(at + 1))
    page[button]()?.catch(ignoreNotFound)
    return (stored) => {
      checkAnswered(stored, textOf(shown[at]))
      assert.deepEqual([stored.at(-2).id, idsOf(shown).includes(stored.at(-1).id)], [shown[at].id, false])
    }
  }

  /** Changes one question or its turn. Except for `edit`, the page uses `setMessages`. */
  #change(page, action, text) {
    const shown = page.messages()
    const question = this.pick(shown.filter(isQuestion))
    const at = shown.indexOf(question)
    const earlier = shown.slice(0, at)
    const turn = shown[at + 1]?.role === "assistant" ? shown.slice(at, at + 2) : [question]
    const isEarly = turn.length === 1 || (page.view().isBusy && turn.includes(shown.at(-1)))
    const withoutTurn = shown.filter((message) => !turn.includes(message))
    const list = {
      edit: [...earlier, withText(question, text)],
      rewrite: [...earlier, withText(question, text)],
      branch: earlier,
      amend: shown.with(at, withText(question, `amended ${text}`)),
      delete: withoutTurn,
      "delete and ask": withoutTurn,
    }[action]
    this.#discard(
      page,
      shown.filter((message) => !list.includes(message)),
    )
    if (action === "edit") page.edit(question.id, text).catch(ignoreNotFound)
    else page.setMessages(list)
    if (action === "delete" && isEarly) this.#deletedEarly.push(textOf(question))
    if (action === "delete") return undefined
    const isEdit = action === "edit" || action === "rewrite"
    if (action === "rewrite") page.regenerate()
    if (!isEdit) this.#ask(page, text)
    return (stored) => {
      checkAnswered(stored, text)
      const before = stored.slice(0, isEdit ? -1 : -2)
      assert.deepEqual([idsOf(before), outline(before)], [idsOf(list), outline(list)])
    }
  }

  #discard(page, messages) {
    this.#changers.add(page)
    for (const message of messages) {
      this.#discarded.add(message.id)
      this.#askers.delete(textOf(message))
    }
  }

  #loaded = () => eventually("the pages", () => this.tabs.every(({ page }) => page.view().isLoaded))
  #isQuiet = () => !this.#pending && this.tabs.every((tab) => tab.isQuiet || !tab.isOnline)
  #stored = async () => (await this.example.versions(this.name)).at(-1) ?? []

  async #hasEnded() {
    const { ok, headers } = await fetch(this.stream, { method: "HEAD" })
    return !ok || headers.has("stream-closed")
  }

  /** Whether nothing is going on, and this page has the history. */
  async #isCurrent({ page }) {
    if (!this.#isQuiet() || !(await this.#hasEnded())) return false
    const stored = await this.#stored()
    const essence = (messages) => [
      idsOf(messages),
      outline(messages),
      messages.map(({ parts }) => parts.flatMap((it) => (it.toolCallId ? it.state : []))),
    ]
    return this.#isQuiet() && isDeepStrictEqual(essence(page.messages()), essence(stored))
  }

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

  /**
   * Waits until every tab equals the history. Showing a tab saves the wait for its next check.
   * `allowed(page)` says what may differ: "nothing", "unsent" questions with their error, or "anything".
   */
  async #converge(allowed) {
    await this.#loaded()
    for (const tab of this.tabs) if (!tab.isOnline) tab.setOnline(true)
    await this.#until(async () => {
      assert.ok(await this.#hasEnded(), "the answer does not end")
      for (const tab of this.tabs) tab.setVisible(true)
      await turn()
      await eventually("the checks", () => this.#isQuiet())
      const history = await this.#stored()
      const stored = outline(history)
      for (const [index, { page }] of this.tabs.entries()) {
        const difference = allowed(page)
        if (difference === "anything") continue
        const { messages, canRetry, error } = page.view()
        const mayHaveUnsent = difference === "unsent" && canRetry && error
        const shown = messages.filter((message, at) => !(mayHaveUnsent && at >= stored.length && isQuestion(message)))
        const unsaved = stored.length > 0 && shown[stored.length]
        if (unsaved?.role === "assistant" && this.#hasRaced(textOf(history.at(-1)), unsaved.text))
          shown.splice(stored.length, 1)
        assert.deepEqual({ index, messages: outline(shown) }, { index, messages: stored })
      }
      assert.ok(this.#isQuiet())
    })
    this.tabs.forEach(checkTab)
  }

  /**
   * Each stored answer follows the question that it repeats. An amended question keeps the answer to its earlier text.
   */
  #checkPairs(versions) {
    const all = versions.flat()
    for (const messages of versions) {
      for (const [at, answer] of messages.entries()) {
        if (isQuestion(answer)) continue
        // The SDK adds a running answer to the page even if its turn was deleted. The page then stores that list.
        if (this.#deletedEarly.some((text) => mayAnswer(textOf(answer), text))) continue
        const question = messages[at - 1]
        assert.equal(question?.role, "user", `an answer has no question: ${outline(messages)}`)
        const wordings = textOf(question).startsWith("amended")
          ? all.filter(({ id }) => id === question.id)
          : [question]
        const fits = (text) => mayAnswer(textOf(answer), text) || this.#hasRaced(text, textOf(answer))
        assert.ok(wordings.map(textOf).some(fits), `an answer follows the wrong question: ${outline(messages)}`)
      }
    }
  }

  #checkVersions(versions) {
    let before = []
    for (const after of versions) {
      const change = `${outline(before)} became ${outline(after)}`
      assert.equal(new Set(idsOf(after)).size, after.length, `a message is repeated: ${change}`)
      for (const [at, old] of before.entries()) {
        const kept = after.find(({ id }) => id === old.id)
        // An answer may end just after its regeneration was accepted. The new answer then takes its place.
        const isOvertaken =
          this.#changers.size > 0 &&
          at === before.length - 1 &&
          [old, after[at]].every((it) => it?.role === "assistant")
        if (!kept) assert.ok(this.#discarded.has(old.id) || isOvertaken, `a message is lost: ${change}`)
        else if (old.role === "assistant")
          assert.ok(textOf(kept).startsWith(textOf(old)), `an answer has shrunk: ${change}`)
        else assert.ok(textOf(kept) === textOf(old) || this.#discarded.has(old.id), `an edit is lost: ${change}`)
      }
      before = after
    }
  }
}

const approvalOf = (page) => page.parts?.().find(({ state }) => state === "approval-requested")?.approval.id

/** The page may have caught up since the user chose the message. */
const ignoreNotFound = (error) => assert.match(error.message, /message .* not found/)

function checkAnswered(stored, question) {
  const kind = question.split(" ").at(-1)
  if (kind === "locate") return checkContinued(stored.at(-1), "here")
  const answer = { refuse: "", fail: "Half ", cut: "Half " }[kind] ?? "Half whole."
  assert.deepEqual(stored.slice(-2).map(textOf), [question, answer && `${question}: ${answer}`])
}

function checkContinued(message, output) {
  assert.deepEqual(
    message.parts.flatMap((part) => part.text?.replace(/^.*: /, "") ?? part.output ?? []),
    ["Half whole.", output, "Half whole."],
  )
}

/** Unless the user retries it, a question that the route has refused at once is never sent again, or stored. */
function checkRefusals({ requests }, versions) {
  const textsOf = (some) => some.flatMap(({ messages }) => messages.map(textOf))
  for (const [at, { messages, refusal, trigger }] of requests.entries()) {
    const text = textOf(messages.at(-1))
    const isNew = trigger === "submit-message" && isQuestion(messages.at(-1))
    const later = requests.slice(at + 1)
    if (!FINAL.includes(refusal) || !isNew || later.some((it) => textOf(it.messages.at(-1)) === text)) continue
    assert.ok(
      ![...textsOf(later), ...versions.flat().map(textOf)].includes(text),
      `${text} was refused, but sent again`,
    )
  }
}

function checkTab({ page, anonymous }) {
  assert.deepEqual(anonymous, [], "requests lack the login")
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

async function playAll(title, count, started, pages) {
  const example = await started
  await checkInvalidMessage(example)
  await checkCases(title, count, async (choices) => {
    const history = new History(example, pages, choices)
    await history.play().finally(() => history.tabs.forEach((tab) => tab.close()))
  })
}

const server = await Program.server("--storage", "memory").start()
process.env.STREAM_URL = `${server.url}/v1/stream`
// The histories run before the tests begin, because the runner tracks each promise, which slows the SDK down.
const current = { aiSdk: aiSdk(), fastApi: fastApi() }
const examples = {
  "answers-aisdk": () => playAll("aisdk", HISTORIES, current.aiSdk, [reactPage, reactPage, wholeChatPage]),
  "answers-fastapi": () => playAll("fastapi", HISTORIES, current.fastApi, [plainPage, reactPage]),
}
const outcomes = {}
async function playExamples() {
  for (const [name, play] of Object.entries(examples)) outcomes[name] = play()
  await Promise.allSettled(Object.values(outcomes))
}
const crash = once(process, "uncaughtException").then(([error]) => Promise.reject(error))
await Promise.race([playExamples(), crash]).finally(Program.endAll)

for (const [name, outcome] of Object.entries(outcomes))
  test(`in generated histories of ${name}, no turn is lost, and all devices agree`, () => outcome)
