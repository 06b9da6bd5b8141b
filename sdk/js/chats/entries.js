// @ts-check
// What turns derive from each earlier message. It is computed once, at its first use.
"use strict"

const { byteLength } = require("../client/text.js")
const { isEqual } = require("./json.js")
const { withQuotes } = require("./quotes.js")

/** @typedef {import("./records.js").Format} Format */
/** @typedef {import("./records.js").Message} Message */

/**
 * A stored message and its forms. The states of a chat share it while they contain the message.
 * A chat has one format, whose methods are pure, so a form never becomes outdated.
 */
class Entry {
  #message
  /** @type {Message | undefined} */
  #repaired
  /** @type {Message[] | undefined} */
  #prompt
  /** @type {number | undefined} */
  #size

  /** @param {Message} message */
  constructor(message) {
    this.#message = message
  }

  /**
   * The message without open parts. It is the stored object if that has none.
   * @param {Format} format
   * @returns {Message}
   */
  repaired(format) {
    if (this.#repaired) return this.#repaired
    const repaired = format.repair(this.#message)
    return (this.#repaired = isEqual(repaired, this.#message) ? this.#message : repaired)
  }

  /**
   * The message as the model receives it. Empty if nothing remains of it.
   * @param {Format} format
   */
  prompt({ forModel }) {
    this.#prompt ??= withQuotes(this.#message).flatMap((it) => forModel?.(it) ?? [it])
    return this.#prompt
  }

  /** The bytes of the message in a record. */
  size() {
    this.#size ??= byteLength(JSON.stringify(this.#message))
    return this.#size
  }
}

exports.Entry = Entry
