// @ts-check
// The messages that the history is known to contain, so that a request with the option
// `onlyChanges` can leave them out. No I/O.
//
// A response does not say whether the route has saved its answer. So the next request repeats a
// small turn, and after a large one the page loads the history to find out.
"use strict"

const { partsOf } = require("./unsaved.js")

/** @typedef {import("./unsaved.js").Message} Message */
/** @typedef {{ messages: Message[], seen: string[], removed: string[] }} Members */

/** In characters of JSON. It is well below Express's default limit of 100 kB for a body. */
const SMALL_TURN = 16_000

/**
 * The states of a message's tool calls, which change with each approval or result.
 * @param {Message} message
 */
const callsOf = (message) =>
  partsOf(message)
    .flatMap((part) => (part?.toolCallId ? [part.state] : []))
    .join()

class SavedMessages {
  /** The result of `callsOf` for each saved message, by id. */
  #calls
  /** The id of the page's own answer, if it was completed after these messages. */
  #completed = ""

  /** @param {readonly Message[]} messages */
  constructor(messages) {
    this.#calls = new Map(messages.map((message) => [message.id, callsOf(message)]))
  }

  /** @param {string} id */
  onCompleted(id) {
    this.#completed = id
  }

  /**
   * Whether the page's completed answer and its question are too large to be repeated.
   * @param {readonly Message[]} shown
   */
  hasLargeTurn(shown) {
    const at = shown.findIndex(({ id }) => id === this.#completed)
    return at > 0 && JSON.stringify([shown[at - 1], shown[at]]).length > SMALL_TURN
  }

  /**
   * Reduces the members of a request to those that `mergeQuestion` needs.
   * @param {Members} members
   * @returns {Members}
   */
  changesIn({ messages, seen, removed }) {
    const start = this.#startOfUnsaved(messages)
    const changes = messages.filter(({ id }, at) => at >= start || removed.includes(id))
    const affected = new Set([...removed, ...changes.map(({ id }) => id)])
    const first = seen.findIndex((id) => affected.has(id))
    return { messages: changes, seen: first < 0 ? [] : seen.slice(first), removed }
  }

  /** @param {readonly Message[]} messages */
  #startOfUnsaved(messages) {
    const presumed = this.hasLargeTurn(messages) ? this.#completed : undefined
    /** @param {Message} message */
    const isSaved = (message) =>
      message.id === presumed || this.#calls.get(message.id) === callsOf(message)
    let start = messages.length - 1
    while (start > 0 && !isSaved(messages[start - 1])) start--
    // The route adds an answer only if it comes with its question.
    const first = messages[start]
    return first?.role === "assistant" && !this.#calls.has(first.id) ? start - 1 : start
  }
}

module.exports = { SavedMessages }
