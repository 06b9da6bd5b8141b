// @ts-check
// The error of all functions that use a server.
"use strict"

/** @typedef {import("../answers").AnswerErrorCode} Code */

/** @type {typeof import("../answers").AnswerError} */
const AnswerError = class extends Error {
  /** @param {Code} code @param {string} message @param {{ status?: number, cause?: unknown }} [details] */
  constructor(code, message, { status, ...options } = {}) {
    super(message, options)
    this.name = "AnswerError"
    this.code = code
    this.status = status
  }
}

/**
 * Whether the server has answered with one of these statuses.
 *
 * @param {unknown} error
 * @param {number[]} statuses
 */
const hasStatus = (error, ...statuses) => error instanceof AnswerError && statuses.includes(error.status ?? 0)

module.exports = { AnswerError, hasStatus }
