// @ts-check
// The work under one lease: reads each stream, calls the handler, and queues each acknowledgement.
"use strict"

const { sleep } = require("../../client/time.js")
const { isEmpty } = require("../content.js")
const { StreamError } = require("../error.js")
const { OneStream } = require("../one.js")
const { retryAfterOf } = require("./subscription.js")

/** @typedef {import("./subscription.js").Item} Item */

/** The time that one claim spends on retries. New work is found only by the next claim. */
const RETRIES_MS = 1000

class Claim {
  /** Whether the work of any stream has advanced. */
  hasProgressed = false
  #subscription
  #lease
  #unfinished
  #settings
  #signal
  /** The streams whose acknowledgement was refused. Their later batches have to wait. */
  #refused = new Set()
  /** After a read without any response, the other streams would fail as well. */
  #isOffline = false
  #retriesUntil = Infinity

  /**
   * @param {import("./subscription.js").Subscription} subscription
   * @param {import("./lease.js").Lease} lease
   * @param {import("./unfinished.js").Unfinished} unfinished
   * @param {import("./index.js").Settings} settings
   * @param {AbortSignal} signal ends the work
   */
  constructor(subscription, lease, unfinished, settings, signal) {
    this.#subscription = subscription
    this.#lease = lease
    this.#unfinished = unfinished
    this.#settings = settings
    this.#signal = signal
  }

  /** @type {import("./lease.js").Listener["confirmed"]} */
  confirmed(stream, offset) {
    this.#unfinished.confirm(stream, offset)
  }

  /** @type {import("./lease.js").Listener["refused"]} */
  refused(stream, error) {
    this.#refused.add(stream)
    const failure = this.#unfinished.refuse(stream, performance.now())
    this.#settings.onEvent({ type: "failed", stream, error, ...failure })
  }

  /**
   * Resolves when no handler is running any more.
   * @param {Item[]} items
   */
  async work(items) {
    const due = []
    for (const item of this.#unfinished.plan(items, performance.now())) {
      const done = this.#unfinished.unconfirmed(item.path)
      if (done) this.#advance(item.path, item.acked_offset, done)
      else due.push(item)
    }
    const queue = due.values()
    const length = Math.min(this.#settings.concurrency, due.length)
    // Node.js warns if a signal has more than ten listeners, so each lane has its own.
    const lanes = Array.from({ length }, () => new AbortController())
    const ended = this.#signal
    ended.addEventListener("abort", () => lanes.forEach((lane) => lane.abort(ended.reason)))
    await Promise.all(
      lanes.map(async ({ signal }) => {
        for (const item of queue) if (this.#mayBegin(item)) await this.#workOn(item, signal)
      }),
    )
  }

  get #isOver() {
    return this.#signal.aborted || this.#lease.leftMs <= 0
  }

  /** @param {Item} item */
  #mayBegin({ path }) {
    if (this.#isOver || this.#isOffline) return false
    if (!this.#unfinished.hasFailed(path)) return true
    this.#retriesUntil = Math.min(this.#retriesUntil, performance.now() + RETRIES_MS)
    return performance.now() < this.#retriesUntil
  }

  /**
   * Works on one stream up to its end at the time of the claim, or until it fails.
   * @param {Item} item
   * @param {AbortSignal} signal
   */
  async #workOn(item, signal) {
    const { path } = item
    let cursor = item.acked_offset
    let reader = new OneStream({ offset: cursor })
    for (let isAtEnd = false; !isAtEnd && !this.#isOver;) {
      const page = await this.#read(path, reader, signal)
      if (this.#isOver || this.#refused.has(path)) return
      if (page instanceof StreamError) {
        const offset = page.code === "trimmed" && page.earliestOffset
        if (!offset) return this.#unreadable(item, cursor, page)
        // Removed data is acknowledged, or it would remain pending.
        this.#settings.onEvent({ type: "skipped", stream: path, startOffset: cursor, offset })
        reader = new OneStream({ offset })
      } else if (page) {
        // Reading `text` throws if the text is delivered as bytes.
        const hasData = page.bytes.length > 0 || !isEmpty(page)
        const batch = Object.assign(page, { startOffset: cursor })
        if (hasData && !(await this.#handle(path, batch, signal))) return
        isAtEnd = page.upToDate
      }
      // Without this, an earlier failure would make the stream due again at once.
      if (reader.offset <= cursor) return this.#unfinished.forgetFailure(path)
      this.#advance(path, cursor, reader.offset)
      cursor = reader.offset
      isAtEnd ||= cursor >= item.tail_offset
    }
  }

  /**
   * Returns whether the batch is done. After an abort, a return proves nothing: handlers leave their
   * loops, and the SDKs of models end their streams without an exception.
   * @param {string} path
   * @param {import("../work").WorkBatch} batch
   * @param {AbortSignal} signal
   */
  async #handle(path, batch, signal) {
    const { handler } = this.#settings
    try {
      await handler(path, batch, { signal })
      return !signal.aborted
    } catch (error) {
      if (!signal.aborted) this.#fail(path, batch.startOffset, error)
      return false
    }
  }

  /**
   * Reads one page. Waits only for a rate limit, which other streams would meet as well.
   * @param {string} path
   * @param {OneStream} reader
   * @param {AbortSignal} signal
   */
  async #read(path, reader, signal) {
    for (;;) {
      try {
        return await this.#subscription.read(path, reader, signal)
      } catch (thrown) {
        const error = /** @type {StreamError} */ (thrown)
        if (error.status !== 429) return error
        await sleep(Math.max(retryAfterOf(error), this.#lease.retryMs), signal)
      }
    }
  }

  /**
   * @param {Item} item
   * @param {string} cursor
   * @param {StreamError} error
   */
  #unreadable({ path, tail_offset: offset }, cursor, error) {
    this.#isOffline ||= !error.status
    if (!["deleted", "replaced"].includes(error.code) || this.#unfinished.hasFailed(path))
      return this.#fail(path, cursor, error)
    this.#settings.onEvent({ type: "skipped", stream: path, startOffset: cursor, offset })
    // The subscription may name the stream until it learns of the deletion.
    this.#unfinished.fail(path, cursor, performance.now())
  }

  /**
   * @param {string} path
   * @param {string} from
   * @param {string} to
   */
  #advance(path, from, to) {
    this.hasProgressed = true
    // The record outlives this lease, in case the acknowledgement does not arrive.
    this.#unfinished.finish(path, from, to, performance.now())
    this.#lease.acknowledge(path, to)
  }

  /**
   * @param {string} stream
   * @param {string} cursor
   * @param {unknown} error
   */
  #fail(stream, cursor, error) {
    const failure = this.#unfinished.fail(stream, cursor, performance.now())
    this.#settings.onEvent({ type: "failed", stream, error, ...failure })
  }
}

exports.Claim = Claim
