// The core of all writers: appends to one incarnation of a stream, in order and exactly once.

import { Batcher, sendAlone, type Entry, type Job, type Outcome, type Result } from "./batcher.ts"
import { captureContext } from "./context.ts"
import { Failure, mayBeApplied } from "./failure.ts"
import type { Incarnation } from "./incarnation.ts"
import { deferred } from "./time.ts"

export type Batch<Message> = { messages: Message[]; sizes: number[]; size: number }

/** The messages that wait for an append. */
class Queue<Message> {
  #messages: Message[] = []
  #sizes: number[] = []
  /** The sum of their sizes. */
  size = 0

  get length() {
    return this.#messages.length
  }

  push(message: Message, size: number) {
    this.#messages.push(message)
    this.#sizes.push(size)
    this.size += size
  }

  /** Removes as many messages as fit, and at least one if there is any. */
  take(limit: number): Batch<Message> {
    let count = 0
    let size = 0
    while (count < this.length && (!count || size + this.#sizes[count] <= limit))
      size += this.#sizes[count++]
    this.size -= size
    return { messages: this.#messages.splice(0, count), sizes: this.#sizes.splice(0, count), size }
  }

  /** @param batch the last result of `take` */
  putBack({ messages, sizes, size }: Batch<Message>) {
    this.#messages = messages.concat(this.#messages)
    this.#sizes = sizes.concat(this.#sizes)
    this.size += size
  }
}

/**
 * One append is in flight, and is repeated unchanged. The messages that wait for it go together in
 * the next one. A subclass decides when an append leaves, what it contains, and what follows a
 * failure.
 */
export abstract class Producer<Message> {
  queue: Queue<Message> = new Queue()
  epoch = 0
  /** The sequence number of the append in flight, or else of the next one. */
  seq = 0
  /** Whether an append is scheduled or in flight. */
  isBusy = false
  isEnded = false
  /** The failed attempts of the append in flight. */
  failures = 0
  /** Whether one of these attempts may have been stored, or may still be. */
  hasDoubt = false
  batcher
  /** Of the call that has opened the writer. Each outcome of an append is handled there. */
  inContext = captureContext()
  #id
  #job: Job
  #entry: Entry | undefined
  /** Resolves after the next append. It exists only while it is awaited. */
  #progress: ReturnType<typeof deferred<void>> | undefined
  /** Set while the next attempt waits for its time. */
  #cancelPause: (() => void) | undefined

  constructor(incarnation: Incarnation, id: string, signal?: AbortSignal) {
    this.#id = id
    this.batcher = Batcher.join(incarnation)
    this.#job = {
      incarnation,
      inContext: this.inContext,
      signal,
      take: (now) => this.#take(now),
      settle: (outcome) => this.#settle(outcome),
      doubt: () => void (this.hasDoubt = true),
    }
  }

  get incarnation() {
    return this.#job.incarnation
  }

  /** Whether the next append only waits for more messages. */
  get isCollecting() {
    return this.#cancelPause !== undefined && !this.failures
  }

  /** Whether the next append must not wait for those of other writers. */
  get isUrgent() {
    return false
  }

  /** Takes the content of the next append from the queue. */
  abstract nextAppend(now: number): Entry

  abstract onStored(entry: Entry, result: Result): void

  /** Must send again, or end. */
  abstract onFailure(error: Failure): void

  /** Continues with other credentials or another address. */
  rebind(incarnation: Incarnation) {
    const old = this.batcher
    this.batcher = Batcher.join(incarnation)
    this.#job.incarnation = incarnation
    old.leave()
  }

  send() {
    this.#cancelPause?.()
    this.#cancelPause = undefined
    // Some attempts go alone, in case that only the batch route fails.
    if (this.failures && this.failures % 4 === 0) this.sendAlone()
    else this.batcher.send(this.#job, !this.failures && this.isUrgent)
  }

  sendAlone() {
    sendAlone(this.#job)
  }

  sendAfter(ms: number) {
    const timer = setTimeout(() => this.send(), ms)
    this.#cancelPause = () => clearTimeout(timer)
  }

  sendAfterLazyPeriod() {
    this.#cancelPause = this.batcher.afterLazyPeriod(() => this.send())
  }

  /** Forgets the append that the server has refused, so that `nextAppend` makes another one. */
  withdraw() {
    this.#entry = undefined
  }

  /** Makes the append that `onStored` has just received the one in flight again. */
  repeat(entry: Entry) {
    this.#entry = entry
    this.seq--
    this.hasDoubt = true
  }

  /** Resolves after the next append, or at the end. */
  progress() {
    return (this.#progress ??= deferred()).promise
  }

  /** Stops writing, and leaves the stream as it is. */
  abandon() {
    if (this.isEnded) return
    this.isEnded = true
    this.isBusy = false
    this.queue = new Queue()
    this.#cancelPause?.()
    this.batcher.leave()
    this.#progress?.resolve()
  }

  #take(now: number) {
    if (this.isEnded) return undefined
    return (this.#entry ??= {
      stream: this.incarnation.batch?.name,
      incarnation: this.incarnation.id,
      producer: { id: this.#id, epoch: this.epoch, seq: this.seq },
      ...this.nextAppend(now),
    })
  }

  #settle(outcome: Outcome) {
    const entry = this.#entry
    if (this.isEnded || !entry) return
    if (outcome instanceof Failure) {
      this.failures++
      this.hasDoubt ||= mayBeApplied(outcome)
      // The refusal of an entry says less than the response to a single request.
      if (!outcome.details.reply && outcome.code !== "unavailable") return this.sendAlone()
      return this.onFailure(outcome)
    }
    this.#entry = undefined
    this.seq++
    this.failures = 0
    this.hasDoubt = false
    this.onStored(entry, outcome)
    this.#progress?.resolve()
    this.#progress = undefined
  }
}
