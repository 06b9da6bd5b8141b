// @ts-check
// One request. Each wait for it has a time limit, and ends at once when the request is closed.
"use strict"

const { join } = require("./content.js")

class Connection {
  #aborter = new AbortController()
  /** @type {(reason: unknown) => void} */
  #interrupt = () => {}
  /** @type {ReadableStreamDefaultReader<Uint8Array> | undefined} */
  #body
  #idleMs
  #limitMs
  /** @type {Response | undefined} */
  response

  /** @param {number} idleMs */
  constructor(idleMs) {
    this.#idleMs = this.#limitMs = idleMs
  }

  /**
   * @param {URL} url
   * @param {RequestInit} init
   * @param {number} firstByteMs the limit until the body begins
   */
  async open(url, init, firstByteMs) {
    this.#limitMs = firstByteMs
    // A browser's cache may hold the pages of an earlier stream with this name.
    const uncached = { ...init, cache: /** @type {const} */ ("no-store") }
    this.response = await this.wait(fetch(url, { ...uncached, signal: this.#aborter.signal }))
    this.#body = this.response.body?.getReader()
    return this.response
  }

  /** @param {number} limitMs shortens the limit for the next piece of the body */
  expectWithin(limitMs) {
    this.#limitMs = Math.min(this.#limitMs, limitMs)
  }

  /** Returns the next piece of the body, or nothing at its end. */
  async read() {
    const piece = this.#body && (await this.wait(this.#body.read()))
    this.#limitMs = this.#idleMs
    return piece?.value
  }

  /** Returns the rest of the body, or its beginning if it exceeds the limit. */
  async readAll(maxBytes = Infinity) {
    const pieces = []
    for (let piece, size = 0; size < maxBytes && (piece = await this.read()); size += piece.length)
      pieces.push(piece)
    return join(pieces)
  }

  /**
   * @template T
   * @param {T | Promise<T>} promise
   * @returns {Promise<T>}
   */
  async wait(promise) {
    const { signal } = this.#aborter
    const giveUp = () => this.close(new Error(`nothing has arrived for ${this.#limitMs} ms`))
    const timer = setTimeout(giveUp, this.#limitMs)
    try {
      return await new Promise((resolve, reject) => {
        this.#interrupt = reject
        if (signal.aborted) reject(signal.reason)
        Promise.resolve(promise).then(resolve, reject)
      })
    } finally {
      clearTimeout(timer)
    }
  }

  /** @param {unknown} [reason] rejects the current wait, and all later ones */
  close(reason) {
    this.#interrupt(reason)
    this.#aborter.abort(reason)
  }
}

module.exports = { Connection }
