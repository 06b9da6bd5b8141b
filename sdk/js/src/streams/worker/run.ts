// The loop of a worker: waits for a wake, claims, works, and ends the lease.

import { Failure } from "../../core/failure.ts"
import { ENDLESS, retry, type Retries } from "../../core/retry.ts"
import { sleep } from "../../core/time.ts"
import { streamErrorOf, type StreamFailure } from "../error.ts"
import { Claim } from "./claim.ts"
import type { Settings } from "./index.ts"
import { Lease } from "./lease.ts"
import type { Item, Subscription } from "./subscription.ts"
import { Unfinished } from "./unfinished.ts"

/**
 * The times for which a worker keeps a lease without working. The longest is also the time that new
 * work can wait beside a failing stream.
 */
const HOLD_MS = { first: 50, longest: 1000 }

/** The time that a stopped worker waits for the server. */
const STOP_MS = 5000

/** Calls a listener if the signal is aborted before `action` has ended. */
async function listening<Result>(
  signal: AbortSignal,
  listener: () => void,
  action: () => Promise<Result>,
) {
  if (signal.aborted) listener()
  signal.addEventListener("abort", listener)
  try {
    return await action()
  } finally {
    signal.removeEventListener("abort", listener)
  }
}

export class Run {
  #subscription
  #settings
  #unfinished
  /** The subscription to create. A subscription that is deleted later stays deleted. */
  #toCreate
  #holdMs = HOLD_MS.first

  constructor(subscription: Subscription, settings: Settings) {
    this.#subscription = subscription
    this.#settings = settings
    this.#unfinished = new Unfinished(settings.retryPause)
    this.#toCreate = settings.create
  }

  async untilStopped() {
    const { signal, report } = this.#settings
    try {
      await retry(ENDLESS, (retries) => this.#untilFailure(retries), { signal, onRetry: report })
    } catch (error) {
      if (!signal.aborted) throw streamErrorOf(error)
    }
  }

  async #untilFailure(retries: Retries): Promise<StreamFailure | void> {
    try {
      await this.#followWakes(retries)
    } catch (error) {
      if (error instanceof Failure) return error
      throw error
    }
  }

  /** Claims work after each wake. */
  async #followWakes(retries: Retries) {
    const { signal, report } = this.#settings
    if (this.#toCreate) await this.#subscription.create(this.#toCreate, signal)
    this.#toCreate = undefined
    // The first batch is empty, so no wake after the first claim is missed. That claim finds the
    // work of earlier wakes.
    for await (const _ of this.#subscription.wakes(signal, report)) {
      while (!signal.aborted && (await this.#claimAndWork(retries)));
      retries.reset()
    }
  }

  /** Returns whether to claim again at once. */
  async #claimAndWork(retries: Retries) {
    const claimedAt = performance.now()
    const late = new AbortController()
    // A claim that is cut off would block other workers until its lease ends.
    const claimed = await this.#patiently(
      () => late.abort(),
      () => this.#subscription.claim(this.#settings.name, late.signal),
    )
    if (!claimed) return false
    const lease = new Lease(this.#subscription, claimed, claimedAt)
    const ended = new AbortController()
    const claim = new Claim(
      this.#subscription,
      lease,
      this.#unfinished,
      this.#settings,
      ended.signal,
    )
    const kept = lease.keep(claim)
    kept.catch((error) => ended.abort(streamErrorOf(error)))
    const { signal } = this.#settings
    await listening(
      signal,
      () => ended.abort(signal.reason),
      () => this.#workOrHold(claim, claimed.streams, ended.signal),
    )
    if (claim.hasProgressed) retries.reset()
    lease.finish()
    return this.#patiently(
      () => lease.abandon(),
      () => kept,
    )
  }

  async #workOrHold(claim: Claim, items: Item[], ended: AbortSignal) {
    await claim.work(items)
    if (claim.hasProgressed) {
      this.#holdMs = HOLD_MS.first
      return
    }
    // The server wakes all workers as soon as the lease ends, so they would spin.
    const retryMs = Math.max(this.#unfinished.nextRetry(items) - performance.now(), 0)
    await sleep(Math.min(retryMs, this.#holdMs), ended)
    this.#holdMs = Math.min(2 * this.#holdMs, HOLD_MS.longest)
  }

  /** Lets an action continue for a while after the worker was stopped. */
  async #patiently<Result>(giveUp: () => void, action: () => Promise<Result>) {
    let timer: ReturnType<typeof setTimeout> | undefined
    const startTimer = () => (timer = setTimeout(giveUp, STOP_MS))
    try {
      return await listening(this.#settings.signal, startTimer, action)
    } finally {
      clearTimeout(timer)
    }
  }
}
