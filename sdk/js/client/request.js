// @ts-check
// Requests that are repeated, with pauses, until a server that restarts is back.
"use strict"

const { AnswerError } = require("./error.js")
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
 * @property {(reply: Reply) => boolean} [isGenuine] whether the reply is the server's own, and not
 *   the page of a proxy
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
 * @property {string} [problem] the server's error code
 */

/** @typedef {import("./error.js").Failure} Failure */

/**
 * A connection to a machine that has lost power reports no error, so each attempt has a time limit.
 */
const ATTEMPT_MS = 10_000
const REDIRECTS = 5

/** Error codes of Node.js for a connection that the peer has closed. */
const CLOSED = ["UND_ERR_SOCKET", "ECONNRESET", "EPIPE"]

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
    // Next.js throws through `fetch` to learn that a page is dynamic.
    if (Object(reply.cause).digest) throw reply.cause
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
  const { method, query } = init
  let url = query ? `${stream.url}?${new URLSearchParams(query)}` : stream.url
  let headers = { ...stream.headers, ...init.headers }
  const outgoing = stream.isRoute ? { ...init, isFrequent: true } : init
  try {
    for (let redirects = 0; ; redirects++) {
      const reply = await receive(url, headers, outgoing)
      const location = mayFollow(method, reply.status) && reply.headers.get("location")
      if (!location || redirects === REDIRECTS) return judge(stream, init, reply)
      const next = new URL(location, url)
      if (next.origin !== new URL(url).origin) headers = withoutCredentials(headers)
      url = next.href
    }
  } catch (cause) {
    const { message, code } = networkError(cause)
    return new AnswerError(
      "unavailable",
      `${method} ${stream.url}: the server does not answer (${message || code})`,
      { cause },
    )
  }
}

/**
 * Only 307 and 308 ask for the same write at another place.
 * @param {string} method
 * @param {number} status
 */
const mayFollow = (method, status) =>
  status === 307 || status === 308 || (status > 300 && status < 304 && /GET|HEAD/.test(method))

/** @param {Record<string, string>} headers */
const withoutCredentials = (headers) =>
  Object.fromEntries(
    Object.entries(headers).filter(([name]) => !/^((proxy-)?authorization|cookie)$/i.test(name)),
  )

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
    /** @type {import("./transport.js").Receiver} */
    const receiver = {
      onHead: (status, headers) =>
        (reply = { ok: status >= 200 && status < 300, status, headers, text: "" }),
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
 * @param {Stream} stream
 * @param {Init} init
 * @param {Reply} reply
 */
function judge(stream, { method, accept, isGenuine }, reply) {
  const code = reply.ok ? undefined : parseObject(reply.text)?.code
  if (typeof code === "string") reply.problem = code
  if (isGenuine?.(reply) === false) {
    return new AnswerError(
      "unavailable",
      `${method} ${stream.url}: the response (${reply.status}) is not from a stream server`,
    )
  }
  return reply.ok || accept?.includes(reply.status) ? reply : refusal(stream, method, reply)
}

/**
 * Whether a reply about a stream is the server's own. A proxy may send a page with 200, or 404
 * while the server restarts.
 *
 * @param {Reply} reply
 * @param {boolean} [isKnown] whether the server is known to be Streamkeeper, whose errors have a
 *   code
 */
function isFromServer({ ok, status, headers, problem }, isKnown) {
  if (ok) return headers.has("stream-next-offset") || headers.has("producer-seq")
  return !isKnown || Boolean(problem) || ![404, 409, 410, 412].includes(status)
}

/**
 * Describes a response that was not expected.
 * @param {Stream} stream
 * @param {string} method
 * @param {Reply} reply
 */
function refusal(stream, method, { status, headers, text, problem }) {
  const redirect =
    status < 400 &&
    `a redirect to ${headers.get("location")}. Set \`url\` or STREAM_URL to the final address`
  const detail = redirect || String((problem && parseObject(text)?.detail) || text)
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

module.exports = { attempt, describe, isFromServer, pauseAfter, refusal, request, sleep }
