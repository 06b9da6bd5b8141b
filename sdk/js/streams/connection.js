// @ts-check
// One request. Each wait for it has a time limit, and ends at once when the request is closed.
"use strict"

const { MAX_REDIRECTS, redirectOf } = require("../client/responses.js")
const { join } = require("./content.js")

/** @typedef {{ read(): Promise<{ value?: Uint8Array }> }} Pieces */

/**
 * @typedef {object} Outgoing
 * @property {Headers} configured the application's headers, which go to no other origin
 * @property {Record<string, string>} own the reader's headers
 * @property {RequestInit["credentials"]} credentials
 */

/**
 * The `fetch` of React Native has no `body`, and resolves only when all of it has arrived.
 * @param {Response} response
 * @returns {Pieces}
 */
function piecesOf(response) {
  if (response.body) return response.body.getReader()
  let isRead = false
  async function read() {
    if (isRead) return {}
    isRead = true
    return { value: new Uint8Array(await response.arrayBuffer()) }
  }
  return { read }
}

class Connection {
  #aborter = new AbortController()
  /** @type {(reason: unknown) => void} */
  #interrupt = () => {}
  /** @type {Pieces | undefined} */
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
   * @param {Outgoing} outgoing
   * @param {number} firstByteMs the limit until the body begins
   */
  async open(url, outgoing, firstByteMs) {
    this.#limitMs = firstByteMs
    this.response = await this.#send(url, outgoing)
    this.#body = piecesOf(this.response)
    return this.response
  }

  /**
   * Follows redirects, which a browser hides unless it may follow them itself.
   * @param {URL} url
   * @param {Outgoing} outgoing
   */
  async #send(url, { configured, own, credentials }) {
    // A browser's cache may hold the pages of an earlier stream with this name.
    /** @type {RequestInit} */
    const init = { credentials, cache: "no-store", signal: this.#aborter.signal }
    for (let target = url, redirects = 0; ; redirects++) {
      const headers = new Headers(target.origin === url.origin ? configured : {})
      for (const [name, value] of Object.entries(own)) headers.set(name, value)
      const response = await this.wait(fetch(target, { ...init, headers, redirect: "manual" }))
      if (response.type === "opaqueredirect") {
        if (configured.keys().next().done) return this.wait(fetch(target, { ...init, headers }))
        throw new Error("a redirect could pass `headers` to another origin. Use the final URL")
      }
      const next = redirectOf(target, response)
      if (!next || redirects === MAX_REDIRECTS) return response
      target = next
    }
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
