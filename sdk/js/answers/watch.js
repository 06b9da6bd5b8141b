// @ts-check
// Lets a reader outlast its client, until the writer's next sign of life.
//
// Only a reader notices a dead writer, after `deadAfter` of silence. If a client reconnects more
// often, each of its readers would begin that time again, and none would reach its end.
"use strict"

const { canShare } = require("../client/transport.js")

/** The answers that have such a reader. One is enough, however many clients leave. */
const watched = new Set()

class Watch {
  #ended = new AbortController()
  /** @type {string | undefined} */
  #key
  /** Aborted when the reader should end. */
  signal = this.#ended.signal

  /**
   * @param {import("../client/lives.js").Incarnation} incarnation
   * @param {AbortSignal} left aborted when the client leaves
   */
  constructor({ id, stream }, left) {
    const key = JSON.stringify([id, stream.url, stream.headers])
    const onLeave = () => {
      if (!canShare || watched.has(key)) return this.end()
      this.#key = key
      watched.add(key)
    }
    left.addEventListener("abort", onLeave, { signal: this.signal })
  }

  end() {
    watched.delete(this.#key)
    this.#key = undefined
    this.#ended.abort()
  }
}

module.exports = { Watch }
