// The loop of a worker: one current request at a time, from its start until it holds nothing.

import { bound } from "../../core/context.ts"
import { Failure } from "../../core/failure.ts"
import { isControlFlow } from "../../core/foreign.ts"
import { randomDigits } from "../../core/random.ts"
import { ENDLESS, Retries } from "../../core/retry.ts"
import { soon } from "../../core/runtime.ts"
import { deferred, sleep } from "../../core/time.ts"
import { streamErrorOf, type StreamFailure } from "../error.ts"
import { Holds } from "./holds.ts"
import type { Settings } from "./settings.ts"
import type { Step } from "./step.ts"
import { Steps } from "./steps.ts"
import type { Subscription } from "./subscription.ts"
import {
  LEASE_MS,
  MAX_ITEMS,
  MAX_WORKER_BYTES,
  shortened,
  type WorkRequest,
  type WorkResponse,
} from "./wire.ts"

/** The time that a stopped worker waits for the server, after its last handler has ended. */
const STOP_MS = 5000

/** The pause after which a worker with `untilIdle` asks again, while other workers are busy. */
const IDLE_POLL_MS = 200

/** The share of a lease after which handlers are aborted. The rest leaves them time to end. */
const USABLE_SHARE = 0.9

function newId(name: string) {
  const suffix = `.${randomDigits(16, 16)}`
  return shortened(name, MAX_WORKER_BYTES - suffix.length) + suffix
}

function stuckError(steps: Set<Step>) {
  const streams = Array.from(steps, ({ stream }) => stream)
  const others = streams.length > 1 ? ` and ${streams.length - 1} more` : ""
  return new Error(
    `The worker cannot continue, because the handler of ${streams[0]}${others} did not end within ` +
      "a lease after its abort. End the process, and pass a handler's `signal` to each call that it awaits",
  )
}

export class Run {
  #subscription
  #settings
  #holds
  #steps
  #id
  #seq = 0
  #leaseMs
  #retries = new Retries(ENDLESS)
  #timeouts = 0
  /** Whether the server is known to report `idle`. */
  #reportsIdle = false
  /** Whether the next request must be answered at once, even without results. */
  #isUrgent = true
  /** The writers that wait for the answer to a request that has not been sent yet. */
  #unconfirmed: (() => void)[] = []
  /** Replaces the current request, if the server holds it open. */
  #interrupt = () => {}
  #idle = deferred()
  #graceTimer: ReturnType<typeof setTimeout> | undefined
  #stopTimer: ReturnType<typeof setTimeout> | undefined
  /** Ends all requests. */
  #ended = new AbortController()
  /** Stops the worker in order. It follows the application's signal. */
  #stopper = new AbortController()
  /** The error that `work` throws after its stop. */
  #failure: { error: unknown } | undefined

  constructor(subscription: Subscription, settings: Settings) {
    this.#subscription = subscription
    this.#settings = settings
    this.#id = newId(settings.name)
    this.#leaseMs = settings.lease ?? LEASE_MS.usual
    this.#holds = new Holds(settings.concurrency)
    const stopWith = (error: unknown) => this.#stopWith(error)
    const worker = { settings, subscription, untilAnswered: this.#untilAnswered, stopWith }
    this.#steps = new Steps(this.#holds, worker, () => this.#onChange())
  }

  async untilStopped() {
    const { signal, create, report } = this.#settings
    const onAbort = () => this.#stopper.abort(signal.reason)
    try {
      if (create) await this.#subscription.create(create, signal, report)
      signal.throwIfAborted()
      signal.addEventListener("abort", onAbort)
      this.#stopper.signal.addEventListener("abort", this.#stop)
      while (!this.#isDone) await this.#exchange()
    } catch (thrown) {
      const error = streamErrorOf(thrown)
      const wasStopped = signal.aborted || this.#isStopped
      await this.#abandon(error)
      if (!wasStopped) throw error
    } finally {
      signal.removeEventListener("abort", onAbort)
      this.#stopper.signal.removeEventListener("abort", this.#stop)
      clearTimeout(this.#graceTimer)
      clearTimeout(this.#stopTimer)
      this.#steps.clearTimers()
      this.#ended.abort()
    }
    if (this.#failure) throw this.#failure.error
    if (this.#steps.stuck.size) throw stuckError(this.#steps.stuck)
  }

  get #isStopped() {
    return this.#stopper.signal.aborted
  }

  /** Whether the worker holds nothing, and runs no handler that is worth waiting for. */
  get #hasNoWork() {
    return this.#holds.holdsNothing && this.#steps.isIdle
  }

  /** A request that waits would not end when another worker finishes the last stream. */
  get #asksIfIdle() {
    return this.#settings.untilIdle && !this.#isStopped && this.#hasNoWork
  }

  /** A stop is urgent, so the last answered request has asked for nothing. */
  get #isDone() {
    const isSettled = this.#isStopped && !this.#isUrgent && this.#hasNoWork
    return isSettled || this.#ended.signal.aborted
  }

  /** Sends one request, and applies its outcome. */
  async #exchange() {
    // Handlers that end together share a request.
    await new Promise<void>((resolve) => soon(resolve))
    const confirmations = this.#unconfirmed.splice(0)
    const request = this.#nextRequest()
    const limitMs = this.#limitOf(request)
    const sentAt = performance.now()
    const sent = this.#subscription.work(request, limitMs, this.#ended.signal)
    // The server ends a replaced request. To cancel it would close its connection.
    const replaced = new Promise<undefined>((resolve) => {
      if (request.wait) this.#interrupt = () => resolve(undefined)
    })
    const outcome = await Promise.race([sent, replaced])
    const now = performance.now()
    if (outcome) this.#timeouts = now - sentAt >= limitMs ? this.#timeouts + 1 : 0
    if (outcome && !(outcome instanceof Failure)) {
      this.#leaseMs = outcome.lease_ms
      // A server that shuts down refuses only to wait, so any other answer does not show its health.
      if (request.wait || request.results.length) this.#retries.reset()
      else this.#retries.after(undefined)
      this.#holds.receive(outcome, request.results, now)
      if (request.wait && !outcome.granted.length) this.#holds.rest()
      this.#isUrgent ||= outcome.granted.length >= MAX_ITEMS
      // The server counts from a later moment.
      const validUntil = sentAt + USABLE_SHARE * this.#leaseMs
      if (now < validUntil) this.#settings.report()
      this.#steps.update(this.#leaseMs, validUntil)
      for (const confirm of confirmations) confirm()
      if (this.#asksIfIdle) await this.#stopOrPause(outcome)
    } else {
      this.#unconfirmed.push(...confirmations)
      this.#isUrgent = true
      if (outcome) await this.#pauseAfter(outcome)
    }
  }

  async #stopOrPause({ idle }: WorkResponse) {
    if (idle) return this.#stopper.abort()
    const { signal } = this.#stopper
    if (!this.#reportsIdle) this.#reportsIdle = await this.#subscription.checkReportsIdle(signal)
    await sleep(IDLE_POLL_MS, signal)
  }

  #nextRequest(): WorkRequest {
    const { pageSize, lease, retryPause, exclusive } = this.#settings
    const wait = !this.#isUrgent && !this.#holds.hasNews && !this.#asksIfIdle
    this.#isUrgent = false
    return {
      worker: this.#id,
      seq: ++this.#seq,
      wait,
      page_size: pageSize,
      lease_ms: lease,
      retry_pause_ms: retryPause,
      exclusive,
      ...this.#holds.report(),
    }
  }

  /** A request that hangs leaves time for another one. A slow server receives more with each. */
  #limitOf({ wait }: WorkRequest) {
    const firstMs = Math.max(Math.min(this.#leaseMs / 4, 10_000), 1000)
    const waitMs = wait ? Math.min(this.#leaseMs / 6, 10_000) : 0
    return Math.min(firstMs * 2 ** this.#timeouts, 30_000) + waitMs
  }

  /** Throws a failure that is final. */
  async #pauseAfter(failure: StreamFailure) {
    const { signal } = this.#stopper
    if (isControlFlow(failure.cause)) throw failure.cause
    const usualMs = this.#retries.after(failure)
    const hasNothingToReturn = signal.aborted && this.#hasNoWork
    if (usualMs === undefined && signal.aborted && !hasNothingToReturn)
      console.warn(`The stopped worker's batches wait for the end of its lease. ${failure.message}`)
    if (usualMs === undefined || hasNothingToReturn || this.#ended.signal.aborted) throw failure
    this.#settings.report(failure)
    const isInHurry = !this.#holds.isEmpty && failure.status !== 429
    const pauseMs = isInHurry ? Math.min(usualMs, this.#leaseMs / 20, 1000) : usualMs
    await sleep(pauseMs, signal.aborted ? this.#ended.signal : signal)
  }

  #untilAnswered = (signal: AbortSignal) =>
    new Promise<void>((resolve) => {
      if (signal.aborted) return resolve()
      const confirm = () => {
        signal.removeEventListener("abort", confirm)
        resolve()
      }
      signal.addEventListener("abort", confirm)
      this.#unconfirmed.push(confirm)
      this.#hurry()
    })

  #hurry() {
    this.#isUrgent = true
    this.#interrupt()
  }

  #onChange() {
    if (this.#holds.hasNews) this.#interrupt()
    if (!this.#steps.isIdle) return
    this.#idle.resolve()
    if (this.#ended.signal.aborted) return
    const { stuck } = this.#steps
    const isFull = stuck.size >= this.#settings.concurrency
    if (isFull) this.#stopWith(stuckError(stuck))
    // The server should still learn of a handler that has exceeded its time limit.
    if (isFull && !this.#holds.hasNews) this.#giveUp()
    else if (this.#isStopped) this.#stopTimer ??= setTimeout(() => this.#giveUp(), STOP_MS)
  }

  #stopWith(error: unknown) {
    this.#failure ??= { error }
    this.#stopper.abort()
  }

  /** Waits no longer for the server, or for stuck handlers. Only the end of the process ends those. */
  #giveUp() {
    this.#ended.abort()
  }

  #stop = bound(() => {
    const { signal } = this.#stopper
    const { grace } = this.#settings
    const abort = () => this.#steps.abortAll(signal.reason)
    this.#holds.close()
    this.#steps.abortUnbegun(signal.reason)
    if (grace) this.#graceTimer = setTimeout(abort, grace)
    else abort()
    this.#hurry()
    this.#onChange()
  })

  /** Aborts the handlers, and waits for them. Their holds expire. */
  async #abandon(reason: unknown) {
    this.#holds.close()
    this.#steps.clearTimers()
    this.#steps.abortAll(reason)
    this.#idle = deferred()
    if (!this.#steps.isIdle) await this.#idle.promise
  }
}
