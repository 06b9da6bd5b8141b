// @ts-check
// The four routes of one chat, as a page calls them. Each request carries the page's login.
"use strict"

const { parseObject } = require("../client/text.js")
const { Splitter, dataOf } = require("./events.js")
const { HISTORY_HEADER } = require("./fingerprint.js")
const { createResumable } = require("./resumable.js")
const { ResumeError } = require("./resume-error.js")

/** @typedef {AsyncGenerator<Record<string, any>, void>} Chunks */

class Routes {
  #api
  #url
  #options
  #resumable
  watcher

  /**
   * @param {string} id
   * @param {import("./transport").AnswerTransportOptions} options
   */
  constructor(id, options) {
    const { api = "/api/chat" } = options
    this.#api = String(api)
    this.#url = (path = "") => this.#api.replace(/\/?(?=\?|$)/, `/${encodeURIComponent(id)}${path}`)
    this.#options = options
    const own = { ...options, fetch: this.#fetch }
    const { resumable, watcher } = createResumable(this.#url("/stream"), own)
    this.#resumable = resumable
    this.watcher = watcher
  }

  /** The id of the answer that `ask` or `resume` has received. */
  get answer() {
    return this.#resumable.answer
  }

  /**
   * @param {object} body
   * @param {RequestInit["headers"]} given
   * @param {AbortSignal} signal
   */
  async ask(body, given, signal) {
    const headers = new Headers(given)
    headers.set("Content-Type", "application/json")
    const init = { method: "POST", headers, body: JSON.stringify(body), signal }
    const response = await checked(await this.#resumable(this.#api, init))
    return { chunks: chunksOf(response), history: response.headers.get(HISTORY_HEADER) }
  }

  /** @param {AbortSignal} signal */
  async resume(signal) {
    const init = { cache: /** @type {const} */ ("no-store"), signal }
    return chunksOf(await checked(await this.#resumable(this.#url("/stream"), init)))
  }

  /**
   * @param {AbortSignal} signal
   * @returns {Promise<import("./unsaved.js").Message[]>}
   */
  async load(signal) {
    const response = await checked(await this.#fetch(this.#url(), { cache: "no-store", signal }))
    const history = parseObject(await response.text())
    if (signal.aborted) throw signal.reason
    if (Array.isArray(history) && history.every((it) => typeof it?.id === "string")) return history
    throw new ResumeError("refused", `${this.#url()} must return a JSON array of messages.`)
  }

  /** @param {string} answer */
  async stop(answer) {
    const url = this.#url("/stop")
    const query = `${url.includes("?") ? "&" : "?"}answer=${answer}`
    await checked(await this.#fetch(url + query, { method: "POST" }))
  }

  /** @type {typeof fetch} */
  #fetch = async (url, init) => {
    const { headers: common, credentials, fetch: send = fetch } = this.#options
    const headers = new Headers(typeof common === "function" ? await common() : common)
    new Headers(init?.headers).forEach((value, name) => headers.set(name, value))
    return send(url, { ...init, headers, credentials })
  }
}

/**
 * Throws the text of a failed response with its `statusCode`, as the AI SDK's own transport does.
 * @param {Response} response
 */
async function checked(response) {
  const { ok, status, headers } = response
  if (ok) return response
  const text = await response.text().catch(() => "")
  const isReadable = text && !headers.get("content-type")?.startsWith("text/html")
  const message = isReadable ? text : `The request has failed (status ${status}).`
  throw Object.assign(new Error(message), { statusCode: status })
}

/**
 * @param {Response} response
 * @returns {Chunks}
 */
async function* chunksOf({ body }) {
  const reader = body?.getReader()
  const decoder = new TextDecoder()
  const splitter = new Splitter()
  for (let piece; (piece = await reader?.read()) && !piece.done;) {
    const blocks = splitter.push(decoder.decode(piece.value, { stream: true }))
    for (const chunk of blocks.map(dataOf)) if (chunk?.type) yield chunk
  }
}

module.exports = { Routes }
