// A fenced writer as its handler sees it. It refuses the uses that would go wrong only after a crash.

import { StreamError } from "../error.ts"
import type { WaitOptions, Writer } from "../writer/types.ts"
import { DONE } from "../writer/waiters.ts"
import type { OutputWriter } from "./types.ts"

const TWO_WAYS =
  "Either read `count` before the first `append`, and continue after that many messages, " +
  "or open the writer with `replay: true`, and append all messages again"

const NEITHER = `a second attempt would store this output twice. ${TWO_WAYS}`
const BOTH = `a second attempt would skip stored messages twice. ${TWO_WAYS}. Do not do both`

export interface Attempt {
  /** Whether the handler has returned without an error. */
  readonly hasReturned: boolean
  readonly hasEnded: boolean
  /** Ends its writers, and then the worker, even if the handler ignores the error. */
  refuse(mistake: TypeError): void
}

export class Output implements OutputWriter {
  #writer
  #name
  #isReplay
  #attempt
  #hasReadCount = false
  /** Whether the handler has called `close` or `detach`. */
  #isEnding = false
  #hasWarned = false

  constructor(writer: Writer, name: string, isReplay: boolean, attempt: Attempt) {
    this.#writer = writer
    this.#name = name
    this.#isReplay = isReplay
    this.#attempt = attempt
  }

  get count() {
    this.#hasReadCount = true
    // With a fence, the count is always known.
    return Number(this.#writer.count)
  }

  append(message: unknown, options?: WaitOptions) {
    if (this.#hasReadCount === this.#isReplay)
      this.#attempt.refuse(new TypeError(this.#isReplay ? BOTH : NEITHER))
    if (this.#attempt.hasReturned) this.#warnOfLateAppend()
    const queued = this.#writer.append(message, options)
    return queued === DONE ? DONE : this.#harmless(queued)
  }

  flush(options?: WaitOptions) {
    return this.#harmless(this.#writer.flush(options))
  }

  close(options?: WaitOptions) {
    this.#isEnding = true
    return this.#harmless(this.#writer.close(options))
  }

  detach(options?: WaitOptions) {
    this.#isEnding = true
    return this.#harmless(this.#writer.detach(options))
  }

  /**
   * A rejection that nobody awaits ends the process, with all its handlers. That is needless once the
   * attempt has ended, and for a failure of the writer, which the worker reports.
   */
  #harmless<Value>(call: Promise<Value>) {
    const result: Promise<Value> = call.catch((error) => {
      const { hasReturned, hasEnded } = this.#attempt
      const isReported = error instanceof StreamError && !this.#isEnding
      if (hasReturned || hasEnded || isReported) result.catch(() => {})
      throw error
    })
    return result
  }

  /** The batch is acknowledged without this message, and its caller may never see the rejection. */
  #warnOfLateAppend() {
    if (this.#hasWarned) return
    this.#hasWarned = true
    console.warn(
      `An append to ${this.#name} came after its handler had returned, and is not stored. ` +
        "Return only after the last append",
    )
  }
}
