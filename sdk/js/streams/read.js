// @ts-check
// Sends the requests of a reader, until it is finished or cancelled, or the server refuses.
"use strict"

const { isControlFlow } = require("../client/error.js")
const { EventParser } = require("../client/events.js")
const { sleep } = require("../client/time.js")
const { Connection } = require("./connection.js")
const { Detour, StreamError, errorOf } = require("./error.js")
const { Retries, retryAfterMs } = require("./retries.js")

/** @typedef {import("./index").ReadOptions} Options */
/** @typedef {import("./index").Renewable<string | URL>} Address */
/** @typedef {StreamError | Detour | undefined} Failure */
/** @typedef {{ firstByteMs: number, isLive?: boolean, accept?: string }} Plan */

/**
 * @template Batch
 * @typedef {object} Reader
 * @property {string} offset
 * @property {boolean} isFinished
 * @property {(query: URLSearchParams, idleMs: number) => Plan} prepare completes the
 *   query of the next request
 * @property {(response: Response) => "page" | "events" | undefined} formOf nothing if a successful
 *   response is not the server's
 * @property {(headers: Headers, body: Uint8Array) => Batch | undefined} takePage
 * @property {(event: import("../client/events.js").ServerEvent) => Batch | undefined} takeEvent
 * @property {(failure: Failure, hasResponse: boolean, isInsideEvent: boolean) =>
 *   { failure: Failure, mayRetry?: boolean }} end learns how a request has ended, and interprets it
 */

/** Three keep-alive comments of the server. */
const IDLE_MS = 45_000
/** Twice this time still fits into a timer. */
const LONGEST_IDLE_MS = 1e9
const MAX_ERROR_BYTES = 1 << 16

/**
 * Outside of browsers, most of these members are missing.
 * @type {Record<string, any>}
 */
const scope = globalThis

/** @param {string | URL} url */
function parseUrl(url) {
  // A page would take "undefined" or "[object Promise]" for a relative URL.
  const isUrl = typeof url === "string" || Boolean(url?.href)
  const parsed = isUrl && new URL(url, scope.document?.baseURI ?? scope.location?.href)
  if (parsed && /^https?:$/.test(parsed.protocol) && !parsed.username && !parsed.password)
    return parsed
  throw new TypeError("`url` must be an HTTP or HTTPS URL without a user name or password")
}

/** @param {unknown} value */
const renew = (value) => (typeof value === "function" ? value() : value)

/**
 * The signals of React Native have neither this method nor a reason.
 * @param {AbortSignal | undefined} signal
 */
function throwIfAborted(signal) {
  if (!signal?.aborted) return
  throw signal.reason ?? Object.assign(new Error("The read was aborted."), { name: "AbortError" })
}

/** @param {import("./index").Status} status */
const warn = ({ error }) => error && console.warn(`Trying again. ${error.message}`)

/** @template Batch */
class Session {
  #reader
  #url
  #options
  #idleMs
  #retries = new Retries()
  /** @type {Connection | undefined} */
  #connection
  /** @type {AbortController | undefined} */
  #pause
  /** @type {Plan | undefined} */
  #plan
  /** The URL without its query, which may contain a credential. */
  #name = "the stream"
  /**
   * The message of the last reported error, or "" for a connection.
   * @type {string | undefined}
   */
  #reported

  /**
   * @param {Reader<Batch>} reader
   * @param {Address} url
   * @param {Options} options
   */
  constructor(reader, url, options) {
    const { headers, idleTimeout = IDLE_MS } = options
    // No retry can correct these.
    if (typeof url !== "function") parseUrl(url)
    if (typeof headers !== "function") new Headers(headers)
    if (typeof reader.offset !== "string") throw new TypeError("`offset` must be a string")
    if (!(idleTimeout > 0)) throw new TypeError("`idleTimeout` must be milliseconds above 0")
    this.#reader = reader
    this.#url = url
    this.#options = options
    this.#idleMs = Math.min(idleTimeout, LONGEST_IDLE_MS)
  }

  /** @returns {AsyncGenerator<Batch, void, undefined>} */
  async *run() {
    const { signal } = this.#options
    // After a change of networks, the old connection is usually dead without an error.
    const interrupt = () => {
      this.#connection?.close(new Detour())
      this.#pause?.abort()
    }
    signal?.addEventListener("abort", interrupt)
    scope.addEventListener?.("online", interrupt)
    try {
      while (!this.#reader.isFinished) {
        throwIfAborted(signal)
        this.#pause = new AbortController()
        const pauseMs = yield* this.#attempt()
        if (pauseMs && !this.#reader.isFinished) await sleep(pauseMs, this.#pause.signal)
      }
    } finally {
      signal?.removeEventListener("abort", interrupt)
      scope.removeEventListener?.("online", interrupt)
    }
  }

  /**
   * Yields the batches of one request, and returns the pause before the next one.
   * @returns {AsyncGenerator<Batch, number, undefined>}
   */
  async *#attempt() {
    const { signal } = this.#options
    const reader = this.#reader
    const connection = (this.#connection = new Connection(this.#idleMs))
    const parser = new EventParser()
    const { offset } = reader
    let began = performance.now()
    /** @type {Failure} */
    let failure
    this.#plan = undefined
    try {
      const { url, outgoing, firstByteMs } = await this.#prepare(connection)
      began = performance.now()
      const response = await connection.open(url, outgoing, firstByteMs)
      const form = response.ok && reader.formOf(response)
      if (!form) {
        const body = await connection.readAll(MAX_ERROR_BYTES)
        throw errorOf(response, new TextDecoder().decode(body))
      }
      if (form === "page") {
        const batch = reader.takePage(response.headers, await connection.readAll())
        this.#report()
        if (batch) yield batch
      }
      for (let bytes; form === "events" && (bytes = await connection.read()); ) {
        this.#report()
        for (const event of parser.push(bytes)) {
          throwIfAborted(signal)
          const batch = reader.takeEvent(event)
          if (batch) yield batch
          if (reader.isFinished) return 0
        }
        // The server sends whole events, but a proxy may hold the rest until its buffer is full.
        if (parser.isInsideEvent) connection.expectWithin(firstByteMs)
      }
    } catch (cause) {
      throwIfAborted(signal)
      if (isControlFlow(cause)) throw cause
      failure = this.#describe(cause)
    } finally {
      connection.close()
    }
    const { response } = connection
    const { pauseMs, error } = this.#retries.after({
      ...(this.#plan ? reader.end(failure, Boolean(response), parser.isInsideEvent) : { failure }),
      isLive: Boolean(response && Object(this.#plan).isLive),
      hasAdvanced: Boolean(response?.ok) && reader.offset !== offset,
      lastedMs: performance.now() - began,
      retryAfterMs: retryAfterMs(response?.headers.get("retry-after"), Date.now()),
    })
    if (error) this.#report(error)
    return pauseMs
  }

  /** @param {Connection} connection */
  async #prepare(connection) {
    const { headers: given, credentials } = this.#options
    try {
      const url = parseUrl(await connection.wait(renew(this.#url)))
      this.#name = url.origin + url.pathname
      const configured = new Headers(await connection.wait(renew(given)))
      const plan = this.#reader.prepare(url.searchParams, this.#idleMs)
      this.#plan = plan
      const own = {
        // Node.js needs more time to decompress than to parse. Browsers ignore this header.
        "accept-encoding": configured.get("accept-encoding") ?? "identity",
        ...(plan.accept && { accept: plan.accept }),
      }
      return { url, outgoing: { configured, own, credentials }, firstByteMs: plan.firstByteMs }
    } catch (cause) {
      if (cause instanceof Detour || isControlFlow(cause)) throw cause
      const message = `the function \`url\` or \`headers\` has failed: ${cause}`
      throw new StreamError("unavailable", message, { cause })
    }
  }

  /** @param {unknown} cause */
  #describe(cause) {
    if (cause instanceof Detour) return cause
    const { message, code } = Object(Object(cause).cause ?? cause)
    // Browsers do not tell scripts why a request has failed.
    const isVague = scope.document && cause instanceof TypeError && !this.#connection?.response
    const reason = `${message || code}${isVague ? " (check the network, the URL and CORS)" : ""}`
    const error =
      cause instanceof StreamError ? cause : new StreamError("unavailable", reason, { cause })
    error.message = `Cannot read ${this.#name}: ${error.message}`
    return error
  }

  /**
   * Reports a change of the status.
   * @param {StreamError} [error]
   */
  #report(error) {
    const message = error?.message ?? ""
    if (message === this.#reported) return
    this.#reported = message
    const { onStatus = warn } = this.#options
    const tell = async () => onStatus(error ? { connected: false, error } : { connected: true })
    tell().catch((thrown) => console.error("`onStatus` has thrown", thrown))
  }
}

/**
 * @template Batch
 * @param {Reader<Batch>} reader
 * @param {Address} url
 * @param {Options} options
 */
const read = (reader, url, options) => new Session(reader, url, options).run()

module.exports = { read }
