// @ts-check
// Appends to one incarnation of a stream, in order and exactly once, also across restarts of the
// server.
"use strict"

const { Channel, LAZY_MS, sendAlone } = require("./channel.js")
const { AnswerError, hasStatus } = require("./error.js")
const { Feed } = require("./feed.js")
const { GONE, uniqueId } = require("./lives.js")
const { pauseAfter } = require("./request.js")
const { Backoff, deferred } = require("./time.js")

/** @typedef {import("./channel.js").Entry} Entry */
/** @typedef {import("./error.js").Failure} Failure */

/** Characters that may wait for an append before the source should pause. */
const FULL = 1 << 20

/**
 * Characters of the messages that share an append. Even at three bytes each, they pass the 1 MB
 * that nginx allows.
 */
const BATCH = 1 << 18

/**
 * Period of the checks for silence. All writers make them at the same moments, so their requests
 * are shared.
 */
const TICK_MS = 500

/** A message after this silence may be the first token, which follows an opening event. */
const THINKING_MS = 100

/**
 * @typedef {object} Options
 * @property {string} contentType
 * @property {(messages: string[]) => string} join makes the body of an append
 * @property {string} heartbeat a message that readers ignore
 * @property {number} heartbeatMs
 * @property {number} retryMs
 * @property {number} [flushMs] least time between two appends
 * @property {boolean} [watches] whether it looks for an end from outside while it is silent. This
 *   needs the grant `read`
 * @property {boolean} [remembersProof] whether a proof of the credentials outlasts their writers
 * @property {string} [producer]
 * @property {(error: unknown) => void} onFailure is called once. The code `replaced` means that
 *   another client has ended the stream
 */

/** One append is in flight. The messages that wait for it go together in the next one. */
class Writer {
  #incarnation
  #options
  #producer
  #channel
  /** @type {import("./channel.js").Job} */
  #job
  #number = 0
  /** @type {string[]} */
  #waiting = []
  #waitingLength = 0
  /** @type {"open" | "closing" | "ended"} */
  #state = "open"
  /** Whether an append is scheduled or in flight. */
  #isBusy = false
  /**
   * Whether the next append waits for nothing. That holds after `flush`, and so for the first
   * token.
   */
  #isPrompt = true
  #isLazy = false
  /** Whether a message has followed a silence. Only the first such message is hurried. */
  #hasThought = false
  /**
   * The append in flight. It is repeated unchanged.
   * @type {Entry | undefined}
   */
  #entry
  /** @type {Backoff | undefined} */
  #backoff
  /**
   * Set during the first append.
   * @type {{ ifMatch?: string, error?: unknown } | undefined}
   */
  #opening
  /**
   * Resolves after the next append. It exists only while it is awaited.
   * @type {ReturnType<typeof deferred<void>> | undefined}
   */
  #progress
  #sentAt = 0
  #lookedAt = 0
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #ticker
  /**
   * Set while the next append waits for its time.
   * @type {(() => void) | undefined}
   */
  #cancelPause

  /**
   * @param {import("./lives.js").Incarnation} incarnation
   * @param {Options} options
   */
  constructor(incarnation, options) {
    this.#incarnation = incarnation
    this.#options = options
    this.#producer = options.producer ?? uniqueId()
    this.#channel = Channel.join(incarnation)
    if (options.remembersProof) this.#channel.rememberProof()
    this.#job = {
      incarnation,
      take: (now) => this.#take(now),
      settle: (outcome) => this.#settle(outcome),
    }
    this.feed = new Feed(incarnation, () => this.add(options.heartbeat))
  }

  /** The end of an append, usually of the last one. */
  get offset() {
    return this.feed.offset
  }

  /** Whether it takes more messages. */
  get isOpen() {
    return this.#state === "open"
  }

  /** Whether the source should wait for `ready`. */
  get isFull() {
    return this.#waitingLength >= FULL
  }

  /** Whether messages pile up. */
  get isBehind() {
    if (this.#waiting.length < 2) return false
    return !this.#isLazy || performance.now() - this.#sentAt > 2 * LAZY_MS
  }

  /**
   * Collects messages for longer, while the only client receives them in another way.
   * @param {boolean} isLazy
   */
  setLazy(isLazy) {
    this.#isLazy = isLazy
    this.#isPrompt = !isLazy
    if (!isLazy && this.#cancelPause && !this.#backoff) this.#send()
  }

  /** Whether the server was away during the last append. */
  get wasAway() {
    return this.#backoff !== undefined
  }

  /**
   * Sends the first append, and rejects if the server refuses it.
   *
   * This protects the next incarnation on servers that ignore `Stream-Incarnation`. There, all
   * later appends of this producer are a gap, and `Stream-Seq` accepts only one first append.
   *
   * @param {string} message
   * @param {{ ifMatch?: string }} [condition]
   */
  async open(message, { ifMatch } = {}) {
    this.#opening = { ifMatch }
    this.add(message)
    await this.flush()
    if (this.#opening.error) throw this.#opening.error
    this.#opening = undefined
    if (this.isOpen) this.#start()
  }

  /** Notes for other writers that these credentials may append and read. */
  prove() {
    this.#channel.isProven = true
  }

  /**
   * Replaces `open` if the credentials are proven. The message then goes with the next one, or with
   * the first tick.
   *
   * @param {string} message
   */
  openIfProven(message) {
    if (!this.#channel.isProven) return false
    this.#waiting.push(message)
    this.#waitingLength += message.length
    this.#start()
    return true
  }

  /** Replaces `open` if the caller has just made the first append. */
  takeOver() {
    this.#sentAt = performance.now()
    this.#start()
  }

  #start() {
    if (this.#incarnation.id) this.feed.open()
    this.#tickLater()
  }

  /**
   * Queues a message. After a failure it is dropped.
   * @param {string} message
   */
  add(message) {
    if (this.#state !== "open") return
    this.#waiting.push(message)
    this.#waitingLength += message.length
    if (this.#isBusy) return
    if (!this.#hasThought) this.#noteSilence(message)
    this.#next()
  }

  /** @param {string} message */
  #noteSilence(message) {
    const { heartbeat, flushMs } = this.#options
    if (this.#isPrompt || this.#isLazy || flushMs || message === heartbeat) return
    this.#hasThought = this.#isPrompt = performance.now() - this.#sentAt >= THINKING_MS
  }

  /** Resolves when the queue has room. */
  async ready() {
    while (this.isFull) await this.#hurry()
  }

  /** Resolves when all messages are stored, or the writer has failed. */
  async flush() {
    if (!this.#isBusy) this.#next()
    while (this.#isBusy) await this.#hurry()
    this.#isPrompt = true
  }

  /**
   * Closes the stream with its last append. Resolves when that is stored or has failed.
   * @param {string[]} last
   */
  async close(...last) {
    if (this.#state === "open") {
      for (const message of last) this.add(message)
      this.#state = "closing"
    }
    await this.flush()
  }

  /** Stops writing, and leaves the stream as it is. */
  abandon() {
    if (this.#state === "ended") return
    this.#state = "ended"
    this.#waiting = []
    this.#waitingLength = 0
    this.#isBusy = false
    clearTimeout(this.#ticker)
    this.#cancelPause?.()
    this.#channel.leave()
    this.feed.close()
    this.#progress?.resolve()
  }

  /** Ends the wait for more messages, and resolves after the next append. */
  #hurry() {
    if (this.#cancelPause && !this.#backoff) this.#send()
    return (this.#progress ??= deferred()).promise
  }

  #next() {
    this.#isBusy = this.#waiting.length > 0 || this.#state === "closing"
    if (!this.#isBusy) return
    const { flushMs = 0 } = this.#options
    const isLazy = this.#isLazy && this.#waitingLength < BATCH
    if (!isLazy && (!flushMs || this.#isPrompt)) return this.#send()
    if (isLazy && !flushMs) this.#cancelPause = this.#channel.afterLazyPeriod(this.#send)
    else this.#sendAfter(Math.max(isLazy ? LAZY_MS : 0, this.#sentAt + flushMs - performance.now()))
  }

  /** @param {number} ms */
  #sendAfter(ms) {
    const timer = setTimeout(this.#send, ms)
    this.#cancelPause = () => clearTimeout(timer)
  }

  #send = () => {
    this.#cancelPause?.()
    this.#cancelPause = undefined
    // Some attempts go alone, in case that only the batch route fails.
    if (this.#backoff && this.#backoff.failures % 4 === 0) sendAlone(this.#job)
    else
      this.#channel.send(
        this.#job,
        !this.#backoff && (this.#isPrompt || this.#waitingLength >= BATCH),
      )
  }

  /** @param {number} now */
  #take(now) {
    if (this.#state === "ended") return undefined
    if (this.#entry) return this.#entry
    const messages = this.#batch()
    const text = messages.length ? this.#options.join(messages) : undefined
    const isFirst = this.#number === 0
    this.#sentAt = now
    this.#isPrompt = false
    return (this.#entry = {
      stream: this.#incarnation.batch?.name,
      incarnation: this.#incarnation.id,
      contentType: text && this.#options.contentType,
      text,
      producer: { id: this.#producer, epoch: 0, seq: this.#number++ },
      seq: isFirst ? "0" : undefined,
      ifMatch: isFirst ? this.#opening?.ifMatch : undefined,
      close: (this.#state === "closing" && !this.#waiting.length) || undefined,
    })
  }

  #batch() {
    let count = 0
    let length = 0
    for (const message of this.#waiting) {
      if (count && length + message.length + count > BATCH) break
      length += message.length
      count++
    }
    this.#waitingLength -= length
    return this.#waiting.splice(0, count)
  }

  /** @param {import("./channel.js").Outcome} outcome */
  #settle(outcome) {
    if (this.#state === "ended" || !this.#entry) return
    if (outcome instanceof Error) return this.#retry(outcome)
    const { text = "", close = false } = this.#entry
    this.#entry = this.#backoff = undefined
    // A repeated append gets 204 with the present end, which may be that of another client.
    this.feed.publish(text, outcome.status === 200 || !text ? outcome.offset : undefined, close)
    if (close) return this.abandon()
    this.#next()
    this.#progress?.resolve()
    this.#progress = undefined
  }

  /** @param {Failure} error */
  #retry(error) {
    this.#channel.isProven = false
    if (error.code === "unavailable") {
      this.#backoff ??= new Backoff(
        this.#opening ? this.#incarnation.stream.retryMs : this.#options.retryMs,
      )
      const pause = pauseAfter(error, this.#backoff)
      if (pause !== undefined) return this.#sendAfter(pause)
      this.feed.detach(error)
    }
    this.abandon()
    const failure = explain(this.#incarnation, error)
    if (this.#opening && !isReplaced(failure)) this.#opening.error = failure
    else this.#options.onFailure(failure)
  }

  #tickLater() {
    const period = Math.min(TICK_MS, this.#options.heartbeatMs / 2)
    this.#ticker = setTimeout(
      () => this.#tick(period),
      Math.ceil(period - (performance.now() % period)) + 1,
    )
  }

  /** @param {number} period */
  #tick(period) {
    this.#tickLater()
    if (this.#isBusy) return
    if (this.#waiting.length) return void this.flush()
    const { heartbeat, heartbeatMs, flushMs = 0, watches } = this.#options
    const now = performance.now()
    if (now - this.#sentAt > heartbeatMs - period) this.add(heartbeat)
    else if (
      watches &&
      now - Math.max(this.#sentAt, this.#lookedAt) > Math.max(0.4 * TICK_MS, flushMs)
    )
      this.#look()
  }

  /** Looks at the stream. If it has changed, the result of a heartbeat shows how. */
  #look() {
    const incarnation = this.#incarnation
    const number = this.#number
    this.#lookedAt = Infinity
    this.#channel.send({
      incarnation,
      take: () => ({ stream: incarnation.batch?.name, incarnation: incarnation.id, head: true }),
      settle: (outcome) => {
        this.#lookedAt = performance.now()
        const hasChanged =
          outcome instanceof Error || outcome.closed || outcome.offset !== this.offset
        if (hasChanged && number === this.#number && !this.#isBusy)
          this.add(this.#options.heartbeat)
      },
    })
  }
}

/**
 * Distinguishes an end by another client from a failure.
 * @param {import("./lives.js").Incarnation} incarnation
 * @param {Failure} error
 */
function explain(incarnation, error) {
  const { status, problem } = error
  const start = `POST ${incarnation.stream.url}: ${status}`
  if (incarnation.id && problem === "sequence_gap") {
    return new AnswerError("refused", `${start} the server has lost appends, as after a restore`, {
      status,
      problem,
    })
  }
  if (!hasStatus(error, 409, ...GONE) && problem !== "stale_epoch") return error
  return new AnswerError(
    "replaced",
    `${start} another client has closed, deleted or replaced the stream`,
    { status, problem },
  )
}

/** @param {unknown} error */
const isReplaced = (error) => error instanceof AnswerError && error.code === "replaced"

module.exports = { Writer, isReplaced }
