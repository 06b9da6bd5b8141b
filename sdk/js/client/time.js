// @ts-check
// Pauses and time limits.
"use strict"

const FIRST_PAUSE_MS = 50
const LONGEST_PAUSE_MS = 1000

/**
 * Resolves after the time, or at once with the signal.
 * @param {number} ms
 * @param {AbortSignal} [signal]
 * @returns {Promise<void>}
 */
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

/**
 * Whether a promise resolves in time.
 * @param {number} ms
 * @param {Promise<unknown>} promise
 * @returns {Promise<boolean>}
 */
function within(ms, promise) {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => resolve(false), ms)
    promise.then(() => resolve(true), reject).finally(() => clearTimeout(timer))
  })
}

/**
 * A promise with the function that resolves it.
 * @template [T=void]
 */
function deferred() {
  /** @type {(value: T) => void} */
  let resolve = () => {}
  /** @type {Promise<T>} */
  const promise = new Promise((settle) => (resolve = settle))
  return { promise, resolve }
}

/** The growing pauses between the attempts of one request, from its first failure. */
class Backoff {
  failures = 0
  #deadline

  /** @param {number} retryMs */
  constructor(retryMs) {
    this.#deadline = performance.now() + retryMs
  }

  /**
   * The next pause, unless the time is used up.
   * @param {number} [retryAfter] seconds that the server has asked for
   */
  next(retryAfter) {
    const left = this.#deadline - performance.now()
    const pause = Math.min(FIRST_PAUSE_MS * 2 ** this.failures++, LONGEST_PAUSE_MS)
    return left > 0 ? Math.min(Math.max(pause, 1000 * (retryAfter || 0)), left) : undefined
  }
}

exports.Backoff = Backoff
exports.deferred = deferred
exports.sleep = sleep
exports.within = within
