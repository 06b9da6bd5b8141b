// @ts-check
// The error of the functions for streams, and what the server's refusals mean for them.
"use strict"

/** @typedef {import("./index").StreamErrorCode} Code */

/**
 * The refusals that concern the stream, by the server's error code.
 * @type {Map<unknown, Code>}
 */
const CODES = new Map([
  ["stream_not_found", "not_found"],
  ["stream_gone", "not_found"],
  ["offset_stale", "replaced"],
  ["offset_trimmed", "trimmed"],
])

/** The longest part of a response that a message quotes. */
const QUOTED_CHARACTERS = 300

const QUERY_ADVICE = "Check that each proxy forwards the query unchanged"

class StreamError extends Error {
  /**
   * @param {Code} code
   * @param {string} message
   * @param {{ status?: number, earliestOffset?: string, cause?: unknown }} [details]
   */
  constructor(code, message, { status, earliestOffset, ...options } = {}) {
    super(message, options)
    this.name = "StreamError"
    this.code = code
    this.status = status
    this.earliestOffset = earliestOffset
  }
}

/** Ends a request without a report or a pause, because another kind of request must follow. */
class Detour extends Error {}

/**
 * Describes a response that has passed the rule of `client/responses.js`, and is no success.
 * @param {import("../client/exchange.js").Reply} reply
 */
function errorOf(reply) {
  const { status, headers, problem, text } = reply
  const earliestOffset = headers.get("stream-earliest-offset") ?? undefined
  // Other servers of the protocol send no code.
  const code = codeOf(status, problem ?? (earliestOffset ? "offset_trimmed" : "stream_not_found"))
  const detail = problem ? `${problem}: ${reply.json()?.detail}` : JSON.stringify(text)
  const message = `${status} ${adviceFor(reply) ?? detail.slice(0, QUOTED_CHARACTERS)}`
  return new StreamError(code, message, { status, earliestOffset })
}

/**
 * Describes a response that has failed that rule. A page or a listing in place of events is the
 * server's answer to a request without its query, so no retry helps.
 * @param {import("../client/exchange.js").NotFromServer} cause
 */
function errorOfUnexpected(cause) {
  const { ok, status, headers } = cause.reply
  if (ok && (headers.has("stream-next-offset") || headers.has("stream-extensions"))) {
    const message = `the response is a page or a listing that was not requested. ${QUERY_ADVICE}`
    return new StreamError("refused", message, { status })
  }
  return new StreamError("unavailable", cause.message, { status, cause })
}

/**
 * The cure for a status that no retry changes, whoever has sent it.
 * @param {import("../client/exchange.js").Reply} reply
 */
function adviceFor({ status, headers }) {
  if (status === 301) return `moved to ${headers.get("location")?.split("?")[0]}. Use that URL`
  if (status === 414 || status === 431)
    return "the URL or the headers are too long. For many streams, use a prefix"
  return undefined
}

/**
 * @param {number} status
 * @param {string} problem the server's error code
 * @returns {Code}
 */
function codeOf(status, problem) {
  if (status === 404 || status === 410) return CODES.get(problem) ?? "unavailable"
  if (status === 401) return "unauthorized"
  if (status === 403) return "forbidden"
  // A redirect that is left has exceeded the limit, as while the nodes of a cluster disagree.
  return status >= 500 || [307, 308, 408, 429].includes(status) ? "unavailable" : "refused"
}

exports.Detour = Detour
exports.QUERY_ADVICE = QUERY_ADVICE
exports.StreamError = StreamError
exports.errorOf = errorOf
exports.errorOfUnexpected = errorOfUnexpected
