// @ts-check
// The error of a reader, and the rule for which responses are the server's own refusals.
"use strict"

const { saysMissing } = require("../client/foreign.js")
const { parseObject } = require("../client/text.js")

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
 * Describes a response without data. It is `unavailable` unless the server itself has refused: a
 * proxy may send any status while the server restarts.
 *
 * @param {Pick<Response, "status" | "headers">} response
 * @param {string} body
 */
function errorOf({ status, headers }, body) {
  const advice = adviceFor(status, headers)
  if (advice) return new StreamError("refused", `${status} ${advice}`, { status })
  const isProblem = headers.get("content-type")?.startsWith("application/problem+json")
  const problem = isProblem ? parseObject(body) : undefined
  const earliestOffset = headers.get("stream-earliest-offset") ?? undefined
  const code = codeOf(status, problem?.code ?? impliedCode(body, earliestOffset))
  const detail = problem?.code
    ? `${problem.code}: ${problem.detail}`
    : `${code === "unavailable" ? "without stream data: " : ""}${JSON.stringify(body)}`
  const message = `${status} ${detail.slice(0, QUOTED_CHARACTERS)}`
  return new StreamError(code, message, { status, earliestOffset })
}

/**
 * The cure for a status that no retry changes, whoever has sent it.
 * @param {number} status
 * @param {Headers} headers
 */
function adviceFor(status, headers) {
  if (status === 301) return `moved to ${headers.get("location")?.split("?")[0]}. Use that URL`
  if (status === 414 || status === 431)
    return "the URL or the headers are too long. For many streams, use a prefix"
  return undefined
}

/**
 * Other servers of the protocol send no code, but a sentence or a header.
 * @param {string} body
 * @param {string | undefined} earliestOffset
 */
function impliedCode(body, earliestOffset) {
  if (earliestOffset) return "offset_trimmed"
  return saysMissing(body) ? "stream_not_found" : undefined
}

/**
 * @param {number} status
 * @param {unknown} problem the server's error code
 * @returns {Code}
 */
function codeOf(status, problem) {
  if (typeof problem !== "string") return "unavailable"
  if (status === 404 || status === 410) return CODES.get(problem) ?? "unavailable"
  if (status === 401) return "unauthorized"
  if (status === 403) return "forbidden"
  return status < 400 || status >= 500 || [408, 429].includes(status) ? "unavailable" : "refused"
}

module.exports = { Detour, QUERY_ADVICE, StreamError, errorOf }
