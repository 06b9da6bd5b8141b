// @ts-check
// Requests that are repeated, with pauses, until a server that restarts is back.
"use strict"

const { wayFor } = require("./dispatcher.js")
const { AnswerError } = require("./error.js")
const { Exchange, NotFromServer } = require("./exchange.js")
const { isControlFlow } = require("./foreign.js")
const { MISSING } = require("./responses.js")
const { Backoff, sleep } = require("./time.js")

/**
 * @typedef {object} Stream
 * @property {string} url
 * @property {Record<string, string>} headers of each request
 * @property {string} [whyNoKey] explains a 401, if a key was withheld from this server
 * @property {number} retryMs time for which a request that fails is repeated
 * @property {number} [limitMs] replaces the usual limit of each wait for the network
 * @property {RequestInit["credentials"]} [credentials] as for `fetch`
 * @property {() => Renewed | Promise<Renewed>} [renew] is called before each attempt
 * @property {boolean} [isRoute] whether its requests serve a chat's route, and so never a page
 */

/** @typedef {{ url?: string | URL, headers?: ConstructorParameters<typeof Headers>[0] }} Renewed */

/**
 * @typedef {object} Init
 * @property {string} method
 * @property {Record<string, string>} [query]
 * @property {Record<string, string>} [headers]
 * @property {string | Uint8Array} [body]
 * @property {number[]} [accept] statuses besides 2xx that are returned
 * @property {string} [result] a member of the JSON that a success contains in place of an offset
 * @property {boolean} [isFrequent] whether it is made for tokens or turns
 * @property {boolean} [isEndless] as for the rule in `responses.js`
 * @property {number} [limitMs] replaces the limit of the stream
 * @property {number} [waitMs] time for which the server may hold the request
 * @property {AbortSignal} [signal]
 */

/** @typedef {import("./exchange.js").Reply} Reply */
/** @typedef {import("./error.js").Failure} Failure */

/**
 * A connection to a machine that has lost power reports no error, so each wait has a time limit.
 */
const ATTEMPT_MS = 10_000

/** Error codes of Node.js for a connection that the peer has closed. */
const CLOSED = ["UND_ERR_SOCKET", "ECONNRESET", "EPIPE"]

/** A response that is not the server's own. It counts as an outage. */
class ForeignResponse extends AnswerError {}

/** The function `renew` of a stream has thrown, or has taken too long. */
class FailedRenewal extends Error {}

/**
 * The beginning of a message. The query may contain a credential.
 * @param {Stream} stream
 * @param {string} method
 */
const nameOf = ({ url }, method) => `${method} ${url.split("?")[0]}`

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
  for (let backoff, wasUnauthorized = false; ;) {
    const reply = await attempt(stream, init)
    if (init.signal?.aborted) throw init.signal.reason
    if (!(reply instanceof Error)) return Object.assign(reply, { isRepeated: Boolean(backoff) })
    if (isControlFlow(reply.cause)) throw reply.cause
    // A credential may expire on its way.
    const mayRenew = stream.renew && reply.code === "unauthorized" && !wasUnauthorized
    wasUnauthorized = reply.code === "unauthorized"
    backoff ??= new Backoff(stream.retryMs)
    const pause = reply.code === "unavailable" || mayRenew ? pauseAfter(reply, backoff) : undefined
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
  const { method, accept, signal } = init
  const exchange = new Exchange((init.limitMs ?? stream.limitMs ?? ATTEMPT_MS) + (init.waitMs ?? 0))
  const close = () => exchange.close(signal?.reason)
  if (signal?.aborted) close()
  signal?.addEventListener("abort", close)
  try {
    const current = stream.renew ? await renewed(stream, exchange) : stream
    const reply = await exchange.send(urlOf(current, init), outgoingOf(current, init))
    // With this code, the server has no such route, and says nothing about the stream.
    const isAccepted = accept?.includes(reply.status) && reply.problem !== "not_found"
    return reply.ok || isAccepted ? reply : refusal(stream, method, reply)
  } catch (cause) {
    if (cause instanceof NotFromServer) return await confirm(stream, init, cause)
    const { message, code } = networkError(cause)
    const reason =
      cause instanceof FailedRenewal
        ? cause.message
        : `the server does not answer (${message || code})`
    return new AnswerError("unavailable", `${nameOf(stream, method)}: ${reason}`, { cause })
  } finally {
    exchange.close()
    signal?.removeEventListener("abort", close)
  }
}

/**
 * The stream with its current address and credential.
 * @param {Stream} stream
 * @param {Exchange} exchange
 * @returns {Promise<Stream>}
 */
async function renewed(stream, exchange) {
  try {
    const { url = stream.url, headers = stream.headers } = await exchange.wait(
      stream.renew?.() ?? {},
    )
    return { ...stream, url: String(url), headers: Object.fromEntries(new Headers(headers)) }
  } catch (cause) {
    if (isControlFlow(cause)) throw cause
    throw new FailedRenewal(`the function \`url\` or \`headers\` has failed: ${cause}`, { cause })
  }
}

/**
 * @param {Stream} stream
 * @param {Init} init
 */
const urlOf = ({ url }, { query }) =>
  query ? `${url}${url.includes("?") ? "&" : "?"}${new URLSearchParams(query)}` : url

/**
 * @param {Stream} stream
 * @param {Init} init
 * @returns {import("./exchange.js").Outgoing}
 */
function outgoingOf({ headers: configured, credentials, isRoute }, init) {
  const { method, body, result, isEndless } = init
  const { carrier, cache } = wayFor(isRoute || init.isFrequent)
  /** @type {Record<string, string>} */
  const headers = {}
  for (const name in init.headers) headers[name.toLowerCase()] = init.headers[name]
  return { method, configured, headers, body, result, isEndless, credentials, carrier, cache }
}

/**
 * Lets a read decide about a response without a body, which cannot show who has sent it.
 * @param {Stream} stream
 * @param {Init} wanted
 * @param {NotFromServer} doubted
 * @returns {Promise<Reply | Failure>}
 */
async function confirm(stream, wanted, { reply, message }) {
  const { method, accept, isFrequent, isEndless, signal } = wanted
  const isDeletion = method === "DELETE" && reply.status === 204
  if (isDeletion || (method === "HEAD" && MISSING.includes(reply.status))) {
    const init = { method: "GET", query: { offset: "now" }, isFrequent, isEndless, signal }
    const read = await attempt(stream, { ...init, accept: isDeletion ? MISSING : accept })
    if (read instanceof Error) return read
    if (!read.ok) return isDeletion ? reply : read
  }
  const retryAfter = Number(reply.headers.get("retry-after"))
  return new ForeignResponse("unavailable", `${nameOf(stream, method)}: ${message}`, { retryAfter })
}

/**
 * Describes a response that was not expected.
 * @param {Stream} stream
 * @param {string} method
 * @param {Reply} reply
 */
function refusal(stream, method, reply) {
  const { status, headers, text, problem } = reply
  const redirect =
    status < 400 &&
    `a redirect to ${headers.get("location")}. Set \`url\` or STREAM_URL to the final address`
  const detail = redirect || String((problem && reply.json()?.detail) || text)
  const retryAfter = Number(headers.get("retry-after"))
  return describe(stream, method, { status, code: problem, detail, retryAfter }, reply)
}

/**
 * The error for a refused request, or for a refused entry of a batch.
 *
 * @param {Stream} stream
 * @param {string} method
 * @param {{ status: number, code?: string, detail?: string, retryAfter?: number }} result
 * @param {Reply} [reply]
 */
function describe(stream, method, { status, code, detail = "", retryAfter }, reply) {
  const message =
    `${nameOf(stream, method)}: ${status} ${`${code ? `${code}: ` : ""}${detail}`.slice(0, 500)}`.trimEnd()
  const details = { status, problem: code, retryAfter, reply }
  if (status === 401) {
    const cause = stream.whyNoKey ?? "the key is missing or wrong"
    return new AnswerError("unauthorized", `${message} (${cause})`, details)
  }
  if (status === 403) {
    // The response to a HEAD has no code.
    const hint = !code || code === "insufficient_scope" ? " (the key lacks a grant)" : ""
    return new AnswerError("forbidden", message + hint, details)
  }
  if (code === "invalid_stream_name") return new AnswerError("invalid_name", message, details)
  return new AnswerError(isTemporary(status) ? "unavailable" : "refused", message, details)
}

module.exports = { ForeignResponse, attempt, describe, pauseAfter, refusal, request, sleep }
