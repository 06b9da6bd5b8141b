// The streams that a worker could not finish: when to try them again, and which of their work is
// done but not acknowledged. It outlives a lease, and does no I/O.

import type { Item } from "./subscription.ts"

const LONGEST_PAUSE_MS = 60_000

/** If no claim names a stream for this long, it was deleted, or another worker has finished it. */
const FORGET_AFTER_MS = 3_600_000

/**
 * The refusals of an acknowledgement after which its work is repeated. In a cluster, the first one
 * can mean that the subscription has not seen the append yet.
 */
const MAX_REFUSALS = 3

export class Unfinished {
  #firstPauseMs
  #failures: Map<string, { cursor: string; count: number; dueAt: number; seenAt: number }> =
    new Map()
  #unconfirmed: Map<string, { from: string; to: string; seenAt: number }> = new Map()

  constructor(firstPauseMs: number) {
    this.#firstPauseMs = firstPauseMs
  }

  /**
   * Returns the streams of a claim in the order in which to work on them: first those that have not
   * failed, and then the retries that are due, the longest waiting first.
   */
  plan(items: Item[], now: number) {
    for (const { path, acked_offset: cursor } of items) {
      const failure = this.#failures.get(path)
      if (failure?.cursor === cursor) failure.seenAt = now
      else this.#failures.delete(path)
      const done = this.#unconfirmed.get(path)
      if (done && done.from <= cursor && cursor < done.to)
        this.#unconfirmed.set(path, { from: cursor, to: done.to, seenAt: now })
      else this.#unconfirmed.delete(path)
    }
    for (const records of [this.#failures, this.#unconfirmed])
      for (const [path, { seenAt }] of records)
        if (now - seenAt >= FORGET_AFTER_MS) records.delete(path)
    const dueAt = ({ path }: Item) => this.#failures.get(path)?.dueAt ?? 0
    return items
      .filter((item) => item.has_pending && dueAt(item) <= now)
      .sort((a, b) => dueAt(a) - dueAt(b))
  }

  /** The time at which the first of these streams is tried again. */
  nextRetry(items: Item[]) {
    return Math.min(...items.map(({ path }) => this.#failures.get(path)?.dueAt ?? Infinity))
  }

  hasFailed(path: string) {
    return this.#failures.has(path)
  }

  /** Records a failure at a cursor. Returns the number of failures there, and the next pause. */
  fail(path: string, cursor: string, now: number) {
    const last = this.#failures.get(path)
    const count = last?.cursor === cursor ? last.count + 1 : 1
    const longest = Math.max(LONGEST_PAUSE_MS, this.#firstPauseMs)
    const pause = Math.min(this.#firstPauseMs * 2 ** (count - 1), longest)
    this.#failures.set(path, { cursor, count, dueAt: now + pause, seenAt: now })
    return { failures: count, pause }
  }

  /** Like `fail`, for an acknowledgement that the server has refused. */
  refuse(path: string, now: number) {
    const failure = this.fail(path, this.#unconfirmed.get(path)?.from ?? "", now)
    if (failure.failures >= MAX_REFUSALS) this.#unconfirmed.delete(path)
    return failure
  }

  /** @param path a stream that has nothing left to try */
  forgetFailure(path: string) {
    this.#failures.delete(path)
  }

  /** Records that the work between two offsets is done. */
  finish(path: string, from: string, to: string, now: number) {
    const earlier = this.#unconfirmed.get(path)
    this.#unconfirmed.set(path, { from: earlier?.from ?? from, to, seenAt: now })
  }

  /** The offset up to which the work is done, unless the server has confirmed it. */
  unconfirmed(path: string) {
    return this.#unconfirmed.get(path)?.to
  }

  /** Records that the server has moved a cursor. */
  confirm(path: string, offset: string) {
    const failure = this.#failures.get(path)
    if (failure && failure.cursor < offset) this.#failures.delete(path)
    const done = this.#unconfirmed.get(path)
    if (done && done.to !== offset) done.from = offset
    else this.#unconfirmed.delete(path)
  }
}
