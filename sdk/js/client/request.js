// @ts-check
// Requests that are repeated, with pauses, until a server that restarts is back.
"use strict"

const { AnswerError, isControlFlow } = require("./error.js")
const { MAX_REDIRECTS, MISSING, isFromServer, redirectOf } = require("./responses.js")
const { newDecoder, parseObject } = require("./text.js")
const { Backoff, sleep } = require("./time.js")
const { exchange } = require("./transport.js")

/**
 * @typedef {object} Stream
 * @property {string} url
 * @property {Record<string, string>} headers of each request
 * @property {number} retryMs time for which a request that fails is repeated
 * @property {boolean} [isRoute] whether its requests serve a chat's route, and so never a page
 */

/**
 * @typedef {object} Init
 * @property {string} method
 * @property {Record<string, string>} [query]
 * @property {Record<string, string>} [headers]
 * @property {string} [body]
 * @property {number[]} [accept] statuses besides 2xx that are returned
 * @property {string} [result] a member of the JSON that a success contains in place of an offset
 * @property {boolean} [isFrequent] whether it is made for tokens or turns
 * @property {number} [waitMs] time for which the server may hold the request
 * @property {AbortSignal} [signal]
 */

/**
 * @typedef {object} Reply A response with its whole body.
 * @property {boolean} ok
 * @property {number} status
 * @property {import("./transport.js").ReplyHeaders} headers
 * @property {string} text
 * @property {() => Record<string, unknown> | undefined} json parses the text once
 * @property {string} [problem] the server's error code
 */

/** @typedef {import("./error.js").Failure} Failure */

/**
 * A connection to a machine that has lost power reports no error, so each attempt has a time limit.
 */
const ATTEMPT_MS = 10_000

/** Error codes of Node.js for a connection that the peer has closed. */
const CLOSED = ["UND_ERR_SOCKET", "ECONNRESET", "EPIPE"]

/** A response that is not the server's own. It counts as an outage. */
class ForeignResponse extends AnswerError {
  /**
   * @param {Stream} stream
   * @param {string} method
   * @param {number} status
   */
  constructor({ url }, method, status) {
    super("unavailable", `${method} ${url}: the response (${status}) is not from a stream server`)
  }
}

/**
 * Whether a request is repeated, and fails as `unavailable`. This includes every status after which
 * it may have been applied (sdk/cases/error-codes.json). Any other refusal has written nothing.
 * @param {number} status
 */
const isTemporary = (status) =>
  [408, 429].includes(status) || (status >= 500 && ![501, 507].includes(status))

/**
 * Sends a request that is safe to repeat, and repeats it while the server cannot be reached or is
 * not available.
 *
 * @param {Stream} stream
 * @param {Init} init
 * @returns {Promise<Reply & { isRepeated: boolean }>}
 */
async function request(stream, init) {
  for (let backoff; ; ) {
    const reply = await attempt(stream, init)
    if (init.signal?.aborted) throw init.signal.reason
    if (!(reply instanceof Error)) return { ...reply, isRepeated: backoff !== undefined }
    if (isControlFlow(reply.cause)) throw reply.cause
    backoff ??= new Backoff(stream.retryMs)
    const pause = reply.code === "unavailable" ? pauseAfter(reply, backoff) : undefined
    if (pause === undefined) throw reply
    await sleep(pause, init.signal)
  }
}

/**
 * The pause before the next attempt, unless the time is used up. An idle connection may have been
 * closed unnoticed, as while a function was frozen. That is no outage, so the first repetition is
 * immediate.
 *
 * @param {Failure} failure
 * @param {Backoff} backoff
 */
function pauseAfter({ cause, retryAfter }, backoff) {
  const isStale = backoff.failures === 0 && CLOSED.includes(networkError(cause).code)
  const pause = backoff.next(retryAfter)
  return pause && isStale ? 0 : pause
}

/**
 * `fetch` wraps the error of the connection.
 * @param {unknown} error
 * @returns {{ message?: string, code: string }}
 */
const networkError = (error) => Object(Object(error).cause ?? error)

/**
 * Sends a request once. Never rejects.
 * @param {Stream} stream
 * @param {Init} init
 * @returns {Promise<Reply | Failure>}
 */
async function attempt(stream, init) {
  try {
    return await judge(stream, init, await send(stream, init))
  } catch (cause) {
    const { message, code } = networkError(cause)
    return new AnswerError(
      "unavailable",
      `${init.method} ${stream.url}: the server does not answer (${message || code})`,
      { cause },
    )
  }
}

/**
 * Follows redirects. The configured headers go only to the configured origin.
 * @param {Stream} stream
 * @param {Init} init
 */
async function send(stream, init) {
  let url = init.query ? `${stream.url}?${new URLSearchParams(init.query)}` : stream.url
  let configured = stream.headers
  const outgoing = stream.isRoute ? { ...init, isFrequent: true } : init
  for (let redirects = 0; ; redirects++) {
    const reply = await receive(url, { ...configured, ...init.headers }, outgoing)
    const target = redirectOf(url, reply)
    if (!target || redirects === MAX_REDIRECTS) return reply
    configured = target.origin === new URL(stream.url).origin ? stream.headers : {}
    url = target.href
  }
}

/**
 * @param {string} url
 * @param {Record<string, string>} headers
 * @param {Init} init
 * @returns {Promise<Reply>}
 */
function receive(url, headers, { method, body, isFrequent, waitMs = 0, signal }) {
  return new Promise((resolve, reject) => {
    if (signal?.aborted) throw signal.reason
    const decoder = newDecoder()
    /** @type {Reply} */
    let reply
    /** @type {ReturnType<typeof parseObject>} */
    let parsed
    const json = () => (parsed ??= parseObject(reply.text))
    /** @type {import("./transport.js").Receiver} */
    const receiver = {
      onHead: (status, headers) =>
        (reply = { ok: status >= 200 && status < 300, status, headers, text: "", json }),
      onData: (bytes) => (reply.text += decoder.decode(bytes, { stream: true })),
      onEnd(error) {
        clearTimeout(timer)
        signal?.removeEventListener("abort", giveUp)
        if (error) reject(error)
        else resolve(reply)
      },
    }
    const giveUp = () => {
      receiver.onEnd(new Error("no response in time"))
      abort()
    }
    const timer = setTimeout(giveUp, ATTEMPT_MS + waitMs)
    signal?.addEventListener("abort", giveUp)
    const abort = exchange(url, { method, headers, body, isFrequent }, receiver)
  })
}

/**
 * Every response passes this function.
 * @param {Stream} stream
 * @param {Init} init
 * @param {Reply} reply
 * @returns {Promise<Reply | Failure>}
 */
async function judge(stream, init, reply) {
  const { method, accept } = init
  const { ok, status } = reply
  if (!isFromServer(init, reply)) {
    // The response to a HEAD has no body that could show who has sent it.
    const isDoubtful = method === "HEAD" && MISSING.includes(status)
    const read =
      isDoubtful && (await attempt(stream, { ...init, method: "GET", query: { offset: "now" } }))
    return read && (read instanceof Error || !read.ok)
      ? read
      : new ForeignResponse(stream, method, status)
  }
  if (ok) return reply
  const code = reply.json()?.code
  if (typeof code === "string") reply.problem = code
  // With this code, the server has no such route, and says nothing about the stream.
  const isAccepted = accept?.includes(status) && code !== "not_found"
  return isAccepted ? reply : refusal(stream, method, reply)
}

/**
 * Describes a response that was not expected.
 * @param {Stream} stream
 * @param {string} method
 * @param {Reply} reply
 */
function refusal(stream, method, { status, headers, text, json, problem }) {
  const redirect =
    status < 400 &&
    `a redirect to ${headers.get("location")}. Set \`url\` or STREAM_URL to the final address`
  const detail = redirect || String((problem && json()?.detail) || text)
  return describe(stream, method, {
    status,
    code: problem,
    detail,
    retryAfter: Number(headers.get("retry-after")),
  })
}

/**
 * The error for a refused request, or for a refused entry of a batch.
 *
 * @param {Stream} stream
 * @param {string} method
 * @param {{ status: number, code?: string, detail?: string, retryAfter?: number }} result
 */
function describe({ url }, method, { status, code, detail = "", retryAfter }) {
  const message =
    `${method} ${url}: ${status} ${`${code ? `${code}: ` : ""}${detail}`.slice(0, 500)}`.trimEnd()
  const details = { status, problem: code, retryAfter }
  if (status === 401)
    return new AnswerError("unauthorized", `${message} (the key is missing or wrong)`, details)
  if (status === 403)
    return new AnswerError("forbidden", `${message} (the key lacks a grant)`, details)
  if (code === "invalid_stream_name") return new AnswerError("invalid_name", message, details)
  return new AnswerError(isTemporary(status) ? "unavailable" : "refused", message, details)
}

module.exports = { ForeignResponse, attempt, describe, pauseAfter, refusal, request, sleep }
