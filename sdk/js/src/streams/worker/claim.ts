// The work under one lease: reads each stream, calls the handler, and queues each acknowledgement.

import { Failure } from "../../core/failure.ts"
import { sleep } from "../../core/time.ts"
import { isEmpty } from "../content.ts"
import { earliestOffsetOf, streamErrorOf, type StreamFailure } from "../error.ts"
import { OneStream } from "../one.ts"
import type { Settings } from "./index.ts"
import type { Lease } from "./lease.ts"
import type { Item, Subscription } from "./subscription.ts"
import type { WorkBatch } from "./types.ts"
import type { Unfinished } from "./unfinished.ts"

/** The time that one claim spends on retries. New work is found only by the next claim. */
const RETRIES_MS = 1000

export class Claim {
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

  /** @param signal ends the work */
  constructor(
    subscription: Subscription,
    lease: Lease,
    unfinished: Unfinished,
    settings: Settings,
    signal: AbortSignal,
  ) {
    this.#subscription = subscription
    this.#lease = lease
    this.#unfinished = unfinished
    this.#settings = settings
    this.#signal = signal
  }

  confirmed(stream: string, offset: string) {
    this.#unfinished.confirm(stream, offset)
  }

  refused(stream: string, error: StreamFailure) {
    this.#refused.add(stream)
    const failure = this.#unfinished.refuse(stream, performance.now())
    this.#settings.onEvent({ type: "failed", stream, error: streamErrorOf(error), ...failure })
  }

  /** Resolves when no handler is running any more. */
  async work(items: Item[]) {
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

  #mayBegin({ path }: Item) {
    if (this.#isOver || this.#isOffline) return false
    if (!this.#unfinished.hasFailed(path)) return true
    this.#retriesUntil = Math.min(this.#retriesUntil, performance.now() + RETRIES_MS)
    return performance.now() < this.#retriesUntil
  }

  /** Works on one stream up to its end at the time of the claim, or until it fails. */
  async #workOn(item: Item, signal: AbortSignal) {
    const { path } = item
    let cursor = item.acked_offset
    let reader = new OneStream({ offset: cursor })
    for (let isAtEnd = false; !isAtEnd && !this.#isOver;) {
      const page = await this.#read(path, reader, signal)
      if (this.#isOver || this.#refused.has(path)) return
      if (page instanceof Failure) {
        const offset = page.code === "trimmed" && earliestOffsetOf(page)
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
   */
  async #handle(path: string, batch: WorkBatch, signal: AbortSignal) {
    const { handler } = this.#settings
    try {
      await handler(path, batch, { signal })
      return !signal.aborted
    } catch (error) {
      if (!signal.aborted) this.#fail(path, batch.startOffset, error)
      return false
    }
  }

  /** Reads one page. Waits only for a rate limit, which other streams would meet as well. */
  async #read(path: string, reader: OneStream, signal: AbortSignal) {
    for (;;) {
      try {
        return await this.#subscription.read(path, reader, signal)
      } catch (error) {
        if (!(error instanceof Failure)) throw error
        if (error.status !== 429) return error
        await sleep(Math.max(error.details.retryAfterMs ?? 0, this.#lease.retryMs), signal)
      }
    }
  }

  #unreadable({ path, tail_offset: offset }: Item, cursor: string, error: StreamFailure) {
    this.#isOffline ||= !error.status
    if (!["deleted", "replaced"].includes(error.code) || this.#unfinished.hasFailed(path))
      return this.#fail(path, cursor, error)
    this.#settings.onEvent({ type: "skipped", stream: path, startOffset: cursor, offset })
    // The subscription may name the stream until it learns of the deletion.
    this.#unfinished.fail(path, cursor, performance.now())
  }

  #advance(path: string, from: string, to: string) {
    this.hasProgressed = true
    // The record outlives this lease, in case the acknowledgement does not arrive.
    this.#unfinished.finish(path, from, to, performance.now())
    this.#lease.acknowledge(path, to)
  }

  #fail(stream: string, cursor: string, error: unknown) {
    const failure = this.#unfinished.fail(stream, cursor, performance.now())
    this.#settings.onEvent({ type: "failed", stream, error: streamErrorOf(error), ...failure })
  }
}
