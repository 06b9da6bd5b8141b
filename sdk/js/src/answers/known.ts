// The messages that a page has received from its routes, or has sent to them. Where the page's list
// differs from these, the application has changed it. No I/O.

import type { Message } from "./message.ts"
import { SavedMessages } from "./saved.ts"
import { contentOf, partsOf, withShown } from "./unsaved.ts"

/**
 * The outline of a message: the content that is compared to detect an edit. An approval or a tool's
 * result is not an edit, so the outline contains only the id of each tool call.
 */
const outlineOf = (message: Message) =>
  contentOf({ parts: partsOf(message).map((part) => part?.toolCallId ?? part) })

const outlinesOf = (messages: readonly Message[]): Map<string, string | undefined> =>
  new Map(messages.map((it) => [it.id, outlineOf(it)]))

export class KnownMessages {
  /** The outline of each message, by id. An answer has none while a stream may still change it. */
  #outlines
  /** The ids of the questions that the history may lack. */
  #unconfirmed = new Set()
  /** The outline of each question that the route has refused for its content or size, by id. */
  #refused = new Map()
  /** The id of the last message in the newest refused request. */
  #lastRefused = ""
  /** The known messages that the history contains. */
  saved

  constructor(messages: readonly Message[]) {
    this.#outlines = outlinesOf(messages)
    this.saved = new SavedMessages(messages)
  }

  /** Whether the page shows a question that the history may lack. */
  get hasUnsent() {
    return this.#unconfirmed.size > 0
  }

  /** Notes a request. Returns the members of its body that `mergeQuestion` needs. */
  onRequest(shown: readonly Message[]) {
    const seen = [...this.#outlines.keys()]
    const sent = this.#withdrawRefused(shown)
    const members = { messages: sent, seen, removed: this.#changedIn(sent) }
    const last = sent[sent.length - 1]
    if (last && last.role !== "assistant" && !this.#outlines.has(last.id)) {
      this.#outlines.set(last.id, outlineOf(last))
      this.#unconfirmed.add(last.id)
    }
    return members
  }

  /** The route has refused a request. Any of its new or edited questions may be the cause. */
  onRefusal(sent: readonly Message[]) {
    this.#lastRefused = sent[sent.length - 1]?.id
    for (const question of sent.filter(({ role }) => role === "user")) {
      const outline = outlineOf(question)
      if (this.#unconfirmed.has(question.id) || this.#outlines.get(question.id) !== outline)
        this.#refused.set(question.id, outline)
    }
  }

  /** The route has stored a request with its changes. */
  onStored(sent: readonly Message[]) {
    this.#outlines = outlinesOf(sent)
    this.#unconfirmed.clear()
    this.saved = new SavedMessages(sent)
    for (const { id } of sent) this.#refused.delete(id)
  }

  /** @param id of an answer that begins or continues */
  onAnswer(id: string) {
    this.#outlines.set(id, undefined)
  }

  /** The streams have ended, so each later change of their answers is an edit. */
  onEnd(shown: readonly Message[]) {
    for (const message of shown) {
      const wasStreamed = this.#outlines.has(message.id) && !this.#outlines.get(message.id)
      if (wasStreamed) this.#outlines.set(message.id, outlineOf(message))
    }
  }

  /**
   * Returns the list to show for a loaded history. Questions that were not stored remain in it. The
   * application's edits and removals remain too, unless another device has changed the chat. In
   * that case, the route would refuse them.
   * @param hasRead whether the page has read the newest answer
   */
  onHistory(history: readonly Message[], shown: readonly Message[], hasRead: boolean) {
    const isOutdated = history.some((message) => this.#isNews(message))
    const changed = new Set(isOutdated ? [] : this.#changedIn(shown))
    const stored = hasRead ? withShown(history, shown) : history
    const storedIds = new Set(stored.map(({ id }) => id))
    const unsent = shown.filter(({ id }) => this.#unconfirmed.has(id) && !storedIds.has(id))
    this.#outlines = outlinesOf([...stored, ...unsent])
    this.#unconfirmed = new Set(unsent.map(({ id }) => id))
    this.saved = new SavedMessages(history)
    // A route may store a question and then refuse it. It has accepted any other stored question.
    const endsRefused = history[history.length - 1]?.id === this.#lastRefused
    for (const message of endsRefused ? history.slice(0, -1) : history)
      if (this.#isRefused(message)) this.#refused.delete(message.id)
    const kept = stored.flatMap((message) =>
      changed.has(message.id) ? shown.filter(({ id }) => id === message.id) : [message],
    )
    return [...kept, ...unsent]
  }

  #isRefused(message?: Message) {
    const outline = this.#refused.get(message?.id)
    return Boolean(message && outline && outline === outlineOf(message))
  }

  /** Returns the list without refused questions, unless the user retries them. */
  #withdrawRefused(shown: readonly Message[]) {
    if (this.#isRefused(shown[shown.length - 1])) return [...shown]
    const last = shown.find(({ id }) => id === this.#lastRefused)
    if (last && this.#isRefused(last)) this.#undoEdit(last, shown)
    // Only the request's own question counts as removed, and only while it has no answer. If the
    // history has another one, the next load restores its stored text.
    for (const [at, message] of shown.entries()) {
      const isRemoved = message.id === this.#lastRefused && shown[at + 1]?.role !== "assistant"
      if (this.#isRefused(message) && !isRemoved) this.#outlines.delete(message.id)
    }
    return shown.filter((message) => !this.#isRefused(message))
  }

  /**
   * A refused edit must not remove its original or the later turns. The page forgets them, so the
   * next load restores them.
   */
  #undoEdit(question: Message, shown: readonly Message[]) {
    const original = this.#outlines.get(question.id)
    if (!original || original === outlineOf(question)) return
    const ids = [...this.#outlines.keys()]
    const others = new Set(shown.filter((it) => it !== question).map(({ id }) => id))
    for (const id of ids.slice(ids.indexOf(question.id)))
      if (!others.has(id)) this.#outlines.delete(id)
  }

  /**
   * Whether a stored message is new to the page, or was edited elsewhere. Answers are compared only
   * by id, because a route may store other parts than the page has built.
   */
  #isNews(message: Message) {
    if (!this.#outlines.has(message.id)) return true
    return message.role !== "assistant" && this.#outlines.get(message.id) !== outlineOf(message)
  }

  /** The ids of the messages that the application has removed or edited. */
  #changedIn(shown: readonly Message[]) {
    const current = outlinesOf(shown)
    return [...this.#outlines]
      .filter(([id, outline]) => !current.has(id) || (outline && outline !== current.get(id)))
      .map(([id]) => id)
  }
}
