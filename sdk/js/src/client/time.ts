// Pauses and time limits.

const FIRST_PAUSE_MS = 50
const LONGEST_PAUSE_MS = 1000

/** Resolves after the time, or at once with the signal. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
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

/** Whether a promise resolves in time. */
export function within(ms: number, promise: Promise<unknown>): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => resolve(false), ms)
    promise.then(() => resolve(true), reject).finally(() => clearTimeout(timer))
  })
}

/** A promise with the function that resolves it. */
export function deferred<T = void>() {
  let resolve: (value: T) => void = () => {}
  const promise: Promise<T> = new Promise((settle) => (resolve = settle))
  return { promise, resolve }
}

/** The growing pauses between the attempts of one request, from its first failure. */
export class Backoff {
  failures = 0
  #deadline

  constructor(retryMs: number) {
    this.#deadline = performance.now() + retryMs
  }

  /**
   * The next pause, unless the time is used up.
   * @param retryAfter seconds that the server has asked for
   */
  next(retryAfter?: number) {
    const left = this.#deadline - performance.now()
    const pause = Math.min(FIRST_PAUSE_MS * 2 ** this.failures++, LONGEST_PAUSE_MS)
    return left > 0 ? Math.min(Math.max(pause, 1000 * (retryAfter || 0)), left) : undefined
  }
}
