// @ts-check
// The list of one `Chat` of the AI SDK, and the stored state on which it is based. It outlives a
// transport, because React makes a new transport whenever an option changes.
"use strict"

const { aiSdk } = require("../formats/ai-sdk.js")
const { isEqual } = require("../json.js")
const { collectFitting } = require("../pending.js")
const { runOf } = require("../records.js")
const { answersOf, intentOf, isSame, isSameList, targetOf } = require("./intents.js")
const { LateResults } = require("./late-results.js")
const { withResultsInPlace } = require("./repeated-ids.js")
const { randomId } = require("./tab.js")

/** @typedef {import("../types").PartsMessage} Message */
/** @typedef {import("../client").TransportCall} Call */
/** @typedef {import("./intents.js").Intent} Intent */

/**
 * A refused question, as the page shows it after the stored messages. `edit` is the request that
 * `regenerate()` repeats.
 * @typedef {{ message: Message, edit?: Intent }} Unsent
 */

/**
 * By the function `sendMessage`, which identifies a `Chat` behind each kind of wrapper.
 * @type {WeakMap<Function, Page>}
 */
const pages = new WeakMap()

class Page {
  #url
  /** @type {import("./intents.js").Shown} */
  shown = { seen: null, messages: [] }
  /** @type {Unsent[]} */
  #unsent = []
  /** @type {Set<string>} */
  #asked = new Set()
  /** Whether the list differs from `shown` by a request, and not only by the page's own changes. */
  #isOutdated = true
  /** Requests of the SDK whose chunks have not ended. */
  openRequests = 0
  /** Requests of the SDK so far. */
  requestCount = 0
  /**
   * The newest refusal, until the user asks again or clears it.
   * @type {Error | undefined}
   */
  refusal
  /** The newest run of this tab: the calls that the SDK has received, and whether it has the end. */
  fed = { run: "", calls: new Set(), isWhole: false }
  lateResults = new LateResults()

  /** @param {string} url */
  constructor(url) {
    this.#url = url
  }

  /**
   * The page of a chat. A chat that is new at this URL adopts `fresh`.
   * @param {import("../client").SdkChat} chat
   * @param {Page} fresh
   */
  static of(chat, fresh) {
    const known = pages.get(chat.sendMessage)
    if (known && known.#url === fresh.#url) return known
    // A page may be rendered with the messages of `load`.
    const { messages } = chat
    if (!fresh.openRequests) fresh.shown = { seen: null, messages, open: messages.at(-1) }
    pages.set(chat.sendMessage, fresh)
    return fresh
  }

  get hasUnsent() {
    return this.#unsent.length > 0
  }

  /**
   * The page's list, with each result at the call that it answers.
   * @param {Message[]} local
   */
  inPlace(local) {
    return withResultsInPlace(this.shown.messages, local)
  }

  beginRequest() {
    this.openRequests++
    this.#isOutdated = true
    return ++this.requestCount
  }

  /**
   * @param {Call} call
   * @returns {Intent}
   */
  intentOf(call) {
    const target = targetOf(call)
    if (target.role === "user") this.#asked.add(target.id)
    const intent = intentOf(
      this.shown,
      { ...call, messages: this.inPlace(call.messages) },
      this.#asked,
    )
    const edit = this.#unsent.find(({ message }) => message.id === target.id)?.edit
    if (!edit?.message || intent.kind !== "ask") return intent
    return { ...edit, message: { ...target, id: edit.message.id } }
  }

  /**
   * Keeps the text of a refused request on the page.
   * @param {Call} call
   * @param {Intent} [intent]
   */
  keepUnsent(call, intent) {
    const message = call.messages.length ? targetOf(call) : undefined
    if (message?.role !== "user") return
    const stored = this.shown.messages.find(({ id }) => id === message.id)
    if (stored && isSame(stored, message)) return
    this.#unsent = this.#unsent.filter((other) => other.message.id !== message.id)
    if (!stored) {
      this.#unsent.push({ message, edit: intent?.kind === "edit" ? intent : undefined })
      return
    }
    // The stored question remains in the list, so its new text needs another id.
    const copy = { ...message, id: randomId() }
    this.#asked.add(copy.id)
    this.#unsent.push({ message: copy, edit: { kind: "edit", message } })
  }

  dropUnsent() {
    this.#unsent = []
  }

  /**
   * Notes that the SDK has received a whole answer.
   * @param {Message} answer
   * @param {number} request its number
   */
  addAnswer(answer, request) {
    this.shown = { ...this.shown, messages: [...this.shown.messages, answer], open: answer }
    this.lateResults.watch(answer)
    if (request === this.requestCount) this.#isOutdated = false
  }

  /**
   * The pending answers of the log, with those that only the page has.
   * @param {import("./view.js").View} view
   * @param {Message[]} local
   * @param {Message | undefined} open the last stored message
   */
  static answers(view, local, open) {
    const own = answersOf(open, local)
    const all = open && collectFitting(aiSdk, open, [...view.pending, ...own])
    return { own, all: all?.answers ?? [], message: /** @type {Message} */ (all?.message) }
  }

  /**
   * Brings the SDK's list up to date. Changes by `setMessages` remain until the chat changes.
   * Returns whether the list has gained answers, whether this page has given any, and the refusal
   * of results that came too late.
   *
   * @param {import("../client").SdkChat} chat
   * @param {import("./view.js").View} view
   */
  update(chat, view) {
    const given = chat.messages
    const local = this.inPlace(given)
    const base = /** @type {Message[]} */ (view.messagesBeforeAnswers())
    const open = base.at(-1)
    const { own, all, message } = Page.answers(view, local, open)
    const seen = runOf(view.last)
    const refusal = this.lateResults.refusalOf(base, local)
    const keepsList =
      !refusal &&
      !this.#isOutdated &&
      !this.hasUnsent &&
      seen === this.shown.seen &&
      isSameList(base.slice(0, -1), this.shown.messages.slice(0, -1)) &&
      open !== undefined &&
      isEqual(open, this.shown.open) &&
      !isSameList(this.shown.messages, local)
    const known = answersOf(open, given)
    const hasNews = all.some((answer) => !known.some((other) => isEqual(answer, other)))

    this.#isOutdated = false
    this.#unsent = this.#unsent.filter((unsent) => !base.some(({ id }) => id === unsent.message.id))
    this.shown = { seen, messages: /** @type {Message[]} */ (view.messages()), open }
    this.lateResults.watch(open)
    if (keepsList && (hasNews || local !== given)) {
      const answered = hasNews ? message : undefined
      chat.messages = local.map((other) => (other.id === answered?.id ? answered : other))
    } else if (!keepsList) {
      const stored = open ? [...base.slice(0, -1), message] : []
      chat.messages = [...stored, ...this.#unsent.map((unsent) => unsent.message)]
    }
    return { hasNews, hasAnswered: own.length > 0, refusal }
  }
}

exports.Page = Page
