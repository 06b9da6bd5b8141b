// @ts-check
// Gives the acknowledged appends of a writer to the readers in its process, so that they need not
// read them back.
"use strict"

const { byteLength } = require("./text.js")
const { canShare } = require("./transport.js")

/** @typedef {import("./lives.js").Incarnation} Incarnation */

/**
 * @typedef {object} Listener
 * @property {string} offset
 * @property {(text: string, offset: string, isClosed: boolean) => void} accept
 * @property {(error?: unknown) => void} detach makes it continue at the server, or fail
 */

/** @type {Map<string, Feed>} */
const feeds = new Map()

/**
 * A reader with other credentials stays with the server, which ends it if they expire.
 * @param {Incarnation} incarnation
 */
const keyOf = ({ id, stream }) => JSON.stringify([id, stream.url, stream.headers])

/**
 * The second half of an offset of Streamkeeper counts bytes. `Number` is slow for 16 digits.
 * @param {string} offset
 */
function position(offset) {
  let bytes = 0
  for (let at = 17; at < offset.length; at++) bytes = 10 * bytes + offset.charCodeAt(at) - 48
  return bytes
}

class Feed {
  #key
  #isJson
  /** @type {Set<Listener>} */
  listeners = new Set()
  isOpen = false

  /**
   * @param {Incarnation} incarnation
   * @param {() => void} alert makes the writer check its stream now
   */
  constructor(incarnation, alert) {
    this.alert = alert
    this.#key = keyOf(incarnation)
    this.#isJson = incarnation.contentType.startsWith("application/json")
    /** The end of the last append whose position is known. */
    this.offset = incarnation.offset
  }

  /** Takes listeners from now on. */
  open() {
    this.isOpen = true
    if (canShare) feeds.set(this.#key, this)
  }

  /**
   * The feed of a stream that this process writes.
   * @param {Incarnation} incarnation
   */
  static of(incarnation) {
    return feeds.get(keyOf(incarnation))
  }

  /**
   * @param {string} text
   * @param {string | undefined} offset its end, if that is known
   * @param {boolean} isClosed
   */
  publish(text, offset, isClosed) {
    if (!offset) return this.detach()
    const start = this.offset
    this.offset = offset
    if (!this.listeners.size) return
    // The server stores JSON without its brackets, and with a separator after each message.
    const length = byteLength(text) - (text && this.#isJson ? 1 : 0)
    // Otherwise there is data in between that only the server has.
    if (position(offset) - position(start) !== length) return this.detach()
    for (const listener of this.listeners) {
      if (listener.offset === start) listener.accept(text, offset, isClosed)
      else if (listener.offset !== offset) listener.detach()
    }
  }

  /** @param {unknown} [error] */
  detach(error) {
    for (const listener of this.listeners) listener.detach(error)
  }

  close() {
    this.isOpen = false
    if (feeds.get(this.#key) === this) feeds.delete(this.#key)
    this.detach()
  }
}

exports.Feed = Feed
