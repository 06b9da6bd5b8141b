// @ts-check
// Decides whether a reader sends another request, and when.
"use strict"

const { backoffMs } = require("../client/reconnect.js")
const { Detour, StreamError } = require("./error.js")

/** A live read that ends sooner, and without data, has not waited, as during a shutdown. */
const SHORT_MS = 250

const LONGEST_RETRY_AFTER_MS = 3_600_000

/**
 * @typedef {object} Outcome
 * @property {StreamError | Detour} [failure]
 * @property {boolean} [mayRetry] whether to retry even a refusal of the server
 * @property {boolean} [isLive]
 * @property {boolean} hasAdvanced
 * @property {number} lastedMs
 * @property {number} retryAfterMs
 */

class Retries {
  #failures = 0
  #wasUnauthorized = false

  /**
   * Returns the pause before the next request, and the error to report. Throws a final error.
   * @param {Outcome} outcome
   * @returns {{ pauseMs: number, error?: StreamError }}
   */
  after({ failure, mayRetry, isLive, hasAdvanced, lastedMs, retryAfterMs }) {
    const error = failure instanceof StreamError ? failure : undefined
    const isUnauthorized = error?.code === "unauthorized"
    const mayRenew = isUnauthorized && !this.#wasUnauthorized
    this.#wasUnauthorized = isUnauthorized
    if (mayRenew) return { pauseMs: backoffMs(this.#failures++) }
    if (failure instanceof Detour) return { pauseMs: 0 }
    if (error && error.code !== "unavailable" && !mayRetry) throw error
    const hasWaited = isLive && lastedMs >= SHORT_MS && !error?.status
    if (hasAdvanced || hasWaited) this.#failures = 0
    if (error) return { pauseMs: retryAfterMs + backoffMs(this.#failures++), error }
    return { pauseMs: isLive && !hasAdvanced && !hasWaited ? backoffMs(this.#failures++) : 0 }
  }
}

/**
 * @param {string | null | undefined} header `Retry-After`, in seconds or as a date
 * @param {number} now
 */
function retryAfterMs(header, now) {
  const ms = /^\d+$/.test(header ?? "") ? 1000 * Number(header) : Date.parse(header ?? "") - now
  return ms > 0 ? Math.min(ms, LONGEST_RETRY_AFTER_MS) : 0
}

module.exports = { Retries, retryAfterMs }
