// @ts-check
// The error of all functions that use a server.
"use strict"

/** @typedef {import("../answers").AnswerErrorCode} Code */

/** @typedef {AnswerError} Failure */

class AnswerError extends Error {
  /**
   * @param {Code} code
   * @param {string} message
   * @param {{ status?: number, problem?: string, retryAfter?: number, cause?: unknown }} [details]
   */
  constructor(code, message, { status, problem, retryAfter, ...options } = {}) {
    super(message, options)
    this.name = "AnswerError"
    this.code = code
    this.status = status
    /** The server's error code. */
    if (problem) this.problem = problem
    /** Seconds after which the server wants the next attempt. */
    if (retryAfter) this.retryAfter = retryAfter
  }
}

/**
 * Whether the server has answered with one of these statuses.
 *
 * @param {unknown} error
 * @param {number[]} statuses
 */
const hasStatus = (error, ...statuses) =>
  error instanceof AnswerError && statuses.includes(error.status ?? 0)

/** @param {unknown} error */
const isAbort = (error) => Object(error).name === "AbortError"

/**
 * Next.js throws such an error through `fetch` or `cookies`, for example to learn that a page is
 * dynamic. It must reach the caller unchanged.
 * @param {unknown} error
 */
const isControlFlow = (error) => Boolean(Object(error).digest)

/**
 * A callback of the application as a function that neither throws nor rejects.
 *
 * @template T
 * @param {(value: T) => unknown} callback
 * @param {(error: unknown, value: T) => void} report
 * @returns {(value: T) => void}
 */
const guarded = (callback, report) => (value) =>
  void (async () => callback(value))().catch((error) => report(error, value))

/** @param {(error: unknown) => unknown} onError */
const guardedOnError = (onError) =>
  guarded(onError, (own, error) => console.error("`onError` has thrown", own, "for", error))

module.exports = { AnswerError, guarded, guardedOnError, hasStatus, isAbort, isControlFlow }
