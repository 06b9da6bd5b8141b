// Decides whether a reader sends another request, and when.

import { backoffMs } from "../client/reconnect.ts"
import { Detour, StreamError } from "./error.ts"

/** A live read that ends sooner, and without data, has not waited, as during a shutdown. */
const SHORT_MS = 250

const LONGEST_RETRY_AFTER_MS = 3_600_000

interface Outcome {
  failure?: StreamError | Detour
  /** Whether to retry even a refusal of the server. */
  mayRetry?: boolean
  isLive?: boolean
  hasAdvanced: boolean
  lastedMs: number
  retryAfterMs: number
}

export class Retries {
  #failures = 0
  #wasUnauthorized = false

  /** Returns the pause before the next request, and the error to report. Throws a final error. */
  after({ failure, mayRetry, isLive, hasAdvanced, lastedMs, retryAfterMs }: Outcome): {
    pauseMs: number
    error?: StreamError
  } {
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

/** @param header `Retry-After`, in seconds or as a date */
export function retryAfterMs(header: string | null | undefined, now: number) {
  const ms = /^\d+$/.test(header ?? "") ? 1000 * Number(header) : Date.parse(header ?? "") - now
  return ms > 0 ? Math.min(ms, LONGEST_RETRY_AFTER_MS) : 0
}
