// @ts-check
// The streams that a worker could not finish: when to try them again, and which of their work is
// done but not acknowledged. It outlives a lease, and does no I/O.
"use strict"

/** @typedef {import("./subscription.js").Item} Item */

const LONGEST_PAUSE_MS = 60_000

/** If no claim names a stream for this long, it was deleted, or another worker has finished it. */
const FORGET_AFTER_MS = 3_600_000

/**
 * The refusals of an acknowledgement after which its work is repeated. In a cluster, the first one
 * can mean that the subscription has not seen the append yet.
 */
const MAX_REFUSALS = 3

class Unfinished {
  #firstPauseMs
  /** @type {Map<string, { cursor: string, count: number, dueAt: number, seenAt: number }>} */
  #failures = new Map()
  /** @type {Map<string, { from: string, to: string, seenAt: number }>} */
  #unconfirmed = new Map()

  /** @param {number} firstPauseMs */
  constructor(firstPauseMs) {
    this.#firstPauseMs = firstPauseMs
  }

  /**
   * Returns the streams of a claim in the order in which to work on them: first those that have not
   * failed, and then the retries that are due, the longest waiting first.
   * @param {Item[]} items
   * @param {number} now
   */
  plan(items, now) {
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
    const dueAt = (/** @type {Item} */ { path }) => this.#failures.get(path)?.dueAt ?? 0
    return items
      .filter((item) => item.has_pending && dueAt(item) <= now)
      .sort((a, b) => dueAt(a) - dueAt(b))
  }

  /**
   * The time at which the first of these streams is tried again.
   * @param {Item[]} items
   */
  nextRetry(items) {
    return Math.min(...items.map(({ path }) => this.#failures.get(path)?.dueAt ?? Infinity))
  }

  /** @param {string} path */
  hasFailed(path) {
    return this.#failures.has(path)
  }

  /**
   * Records a failure at a cursor. Returns the number of failures there, and the next pause.
   * @param {string} path
   * @param {string} cursor
   * @param {number} now
   */
  fail(path, cursor, now) {
    const last = this.#failures.get(path)
    const count = last?.cursor === cursor ? last.count + 1 : 1
    const longest = Math.max(LONGEST_PAUSE_MS, this.#firstPauseMs)
    const pause = Math.min(this.#firstPauseMs * 2 ** (count - 1), longest)
    this.#failures.set(path, { cursor, count, dueAt: now + pause, seenAt: now })
    return { failures: count, pause }
  }

  /**
   * Like `fail`, for an acknowledgement that the server has refused.
   * @param {string} path
   * @param {number} now
   */
  refuse(path, now) {
    const failure = this.fail(path, this.#unconfirmed.get(path)?.from ?? "", now)
    if (failure.failures >= MAX_REFUSALS) this.#unconfirmed.delete(path)
    return failure
  }

  /** @param {string} path a stream that has nothing left to try */
  forgetFailure(path) {
    this.#failures.delete(path)
  }

  /**
   * Records that the work between two offsets is done.
   * @param {string} path
   * @param {string} from
   * @param {string} to
   * @param {number} now
   */
  finish(path, from, to, now) {
    const earlier = this.#unconfirmed.get(path)
    this.#unconfirmed.set(path, { from: earlier?.from ?? from, to, seenAt: now })
  }

  /**
   * The offset up to which the work is done, unless the server has confirmed it.
   * @param {string} path
   */
  unconfirmed(path) {
    return this.#unconfirmed.get(path)?.to
  }

  /**
   * Records that the server has moved a cursor.
   * @param {string} path
   * @param {string} offset
   */
  confirm(path, offset) {
    const failure = this.#failures.get(path)
    if (failure && failure.cursor < offset) this.#failures.delete(path)
    const done = this.#unconfirmed.get(path)
    if (done && done.to !== offset) done.from = offset
    else this.#unconfirmed.delete(path)
  }
}

exports.Unfinished = Unfinished
