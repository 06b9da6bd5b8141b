// @ts-check
// Checks options and names, and has the defaults.
"use strict"

const { AnswerError } = require("../client/error.js")
const { FORMATS } = require("./endings.js")

/** @typedef {ReturnType<typeof settle>} Settings */

/** In seconds. */
const TIMES = { ttl: 86_400, heartbeat: 5, deadAfter: 20, startTimeout: 5, retryTimeout: 60 }
const OTHERS = ["url", "auth", "headers", "format", "onError", "waitUntil"]

/** Seconds that a timer can wait. Longer ones fire at once. */
const LONGEST_TIMER = 2_000_000

/** @param {string} message */
const invalid = (message) => new AnswerError("invalid_option", message)

/** @param {import("../answers").AnswersOptions} options */
function settle(options) {
  const known = [...OTHERS, ...Object.keys(TIMES)]
  const unknown = Object.keys(options).find((name) => !known.includes(name))
  if (unknown) throw invalid(`there is no option \`${unknown}\`. The options are ${known.join(", ")}`)
  const { format, ttl = TIMES.ttl, onError = console.error, waitUntil } = options
  if (format !== undefined && !FORMATS.includes(format)) throw invalid(`\`format\` is one of ${FORMATS.join(", ")}`)
  if (typeof onError !== "function") throw invalid("`onError` is a function")
  if (waitUntil !== undefined && typeof waitUntil !== "function") throw invalid("`waitUntil` is a function")
  if (!Number.isSafeInteger(ttl) || ttl < 1) throw invalid(`\`ttl\` is a whole number of seconds, not ${ttl}`)
  const heartbeatMs = milliseconds(options, "heartbeat")
  const deadAfterMs = milliseconds(options, "deadAfter")
  if (deadAfterMs <= heartbeatMs) throw invalid("`deadAfter` must be longer than `heartbeat`")

  /** @type {Record<string, string | undefined>} */
  const env = globalThis.process?.env ?? {}
  return {
    url: baseUrl(options.url ?? (env.STREAM_URL || "http://localhost:4437/v1/stream")),
    headers: allHeaders(options.auth ?? env.STREAM_AUTH, options.headers),
    format,
    ttl,
    heartbeatMs,
    deadAfterMs,
    startMs: milliseconds(options, "startTimeout"),
    retryMs: milliseconds(options, "retryTimeout"),
    onError,
    waitUntil,
  }
}

/** @param {import("../answers").AnswersOptions} options @param {keyof typeof TIMES} name */
function milliseconds(options, name) {
  const seconds = options[name] ?? TIMES[name]
  if (typeof seconds === "number" && seconds >= 0.001 && seconds <= LONGEST_TIMER) return 1000 * seconds
  throw invalid(`\`${name}\` is a number of seconds from 0.001 to ${LONGEST_TIMER}, not ${seconds}`)
}

/** The URL is not quoted in the error: it may have a password. @param {string} text */
function baseUrl(text) {
  const url = URL.canParse(text) ? new URL(text) : undefined
  if (url && /^https?:$/.test(url.protocol) && url.href === url.origin + url.pathname) return url.href.replace(/\/+$/, "")
  throw invalid("`url` or STREAM_URL has the form http://localhost:4437/v1/stream, without a user, a query or a fragment")
}

/** @param {string | undefined} auth @param {Record<string, string>} [given] */
function allHeaders(auth, given) {
  try {
    const headers = new Headers(given)
    if (auth && !headers.has("authorization")) headers.set("authorization", `Bearer ${auth.trim().replace(/^Bearer /, "")}`)
    return Object.fromEntries(headers)
  } catch {
    // The cause would quote the key.
    throw invalid("`auth`, STREAM_AUTH or `headers` has characters that a header cannot have")
  }
}

/**
 * The stream of an answer, for the first requests of a call.
 *
 * @param {Settings} settings
 * @param {import("../answers").AnswerName} name
 * @returns {import("../client/request.js").Stream}
 */
function locate({ url, headers, startMs }, name) {
  const parts = typeof name === "string" ? name.split("/") : name
  if (!Array.isArray(parts) || !parts.length || !parts.every(isPart)) {
    const rule = 'each part is text without slashes and control characters, and is not empty, "." or ".."'
    throw new AnswerError("invalid_name", `an answer cannot have the name ${JSON.stringify(name)}: ${rule}`)
  }
  return { url: `${url}/${parts.map(encodeURIComponent).join("/")}`, headers, retryMs: startMs }
}

/** @param {unknown} part */
const isPart = (part) => typeof part === "string" && !/^\.{0,2}$|[/\p{Cc}\p{Surrogate}]/u.test(part)

module.exports = { locate, settle }
