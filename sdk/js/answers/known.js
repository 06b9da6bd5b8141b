// @ts-check
// The messages that a page has received from its routes, or has sent to them. Where the page's list
// differs from these, the application has changed it. No I/O.
"use strict"

const { contentOf, partsOf, withUnsaved } = require("./unsaved.js")

/** @typedef {import("./unsaved.js").Message} Message */

/**
 * The outline of a message: the content that is compared to detect an edit. An approval or a tool's
 * result is not an edit, so the outline contains only the id of each tool call.
 * @param {Message} message
 */
const outlineOf = (message) =>
  contentOf({ parts: partsOf(message).map((part) => part?.toolCallId ?? part) })

/**
 * @param {readonly Message[]} messages
 * @returns {Map<string, string | undefined>}
 */
const outlinesOf = (messages) => new Map(messages.map((it) => [it.id, outlineOf(it)]))

class KnownMessages {
  /** The outline of each message, by id. An answer has none while a stream may still change it. */
  #outlines
  /** The ids of the questions that the history may lack. */
  #unconfirmed = new Set()

  /** @param {readonly Message[]} messages */
  constructor(messages) {
    this.#outlines = outlinesOf(messages)
  }

  /** Whether the page shows a question that the history may lack. */
  get hasUnsent() {
    return this.#unconfirmed.size > 0
  }

  /**
   * Notes a request. Returns the members of its body that `mergeQuestion` needs.
   * @param {readonly Message[]} sent
   */
  onRequest(sent) {
    const members = { seen: [...this.#outlines.keys()], removed: this.#changedIn(sent) }
    const last = sent[sent.length - 1]
    if (last && last.role !== "assistant" && !this.#outlines.has(last.id)) {
      this.#outlines.set(last.id, outlineOf(last))
      this.#unconfirmed.add(last.id)
    }
    return members
  }

  /**
   * The route has stored a request with its changes.
   * @param {readonly Message[]} sent
   */
  onStored(sent) {
    this.#outlines = outlinesOf(sent)
    this.#unconfirmed.clear()
  }

  /** @param {string} id of an answer that begins or continues */
  onAnswer(id) {
    this.#outlines.set(id, undefined)
  }

  /**
   * The streams have ended, so each later change of their answers is an edit.
   * @param {readonly Message[]} shown
   */
  onEnd(shown) {
    for (const message of shown) {
      const wasStreamed = this.#outlines.has(message.id) && !this.#outlines.get(message.id)
      if (wasStreamed) this.#outlines.set(message.id, outlineOf(message))
    }
  }

  /**
   * Returns the list to show for a loaded history. Questions that were not stored remain in it. The
   * application's edits and removals remain too, unless another device has changed the chat. In
   * that case, the route would refuse them.
   *
   * @param {readonly Message[]} history
   * @param {readonly Message[]} shown
   * @param {boolean} hasRead whether the page has read the newest answer
   */
  onHistory(history, shown, hasRead) {
    const isOutdated = history.some((message) => this.#isNews(message))
    const changed = new Set(isOutdated ? [] : this.#changedIn(shown))
    const stored = hasRead ? withUnsaved(history, shown) : history
    const storedIds = new Set(stored.map(({ id }) => id))
    const unsent = shown.filter(({ id }) => this.#unconfirmed.has(id) && !storedIds.has(id))
    this.#outlines = outlinesOf([...stored, ...unsent])
    this.#unconfirmed = new Set(unsent.map(({ id }) => id))
    const kept = stored.flatMap((message) =>
      changed.has(message.id) ? shown.filter(({ id }) => id === message.id) : [message],
    )
    return [...kept, ...unsent]
  }

  /**
   * Whether a stored message is new to the page, or was edited elsewhere. Answers are compared only
   * by id, because a route may store other parts than the page has built.
   * @param {Message} message
   */
  #isNews(message) {
    if (!this.#outlines.has(message.id)) return true
    return message.role !== "assistant" && this.#outlines.get(message.id) !== outlineOf(message)
  }

  /**
   * The ids of the messages that the application has removed or edited.
   * @param {readonly Message[]} shown
   */
  #changedIn(shown) {
    const current = outlinesOf(shown)
    return [...this.#outlines]
      .filter(([id, outline]) => !current.has(id) || (outline && outline !== current.get(id)))
      .map(([id]) => id)
  }
}

module.exports = { KnownMessages }
