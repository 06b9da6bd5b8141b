// @ts-check
// Requests that are repeated, with pauses, until a server that restarts is back.
"use strict"

const { AnswerError } = require("./error.js")

/**
 * @typedef {object} Stream
 * @property {string} url
 * @property {Record<string, string>} headers of each request
 * @property {number} retryMs time for which a request that fails is repeated
 */

/**
 * @typedef {object} Init
 * @property {string} method
 * @property {Record<string, string>} [query]
 * @property {Record<string, string>} [headers]
 * @property {string} [body]
 * @property {number[]} [accept] statuses besides 2xx that are returned
 * @property {number} [waitMs] time for which the server may hold the request
 * @property {AbortSignal} [signal]
 */

/** @typedef {{ ok: boolean, status: number, headers: Headers, text: string }} Reply A response with its whole body. */

/** A connection to a machine that has lost power reports no error, so each attempt has a time limit. */
const ATTEMPT_MS = 10_000
const FIRST_PAUSE_MS = 50
const LONGEST_PAUSE_MS = 1000

/** @param {number} status */
const isTemporary = (status) => [408, 429].includes(status) || (status >= 500 && ![501, 507].includes(status))

/**
 * Sends a request that is safe to repeat, and repeats it while the server cannot be reached or is not available.
 *
 * @param {Stream} stream
 * @param {Init} init
 * @returns {Promise<Reply & { isRepeated: boolean }>}
 */
async function request(stream, init) {
  let deadline
  for (let pause = FIRST_PAUSE_MS; ; pause = Math.min(2 * pause, LONGEST_PAUSE_MS)) {
    const reply = await attempt(stream, init).catch((error) => unreachable(stream, init.method, error))
    if (init.signal?.aborted) throw init.signal.reason
    if (!(reply instanceof Error) && (reply.ok || init.accept?.includes(reply.status))) {
      return { ...reply, isRepeated: deadline !== undefined }
    }
    const error = reply instanceof Error ? reply : refusal(stream, init.method, reply)
    deadline ??= performance.now() + stream.retryMs
    const left = deadline - performance.now()
    if (error.code !== "unavailable" || left <= 0) throw error
    await sleep(Math.min(pause, left), init.signal)
  }
}

/** @param {Stream} stream @param {Init} init @returns {Promise<Reply>} */
async function attempt({ url, headers }, { method, query, body, waitMs = 0, signal, ...init }) {
  if (signal?.aborted) throw signal.reason
  const limit = new AbortController()
  const abort = () => limit.abort(new Error("no response in time"))
  const timer = setTimeout(abort, ATTEMPT_MS + waitMs)
  signal?.addEventListener("abort", abort)
  try {
    const target = query ? `${url}?${new URLSearchParams(query)}` : url
    const response = await fetch(target, { method, headers: { ...headers, ...init.headers }, body, signal: limit.signal })
    return { ok: response.ok, status: response.status, headers: response.headers, text: await response.text() }
  } finally {
    clearTimeout(timer)
    signal?.removeEventListener("abort", abort)
  }
}

/** @param {Stream} stream @param {string} method @param {Error & { cause?: { message?: string, code?: string } }} error */
function unreachable({ url }, method, error) {
  const reason = error.cause?.message || error.cause?.code || error.message
  return new AnswerError("unavailable", `${method} ${url}: the server does not answer (${reason})`, { cause: error })
}

/** Describes a response that was not expected. @param {Stream} stream @param {string} method @param {Reply} reply */
function refusal({ url }, method, { status, text }) {
  const message = `${method} ${url}: ${status} ${detail(text).slice(0, 500)}`.trimEnd()
  if (status === 401) return new AnswerError("unauthorized", `${message} (the key is missing or wrong)`, { status })
  if (status === 403) return new AnswerError("forbidden", `${message} (the key lacks a grant)`, { status })
  if (text.includes("invalid_stream_name")) return new AnswerError("invalid_name", message, { status })
  return new AnswerError(isTemporary(status) ? "unavailable" : "refused", message, { status })
}

/** The explanation in the body of an error. @param {string} text */
function detail(text) {
  try {
    const { code, detail } = JSON.parse(text)
    return code && detail ? `${code}: ${detail}` : text
  } catch {
    return text
  }
}

/** Resolves after the time, or at once with the signal. @param {number} ms @param {AbortSignal} [signal] @returns {Promise<void>} */
function sleep(ms, signal) {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer)
      signal?.removeEventListener("abort", end)
      resolve()
    }
    const timer = setTimeout(end, signal?.aborted ? 0 : ms)
    signal?.addEventListener("abort", end)
  })
}

module.exports = { refusal, request, sleep }
