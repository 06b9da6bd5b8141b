// @ts-check
// The errors of `resumableFetch`.
"use strict"

/** @typedef {import("./client").ResumeErrorCode} Code */

/**
 * `fetch` reports a broken connection as a `TypeError`, and frameworks rely on that. `useChat`
 * resumes by itself after one whose message contains "network".
 */
class ResumeError extends TypeError {
  /**
   * @param {Code} code
   * @param {string} message
   * @param {ErrorOptions} [options]
   */
  constructor(code, message, options) {
    super(message, options)
    this.name = "ResumeError"
    this.code = code
  }
}

/**
 * The error for a connection that could not be replaced.
 * @param {string} code
 * @param {string} reason
 * @param {ErrorOptions} [options]
 */
const disconnected = (code, reason, options) =>
  new ResumeError(/** @type {Code} */ (code), `${reason} The network connection was lost.`, options)

/** @param {unknown} [cause] */
const unavailable = (cause) =>
  disconnected("unavailable", "The answer cannot be reached at the moment.", { cause })

/** @param {string} ending */
const incomplete = (ending) => `The answer is incomplete (${ending}).`

/**
 * Whether a request with this status may succeed if it is repeated unchanged.
 * @param {number} status
 */
const isTemporary = (status) => status >= 500 || status === 408 || status === 429

module.exports = { ResumeError, disconnected, incomplete, isTemporary, unavailable }
