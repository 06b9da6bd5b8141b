// What a worker knows of its holds. It does no I/O, and reads no clock.
//
// A hold waits for a slot, runs, and then has a result until the server no longer lists it.

import { MAX_CAPACITY, MAX_ITEMS, type Grant, type Result, type WorkResponse } from "./wire.ts"

/** A round trip costs more than a handler that is this quick, so the worker asks for work ahead. */
const QUICK_MS = 10
const MAX_AHEAD = 1000

/** A hold that has found no slot in this time is returned, because another worker may have one. */
const PATIENCE_MS = 100

export class Holds {
  #slots
  /** The number of holds that the worker wants beyond its slots. */
  #ahead = 0
  #isClosed = false
  /** The highest fence that the worker has received. */
  #after = 0
  #held = new Set<number>()
  #waiting = new Map<number, { grant: Grant; dueAt: number }>()
  #running = new Set<number>()
  /** The results that no answered request has carried. */
  #fresh = new Map<number, Result>()
  /** The results that the server has received, and cannot apply yet. */
  #unapplied = new Map<number, Result>()
  /** The results that rely on a fenced output. */
  #withOutput = new WeakSet<Result>()

  constructor(slots: number) {
    this.#slots = slots
  }

  /** Whether the server should hear from the worker at once. */
  get hasNews() {
    return this.#fresh.size > 0
  }

  get isEmpty() {
    return !this.#held.size && !this.#running.size
  }

  /** Whether the server lists no hold. Handlers may still run. */
  get holdsNothing() {
    return !this.#held.size
  }

  /** The time at which `returnOverdue` has something to do. */
  get nextDueAt() {
    return this.#waiting.values().next().value?.dueAt
  }

  has(fence: number) {
    return this.#held.has(fence)
  }

  /** The members of the next request. */
  report() {
    // The server does not count a handler whose hold has ended, but it still occupies a slot.
    const isLost = (fence: number) => !this.#held.has(fence) || this.#fresh.has(fence)
    const lost = [...this.#running].filter(isLost).length
    const wanted = this.#isClosed ? 0 : this.#slots + this.#ahead - lost
    return {
      after: this.#after,
      capacity: Math.min(wanted, MAX_CAPACITY),
      results: [...this.#fresh.values(), ...this.#unapplied.values()].slice(0, MAX_ITEMS),
    }
  }

  /** @param sent the results that the request has carried */
  receive({ held, granted }: WorkResponse, sent: Result[], now: number) {
    this.#held = new Set(held)
    for (const result of sent) {
      this.#fresh.delete(result.fence)
      this.#unapplied.set(result.fence, result)
    }
    const records = [this.#waiting, this.#fresh, this.#unapplied]
    for (const record of records)
      for (const fence of record.keys()) if (!this.#held.has(fence)) record.delete(fence)
    for (const grant of granted) {
      if (grant.fence <= this.#after) continue
      this.#after = grant.fence
      if (!this.#isClosed) this.#waiting.set(grant.fence, { grant, dueAt: now + PATIENCE_MS })
    }
    // A restore can revive a hold that has ended here. Our requests would extend it for ever.
    for (const fence of held) {
      const isKnown = this.#running.has(fence) || records.some((record) => record.has(fence))
      if (!isKnown && fence <= this.#after) this.#fresh.set(fence, { fence })
    }
  }

  /** Gives a free slot to the hold that has waited longest, and returns its grant. */
  start() {
    if (this.#running.size >= this.#slots) return undefined
    const grant = this.#waiting.values().next().value?.grant
    if (!grant) return undefined
    this.#waiting.delete(grant.fence)
    this.#running.add(grant.fence)
    return grant
  }

  /** @param handlerMs the time that a successful handler has taken */
  finish(result: Result, hasOutput: boolean, handlerMs = Infinity) {
    if (hasOutput) this.#withOutput.add(result)
    this.#running.delete(result.fence)
    this.#fresh.set(result.fence, result)
    this.#ahead = handlerMs <= QUICK_MS ? Math.min(this.#ahead + 1, MAX_AHEAD) : this.#ahead >> 1
  }

  /** Ends a hold whose handler still runs, and keeps its slot occupied until `finish`. */
  release(result: Result) {
    this.#fresh.set(result.fence, result)
  }

  /** Returns the holds that have waited too long for a slot. */
  returnOverdue(now: number) {
    for (const [fence, { dueAt }] of this.#waiting) {
      if (dueAt > now) return
      this.#waiting.delete(fence)
      this.#fresh.set(fence, { fence })
      this.#ahead >>= 1
    }
  }

  /**
   * Notes that the lease has ended. The server may return from a backup, with a hold but without the
   * end of its output. The next attempt completes that, and stores nothing twice.
   */
  expire() {
    this.returnOverdue(Infinity)
    for (const results of [this.#fresh, this.#unapplied])
      for (const [fence, result] of results)
        if (result.offset && this.#withOutput.has(result))
          results.set(fence, { fence, begun: true })
  }

  /** Notes that the server has no work. The next handlers may be slow. */
  rest() {
    this.#ahead = 0
  }

  /** Returns each hold that has not started, now and later. */
  close() {
    this.#isClosed = true
    this.returnOverdue(Infinity)
  }
}
