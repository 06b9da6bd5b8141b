// A handler's request to receive its batch again later.

import { MAX_PAUSE_MS } from "./wire.ts"

export class RetryAfter extends Error {
  readonly ms: number

  constructor(ms: number) {
    super(
      `the batch should be delivered again in ${ms} ms. Only a handler of \`work\` can ask that`,
    )
    this.name = "RetryAfter"
    this.ms = ms
  }
}

/**
 * Returns the error with which a handler of {@link work} defers its batch. The batch is delivered
 * again after `ms` milliseconds, to any worker. To wait for more than a day, defer it again.
 *
 * ```js
 * if (response.status === 429) throw retryAfter(600_000)
 * ```
 *
 * The server stores the time, so the wait occupies no slot, and survives restarts. It counts neither
 * an attempt nor a failure. Later messages of that stream wait too, and `streamkeeper sub retry` ends
 * the wait.
 *
 * The worker first stores what the handler has appended to its outputs. The next call continues after
 * their `count`, as it does after a failure.
 *
 * @throws TypeError unless `ms` is a number from 0 to 86,400,000.
 */
export function retryAfter(ms: number): Error {
  if (typeof ms === "number" && ms >= 0 && ms <= MAX_PAUSE_MS) return new RetryAfter(Math.ceil(ms))
  throw new TypeError(
    "`retryAfter` takes milliseconds from 0 to 86,400,000. To wait for more than a day, defer the batch again",
  )
}
