// Keeps a lease. One request at a time carries the acknowledgements of all streams, and each extends
// the lease. Without acknowledgements, an empty request does that three times in a period.

import { Failure } from "../../core/failure.ts"
import { sleep } from "../../core/time.ts"
import type { StreamFailure } from "../error.ts"
import type { Claimed, Subscription } from "./subscription.ts"

/** With the longest names, these still fit into the server's limit for a body. */
const MAX_ACKS = 250

/** The time for which an acknowledgement waits for others, because each request costs a sync. */
const GATHER_MS = 20

export interface Listener {
  confirmed: (stream: string, offset: string) => void
  refused: (stream: string, error: StreamFailure) => void
}

export class Lease {
  #subscription
  #claimed
  #ttlMs
  /** The time at which the last confirmed request was sent. The server counts from a later one. */
  #extendedAt
  #pending: Map<string, string> = new Map()
  #finishing = new AbortController()
  #idle: AbortController | undefined
  /** Ends the current request. */
  #request = new AbortController()

  /** @param claimedAt the time at which the claim was sent */
  constructor(subscription: Subscription, claimed: Claimed, claimedAt: number) {
    this.#subscription = subscription
    this.#claimed = claimed
    this.#ttlMs = claimed.lease_ttl_ms
    this.#extendedAt = claimedAt
  }

  /** The time that remains. The margin leaves handlers time to end before the lease does. */
  get leftMs() {
    return this.#extendedAt + 0.9 * this.#ttlMs - performance.now()
  }

  /** The pause between attempts of a request that must succeed before the lease ends. */
  get retryMs() {
    return Math.min(this.#ttlMs / 20, 500)
  }

  acknowledge(stream: string, offset: string) {
    this.#pending.set(stream, offset)
    this.#idle?.abort()
  }

  /** Ends the lease with the last acknowledgements. */
  finish() {
    this.#finishing.abort()
    this.#idle?.abort()
  }

  /** Leaves the lease to expire. */
  abandon() {
    this.#extendedAt = -Infinity
    this.#request.abort()
  }

  /**
   * Runs until `finish`, and returns whether more work may be pending. Throws if the lease is lost.
   */
  async keep(listener: Listener) {
    let limit = MAX_ACKS
    for (;;) {
      await this.#untilDue()
      const acks = [...this.#pending].slice(0, limit)
      const done = this.#finishing.signal.aborted && acks.length === this.#pending.size
      const sentAt = performance.now()
      const { reply, error, refusal } = await this.#send(acks, done)
      if (!error) {
        this.#extendedAt = sentAt
        for (const [stream, offset] of acks) {
          if (this.#pending.get(stream) === offset) this.#pending.delete(stream)
          listener.confirmed(stream, offset)
        }
        if (done) return reply.json()?.next_wake === true
      } else if (refusal === "FENCED" && done) {
        // An attempt whose response was lost may have ended the lease.
        return true
      } else if (refusal === "INVALID_OFFSET" && acks.length > 1) {
        // One offset spoils the whole request, so search for it.
        limit = Math.ceil(acks.length / 2)
      } else if (refusal === "INVALID_OFFSET" && acks.length) {
        limit = MAX_ACKS
        this.#pending.delete(acks[0][0])
        listener.refused(acks[0][0], error)
      } else if (error.code === "unavailable" && refusal !== "FENCED") {
        await sleep(Math.max(Math.min(this.retryMs, this.leftMs), 0))
      } else {
        // An error may concern only this lease. The next claim reveals a permanent one.
        throw new Failure("unavailable", `the lease has ended. ${error.message}`, {
          cause: error,
        })
      }
    }
  }

  async #untilDue() {
    const { signal } = this.#finishing
    if (!signal.aborted && !this.#pending.size) {
      this.#idle = new AbortController()
      const waitMs = this.#extendedAt + this.#ttlMs / 3 - performance.now()
      await sleep(Math.max(waitMs, 0), this.#idle.signal)
      this.#idle = undefined
    }
    if (!signal.aborted && this.#pending.size < MAX_ACKS) await sleep(GATHER_MS, signal)
  }

  async #send(acks: [string, string][], done: boolean) {
    if (this.leftMs <= 0)
      throw new Failure("unavailable", `the lease of ${this.#ttlMs} ms was not extended in time`)
    const request = (this.#request = new AbortController())
    // This leaves time for another attempt if the request hangs.
    const timer = setTimeout(() => request.abort(), Math.min(this.#ttlMs / 3, this.leftMs))
    try {
      return await this.#subscription.acknowledge(this.#claimed, acks, done, request.signal)
    } finally {
      clearTimeout(timer)
    }
  }
}
