// Decides whether a failed request is repeated, and when.

import { Failure } from "./failure.ts"
import { isControlFlow } from "./foreign.ts"
import { randomFraction } from "./random.ts"
import { sleep } from "./time.ts"

export interface Policy {
  /** The time for which a request is repeated, from its first failure. */
  retryMs: number
  /**
   * Whether only a refusal of the server itself ends the attempts. They then outlast a full disk,
   * and a proxy's 401 or 403, with longer pauses.
   */
  isEndless?: boolean
  /** The server's error codes that end the attempts, although a later one might succeed. */
  finalProblems?: string[]
}

/** The policy of the readers, writers and workers of any stream. */
export const ENDLESS: Policy = { retryMs: Infinity, isEndless: true }

/** The longest pause between two attempts. */
export const LONGEST_BACKOFF_MS = 4000

/** The same if the time is limited, because a user is waiting. */
const LONGEST_LIMITED_MS = 1000

/** The pause after a number of failures. It is random, so that clients do not return all at once. */
export const backoffMs = (failures: number, longestMs = LONGEST_BACKOFF_MS) =>
  Math.min(100 * 2 ** failures, longestMs) * (0.5 + randomFraction() / 2)

/** The failures in a row of one request, or of one reader, writer or worker. */
export class Retries {
  failures = 0
  #policy: Policy
  #deadline = 0
  #wasUnauthorized = false

  constructor(policy: Policy) {
    this.#policy = policy
  }

  /**
   * Returns the pause before the next attempt, or nothing if the failure is final. An attempt
   * without a failure needs no pause, but only `reset` shortens the later ones.
   */
  after(failure: Failure<string> | undefined) {
    if (this.#policy.finalProblems?.includes(failure?.details.problem ?? "")) return undefined
    const isUnauthorized = failure?.code === "unauthorized"
    // A credential may expire on its way.
    const mayRenew = this.#policy.isEndless && isUnauthorized && !this.#wasUnauthorized
    const pauseMs = failure?.code === "unavailable" || mayRenew ? this.pause(failure) : undefined
    this.#wasUnauthorized = isUnauthorized
    return failure ? pauseMs : 0
  }

  /** Returns the next pause whatever has happened, unless the time is used up. */
  pause(failure?: Failure<string>) {
    const { retryMs, isEndless } = this.#policy
    const earlier = this.failures++
    this.#wasUnauthorized = false
    if (!earlier) this.#deadline = performance.now() + retryMs
    const { isStale, retryAfterMs = 0 } = failure?.details ?? {}
    // An idle connection may have been closed unnoticed, as while a function was frozen. That is no
    // outage, so even a policy without any time repeats the request.
    if (isStale && !earlier) return 0
    const leftMs = this.#deadline - performance.now()
    if (leftMs <= 0) return undefined
    const longestMs = isEndless ? LONGEST_BACKOFF_MS : LONGEST_LIMITED_MS
    return Math.min(retryAfterMs + backoffMs(earlier, longestMs), leftMs)
  }

  /** Notes progress, so that the next failure is a first one. */
  reset() {
    this.failures = 0
    this.#wasUnauthorized = false
  }
}

/**
 * Repeats an attempt until it returns a result. Throws its final failure, or the signal's reason.
 * `onRetry` receives each other failure.
 */
export async function retry<Result, Code extends string>(
  policy: Policy,
  attempt: (retries: Retries) => Promise<Result | Failure<Code>>,
  { signal, onRetry }: { signal?: AbortSignal; onRetry?: (failure: Failure<Code>) => void },
): Promise<Result> {
  const retries = new Retries(policy)
  for (;;) {
    const outcome = await attempt(retries)
    if (signal?.aborted) throw signal.reason
    if (!(outcome instanceof Failure)) return outcome
    if (isControlFlow(outcome.cause)) throw outcome.cause
    const pauseMs = retries.after(outcome)
    if (pauseMs === undefined) throw outcome
    onRetry?.(outcome)
    await sleep(pauseMs, signal)
  }
}
