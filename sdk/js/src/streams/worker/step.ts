// The work under one hold: reads one page, calls the handler, and decides the result.

import { Failure, hasCode } from "../../core/failure.ts"
import { sleep } from "../../core/time.ts"
import { earliestOffsetOf, streamErrorOf, type StreamFailure } from "../error.ts"
import { Appends } from "../writer/appends.ts"
import { textOf } from "./causes.ts"
import { RetryAfter } from "./later.ts"
import { outputUrl } from "./names.ts"
import { Outputs } from "./outputs.ts"
import { isGenerator, type Settings } from "./settings.ts"
import type { Subscription } from "./subscription.ts"
import type { OutputOptions, WorkBatch, WorkContext } from "./types.ts"
import { MAX_ERROR_BYTES, pauseAfter, shortened, type Grant, type Result } from "./wire.ts"

const NOT_JSON =
  "`single` needs a JSON stream, because writers join appends of text or bytes into one message. " +
  'To receive the data of one whole request in each batch, pass `single: "request"`'

/** What a step needs of its worker. */
export interface Worker {
  settings: Settings
  subscription: Subscription
  /**
   * Returns what to wait for before asking again, or nothing if a handler may be called now. If the
   * lease has ended, the step is then aborted.
   */
  turn(): Promise<void> | undefined
  /** Resolves when a new request has been answered. If its hold is lost, the step is then aborted. */
  untilAnswered(signal: AbortSignal): Promise<void>
  /** Aborts a step, and watches that its handler ends. */
  abort(step: Step, reason: unknown): void
  /** Stops the worker, whose `work` then throws this error. */
  stopWith(error: unknown): void
}

export class Step {
  /** Whether the handler was called. */
  hasBegun = false
  /** The time that the handler has taken, if it has succeeded. */
  handlerMs: number | undefined
  #grant
  #worker
  /** Its signal is created at first use, because that costs more than an empty step. */
  #aborter = new AbortController()
  #isAborted = false
  #hasEnded = false
  #timer: ReturnType<typeof setTimeout> | undefined
  /** Set if the time limit was the first cause of the abort. */
  #timeoutError: Error | undefined
  #timeoutResult: Result | undefined
  #outputs: Outputs | undefined
  #appends = new Appends()

  constructor(grant: Grant, worker: Worker) {
    this.#grant = grant
    this.#worker = worker
  }

  get stream() {
    return this.#grant.stream
  }

  get hasOutput() {
    return this.#outputs !== undefined
  }

  abort(reason: unknown) {
    this.#isAborted = true
    clearTimeout(this.#timer)
    // The writers end first, so that no listener of the handler can still append.
    this.#outputs?.end(reason)
    this.#aborter.abort(reason)
  }

  /** Resolves when the handler has ended. Never rejects. */
  async run(): Promise<Result> {
    const { fence } = this.#grant
    const outcome = await this.#advance().catch((error: unknown) => this.#afterThrow(error))
    this.#hasEnded = true
    clearTimeout(this.#timer)
    this.#appends.end()
    this.#outputs?.end(endOfAttempt())
    // A failure would count, and a handler that gives up after some attempts would drop each message.
    const cause = this.#outputs?.mistake
    if (cause) {
      const message = `The handler of ${this.stream} is wrong: ${cause.message}`
      this.#worker.stopWith(new TypeError(message, { cause }))
      return { fence, begun: true }
    }
    const timedOut = this.reportTimeout()
    if (timedOut) return timedOut
    // After an abort, a return proves nothing: handlers leave their loops, and the SDKs of models end
    // their streams without an exception.
    if (this.#isAborted) return this.hasBegun ? { fence, begun: true } : { fence }
    if (typeof outcome === "string") return { fence, offset: outcome }
    if (outcome.error instanceof RetryAfter) return { fence, pause_ms: outcome.error.ms }
    return this.#fail(streamErrorOf(outcome.error))
  }

  /** A handler that defers its batch relies on its output so far, such as a note that it waits. */
  async #afterThrow(error: unknown): Promise<{ error: unknown }> {
    this.#hasEnded = true
    try {
      if (error instanceof RetryAfter) await this.#outputs?.flushUnfinished()
      return { error }
    } catch (failure) {
      return { error: failure }
    }
  }

  /** If the handler has exceeded its time limit, reports that failure once, and returns its result. */
  reportTimeout() {
    return this.#timeoutError && (this.#timeoutResult ??= this.#fail(this.#timeoutError))
  }

  #onTimeout(limitMs: number) {
    const message = `the handler has exceeded its \`timeout\` of ${limitMs} ms`
    this.#timeoutError = new DOMException(message, "TimeoutError")
    this.#worker.abort(this, this.#timeoutError)
  }

  /** Returns the offset up to which the stream is done. */
  async #advance() {
    const grant = this.#grant
    if (grant.removed) return this.#skip(grant.removed)
    const { subscription, settings } = this.#worker
    const page =
      subscription.unpack(grant) ??
      (await subscription.read(grant, settings.pageSize, this.#aborter.signal))
    if (page instanceof Failure) return this.#withoutPage(page)
    const { batch, offset } = page
    if (batch?.[batch.kind].length)
      await this.#handle(
        Object.assign(batch, { startOffset: grant.offset, attempt: grant.attempt }),
      )
    return offset
  }

  /** With the grant's own offset, the stream rests for a moment, and no attempt is counted. */
  async #withoutPage(failure: StreamFailure) {
    const { offset } = this.#grant
    // The server reports deleted data once it knows of the deletion.
    if (this.#isAborted || hasCode(failure, "not_found", "deleted", "replaced")) return offset
    const earliest = failure.code === "trimmed" && earliestOffsetOf(failure)
    if (earliest) return this.#skip(earliest)
    if (!hasCode(failure, "unavailable", "unauthorized")) throw failure
    this.#worker.settings.report(failure)
    // The step keeps its slot only for a rate limit, which other streams would meet as well.
    if (failure.status === 429) await sleep(failure.details.retryAfterMs ?? 0, this.#aborter.signal)
    return offset
  }

  async #handle(batch: WorkBatch) {
    for (let turn; (turn = this.#worker.turn());) await turn
    if (this.#isAborted) return
    const { handler, single, timeout, inContext } = this.#worker.settings
    if (single === true && batch.kind !== "messages") throw new TypeError(NOT_JSON)
    const aborter = this.#aborter
    const context: WorkContext = {
      get signal() {
        return aborter.signal
      },
      openWriter: (name, options) => this.#openWriter(batch, name, options),
    }
    this.hasBegun = true
    if (timeout) this.#timer = setTimeout(() => this.#onTimeout(timeout), timeout)
    const began = performance.now()
    const call = () => handler(this.stream, batch, context)
    const returned = await this.#appends.collect(inContext, call)
    // An acknowledgement would lose the batch.
    if (returned instanceof RetryAfter) throw returned
    if (isGenerator(returned))
      throw new TypeError("`handler` has returned a generator, whose code has not run")
    this.#hasEnded = true
    const untilStored = this.#appends.end()
    if (this.#outputs || untilStored)
      await Promise.all([this.#outputs?.flush(), untilStored?.(aborter.signal)])
    this.handlerMs = performance.now() - began
  }

  async #openWriter(batch: WorkBatch, name: string | URL, options: OutputOptions = {}) {
    const { settings, subscription } = this.#worker
    const { signal } = this.#aborter
    if (!settings.single)
      throw new TypeError("`openWriter` needs `single`: a larger batch can change between attempts")
    signal.throwIfAborted()
    if (this.#hasEnded) throw endOfAttempt()
    const url = outputUrl(name, subscription.base, this.stream)
    const confirm = () => this.#worker.untilAnswered(signal).then(() => signal.throwIfAborted())
    this.#outputs ??= new Outputs(settings, this.#grant.producer, { input: batch.offset, confirm })
    return this.#outputs.open(url, options)
  }

  #skip(offset: string) {
    const { stream, offset: startOffset, others } = this.#grant
    const event = { stream, startOffset, offset, ...(others && { others }) }
    this.#worker.settings.onEvent({ type: "skipped", ...event })
    return offset
  }

  /** Reports a failure, and returns its result. */
  #fail(error: unknown): Result {
    const { fence, stream, attempt } = this.#grant
    const { onEvent, retryPause, untilIdle } = this.#worker.settings
    const pause = pauseAfter(attempt, retryPause)
    onEvent({ type: "failed", stream, error, failures: attempt, pause })
    if (untilIdle) this.#worker.stopWith(error)
    return { fence, error: shortened(textOf(error), MAX_ERROR_BYTES) }
  }
}

const endOfAttempt = () => new DOMException("the handler's attempt has ended", "AbortError")
