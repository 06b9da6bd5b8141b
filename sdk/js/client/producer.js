// @ts-check
// The core of all writers: appends to one incarnation of a stream, in order and exactly once.
"use strict"

const { Channel, sendAlone } = require("./channel.js")
const { deferred } = require("./time.js")

/** @typedef {import("./channel.js").Entry} Entry */
/** @typedef {import("./lives.js").Incarnation} Incarnation */

/**
 * @template Message
 * @typedef {{ messages: Message[], sizes: number[], size: number }} Batch
 */

/**
 * The messages that wait for an append.
 * @template Message
 */
class Queue {
  /** @type {Message[]} */
  #messages = []
  /** @type {number[]} */
  #sizes = []
  /** The sum of their sizes. */
  size = 0

  get length() {
    return this.#messages.length
  }

  /**
   * @param {Message} message
   * @param {number} size
   */
  push(message, size) {
    this.#messages.push(message)
    this.#sizes.push(size)
    this.size += size
  }

  /**
   * Removes as many messages as fit, and at least one if there is any.
   * @param {number} limit
   * @returns {Batch<Message>}
   */
  take(limit) {
    let count = 0
    let size = 0
    while (count < this.length && (!count || size + this.#sizes[count] <= limit))
      size += this.#sizes[count++]
    this.size -= size
    return { messages: this.#messages.splice(0, count), sizes: this.#sizes.splice(0, count), size }
  }

  /** @param {Batch<Message>} batch the last result of `take` */
  putBack({ messages, sizes, size }) {
    this.#messages = messages.concat(this.#messages)
    this.#sizes = sizes.concat(this.#sizes)
    this.size += size
  }
}

/**
 * One append is in flight, and is repeated unchanged. The messages that wait for it go together in
 * the next one. A subclass decides when an append leaves, what it contains, and what follows a
 * failure.
 *
 * @abstract
 * @template Message
 */
class Producer {
  /** @type {Queue<Message>} */
  queue = new Queue()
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
  #id
  /** @type {import("./channel.js").Job} */
  #job
  /** @type {Entry | undefined} */
  #entry
  /**
   * Resolves after the next append. It exists only while it is awaited.
   * @type {ReturnType<typeof deferred<void>> | undefined}
   */
  #progress
  /**
   * Set while the next attempt waits for its time.
   * @type {(() => void) | undefined}
   */
  #cancelPause

  /**
   * @param {Incarnation} incarnation
   * @param {string} id
   * @param {import("./channel.js").Job["init"]} [init]
   */
  constructor(incarnation, id, init) {
    this.#id = id
    this.channel = Channel.join(incarnation)
    this.#job = {
      incarnation,
      init,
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

  /**
   * Takes the content of the next append from the queue.
   * @abstract
   * @type {(now: number) => Entry}
   */
  nextAppend() {
    return {}
  }

  /**
   * @abstract
   * @type {(entry: Entry, result: import("./channel.js").Result) => void}
   */
  onStored() {}

  /**
   * Must send again, or end.
   * @abstract
   * @type {(error: import("./error.js").Failure) => void}
   */
  onFailure() {}

  /**
   * Continues with other credentials or another address.
   * @param {Incarnation} incarnation
   */
  rebind(incarnation) {
    const old = this.channel
    this.channel = Channel.join(incarnation)
    this.#job.incarnation = incarnation
    old.leave()
  }

  send() {
    this.#cancelPause?.()
    this.#cancelPause = undefined
    // Some attempts go alone, in case that only the batch route fails.
    if (this.failures && this.failures % 4 === 0) this.sendAlone()
    else this.channel.send(this.#job, !this.failures && this.isUrgent)
  }

  sendAlone() {
    sendAlone(this.#job)
  }

  /** @param {number} ms */
  sendAfter(ms) {
    const timer = setTimeout(() => this.send(), ms)
    this.#cancelPause = () => clearTimeout(timer)
  }

  sendAfterLazyPeriod() {
    this.#cancelPause = this.channel.afterLazyPeriod(() => this.send())
  }

  /** Forgets the append that the server has refused, so that `nextAppend` makes another one. */
  withdraw() {
    this.#entry = undefined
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
    this.channel.leave()
    this.#progress?.resolve()
  }

  /** @param {number} now */
  #take(now) {
    if (this.isEnded) return undefined
    return (this.#entry ??= {
      stream: this.incarnation.batch?.name,
      incarnation: this.incarnation.id,
      producer: { id: this.#id, epoch: this.epoch, seq: this.seq },
      ...this.nextAppend(now),
    })
  }

  /** @param {import("./channel.js").Outcome} outcome */
  #settle(outcome) {
    const entry = this.#entry
    if (this.isEnded || !entry) return
    if (outcome instanceof Error) {
      this.failures++
      this.hasDoubt ||= outcome.code === "unavailable" && outcome.status !== 429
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

exports.Producer = Producer
