// The list of one `Chat` of the AI SDK, and the stored state on which it is based. It outlives a
// transport, because React makes a new transport whenever an option changes.

import { uniqueId } from "../../core/random.ts"
import type { Message } from "../../answers/message.ts"
import { ChatError } from "../error.ts"
import { aiSdk } from "../formats/ai-sdk.ts"
import { isEqual } from "../json.ts"
import { collectFitting } from "../pending.ts"
import { lastIdOf, runOf } from "../records.ts"
import {
  answersOf,
  intentOf,
  isSame,
  isSameList,
  targetOf,
  type Intent,
  type Shown,
} from "./intents.ts"
import { LateResults } from "./late-results.ts"
import { withResultsInPlace } from "./repeated-ids.ts"
import type { SdkChat, TransportCall as Call } from "./types.ts"
import type { View } from "./view.ts"

/** A request, with the newest run and the last message that its user had seen. */
export type Request = Intent & Pick<Shown, "seen" | "lastSeen">

/** A refused question, as the page shows it after the stored messages. */
interface Unsent {
  message: Message
  /** The request that `regenerate()` repeats. It must not drop the turns that have come since. */
  edit?: Request
  /** Whether the list has contained it since the last request, so that only the page can drop it. */
  isListed?: boolean
}

const isStoredIn = (stored: Message[], { message, edit }: Unsent) =>
  stored.some(
    (other) =>
      other.id === message.id || (other.id === edit?.message?.id && isSame(other, edit.message)),
  )

/** By the function `sendMessage`, which identifies a `Chat` behind each kind of wrapper. */
const pages: WeakMap<Function, Page> = new WeakMap()

export class Page {
  #url
  shown: Shown = { seen: null, messages: [] }
  #unsent: Unsent[] = []
  #asked = new Set<string>()
  /** Whether the list differs from `shown` by a request, and not only by the page's own changes. */
  #isOutdated = true
  /** Requests of the SDK whose chunks have not ended. */
  openRequests = 0
  /** Requests of the SDK so far. */
  requestCount = 0
  /** The newest refusal, until the user asks again or clears it. */
  refusal: Error | undefined
  /** The newest run of this tab: the calls that the SDK has received, and whether it has the end. */
  fed = { run: "", calls: new Set(), isWhole: false }
  lateResults = new LateResults()

  constructor(url: string) {
    this.#url = url
  }

  /** The page of a chat. A chat that is new at this URL adopts `fresh`. */
  static of(chat: SdkChat, fresh: Page) {
    const known = pages.get(chat.sendMessage)
    if (known && known.#url === fresh.#url) return known
    // A page may be rendered with the messages of `load`.
    const { messages } = chat
    if (!fresh.openRequests)
      fresh.shown = { seen: null, lastSeen: lastIdOf(messages), messages, open: messages.at(-1) }
    pages.set(chat.sendMessage, fresh)
    return fresh
  }

  /** The members by which a new request says what its user has seen. */
  get basis() {
    const { seen, lastSeen } = this.shown
    return { seen, lastSeen }
  }

  get hasUnsent() {
    return this.#unsent.length > 0
  }

  /** Whether a question has found no response, so that it may still be stored. */
  get isInDoubt() {
    const { refusal } = this
    return this.hasUnsent && refusal instanceof ChatError && refusal.code === "unavailable"
  }

  /** The page's list, with each result at the call that it answers. */
  inPlace(local: Message[]) {
    return withResultsInPlace(this.shown.messages, local)
  }

  beginRequest() {
    this.openRequests++
    this.#isOutdated = true
    return ++this.requestCount
  }

  requestOf(call: Call): Request {
    const target = targetOf(call)
    if (target.role === "user") this.#asked.add(target.id)
    const intent = intentOf(
      this.shown,
      { ...call, messages: this.inPlace(call.messages) as Call["messages"] },
      this.#asked,
    )
    // For the other kinds, the SDK itself has shortened the list.
    if (intent.kind === "ask" || intent.kind === "continue") this.#forgetRemoved(call.messages)
    const edit = this.#unsent.find(({ message }) => message.id === target.id)?.edit
    if (!edit?.message || intent.kind !== "ask") return { ...intent, ...this.basis }
    return { ...edit, message: { ...target, id: edit.message.id } }
  }

  /** Keeps the text of a refused request on the page. */
  keepUnsent(call: Call, request?: Request) {
    const message = call.messages.length ? targetOf(call) : undefined
    if (message?.role !== "user") return
    const stored = this.shown.messages.find(({ id }) => id === message.id)
    if (stored && isSame(stored, message)) return
    this.#unsent = this.#unsent.filter(
      (other) => other.message.id !== message.id && other.edit?.message?.id !== message.id,
    )
    if (!stored) {
      this.#unsent.push({ message, edit: request?.kind === "edit" ? request : undefined })
      return
    }
    // The stored question remains in the list, so its new text needs another id.
    const copy = { ...message, id: uniqueId() }
    const { seen, lastSeen } = request ?? this.shown
    this.#asked.add(copy.id)
    this.#unsent.push({ message: copy, edit: { kind: "edit", message, seen, lastSeen } })
  }

  /** Forgets the refused questions that the page has removed from its list. */
  #forgetRemoved(local: Message[]) {
    this.#unsent = this.#unsent.filter(
      ({ message, isListed }) => !isListed || local.some(({ id }) => id === message.id),
    )
  }

  /** Notes that the SDK or the transport may replace the list. */
  unlist() {
    for (const unsent of this.#unsent) unsent.isListed = false
  }

  dropUnsent() {
    this.#unsent = []
  }

  /**
   * Notes that the SDK has received a whole answer.
   * @param request its number
   */
  addAnswer(answer: Message, request: number) {
    this.shown = { ...this.shown, messages: [...this.shown.messages, answer], open: answer }
    this.lateResults.watch(answer)
    if (request === this.requestCount) this.#isOutdated = false
  }

  /**
   * The pending answers of the log, with those that only the page has.
   * @param open the last stored message
   */
  static answers(view: View, local: Message[], open: Message | undefined) {
    const own = answersOf(open, local)
    const all = open && collectFitting(aiSdk, open, [...view.pending, ...own])
    return { own, all: all?.answers ?? [], message: all?.message as Message }
  }

  /**
   * Brings the SDK's list up to date. Changes by `setMessages` remain until the chat changes.
   * Returns whether the list has gained answers, whether this page has given any, and the refusal
   * of results that came too late.
   */
  update(chat: SdkChat, view: View) {
    const given = chat.messages
    const local = this.inPlace(given)
    this.#forgetRemoved(given)
    const base = view.messagesBeforeAnswers()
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
    this.#unsent = this.#unsent.filter((unsent) => !isStoredIn(base, unsent))
    this.shown = { seen, lastSeen: lastIdOf(base), messages: view.messages(), open }
    this.lateResults.watch(open)
    if (keepsList && (hasNews || local !== given)) {
      const answered = hasNews ? message : undefined
      chat.messages = local.map((other) => (other.id === answered?.id ? answered : other))
    } else if (!keepsList) {
      const stored = open ? [...base.slice(0, -1), message] : []
      chat.messages = [...stored, ...this.#unsent.map((unsent) => unsent.message)]
      for (const unsent of this.#unsent) unsent.isListed = true
    }
    return { hasNews, hasAnswered: own.length > 0, refusal }
  }
}
