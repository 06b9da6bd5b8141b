// @ts-check
// The error of all functions that use a server.
"use strict"

/** @typedef {import("../answers").AnswerErrorCode} Code */

/** @typedef {AnswerError} Failure */

class AnswerError extends Error {
  #reply

  /**
   * @param {Code} code
   * @param {string} message
   * @param {{ status?: number, problem?: string, retryAfter?: number, cause?: unknown,
   *   reply?: import("./exchange.js").Reply }} [details]
   */
  constructor(code, message, { status, problem, retryAfter, reply, ...options } = {}) {
    super(message, options)
    this.name = "AnswerError"
    this.code = code
    this.status = status
    /** The server's error code. */
    if (problem) this.problem = problem
    /** Seconds after which the server wants the next attempt. */
    if (retryAfter) this.retryAfter = retryAfter
    this.#reply = reply
  }

  /** The response with which the server has refused. A logger does not print it. */
  get reply() {
    return this.#reply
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

exports.AnswerError = AnswerError
exports.guarded = guarded
exports.guardedOnError = guardedOnError
exports.hasStatus = hasStatus
exports.isAbort = isAbort
