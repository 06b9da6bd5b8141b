// The only writer of an answer's stream. It paces its appends, sends heartbeats, and notices when
// another client ends the stream.

import { LAZY_MS, type Entry, type Result } from "../core/batcher.ts"
import { Failure, hasCode, hasProblem, hasStatus } from "../core/failure.ts"
import { GONE, type Incarnation } from "../core/incarnation.ts"
import { Producer } from "../core/producer.ts"
import { uniqueId } from "../core/random.ts"
import { Retries } from "../core/retry.ts"
import { Feed } from "./feed.ts"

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

interface Options {
  contentType: string
  /** Makes the body of an append. */
  join: (messages: string[]) => string
  /** A message that readers ignore. */
  heartbeat: string
  heartbeatMs: number
  retryMs: number
  /** Least time between two appends. */
  flushMs?: number
  /** Whether it looks for an end from outside while it is silent. This needs the grant `read`. */
  watches?: boolean
  /** Whether a proof of the credentials outlasts their writers. */
  remembersProof?: boolean
  producer?: string
  /** Is called once. The code `replaced` means that another client has ended the stream. */
  onFailure: (error: unknown) => void
}

export class Writer extends Producer<string> {
  feed
  #options
  #isClosing = false
  /**
   * Whether the next append waits for nothing. That holds after `flush`, and so for the first
   * token.
   */
  #isPrompt = true
  #isLazy = false
  /** Whether a message has followed a silence. Only the first such message is hurried. */
  #hasThought = false
  /** Set while the server is away. */
  #retries: Retries | undefined
  /** Set during the first append. */
  #opening: { ifMatch?: string; error?: unknown } | undefined
  #sentAt = 0
  #lookedAt = 0
  #ticker: ReturnType<typeof setTimeout> | undefined

  constructor(incarnation: Incarnation, options: Options) {
    super(incarnation, options.producer ?? uniqueId())
    this.#options = options
    this.batcher.hasTokens = true
    if (options.remembersProof) this.batcher.rememberProof()
    this.feed = new Feed(incarnation, () => this.add(options.heartbeat))
  }

  /** The end of an append, usually of the last one. */
  get offset() {
    return this.feed.offset
  }

  /** Whether it takes more messages. */
  get isOpen() {
    return !this.isEnded && !this.#isClosing
  }

  /** Whether the source should wait for `ready`. */
  get isFull() {
    return this.queue.size >= FULL
  }

  /** Whether messages pile up. */
  get isBehind() {
    if (this.queue.length < 2) return false
    return !this.#isLazy || performance.now() - this.#sentAt > 2 * LAZY_MS
  }

  /** Collects messages for longer, while the only client receives them in another way. */
  setLazy(isLazy: boolean) {
    this.#isLazy = isLazy
    this.#isPrompt = !isLazy
    if (!isLazy && this.isCollecting) this.send()
  }

  /** Whether the server was away during the last append. */
  get wasAway() {
    return this.#retries !== undefined
  }

  /**
   * Sends the first append, and rejects if the server refuses it.
   *
   * This protects the next incarnation on servers that ignore `Stream-Incarnation`. There, all
   * later appends of this producer are a gap, and `Stream-Seq` accepts only one first append.
   */
  async open(message: string, { ifMatch }: { ifMatch?: string } = {}) {
    this.#opening = { ifMatch }
    this.add(message)
    await this.flush()
    if (this.#opening.error) throw this.#opening.error
    this.#opening = undefined
    if (this.isOpen) this.#start()
  }

  /** Notes for other writers that these credentials may append and read. */
  prove() {
    this.batcher.isProven = true
  }

  /**
   * Replaces `open` if the credentials are proven. The message then goes with the next one, or with
   * the first tick.
   */
  openIfProven(message: string) {
    if (!this.batcher.isProven) return false
    this.queue.push(message, message.length + 1)
    this.#start()
    return true
  }

  /** Replaces `open` if the caller has just made the first append. */
  takeOver() {
    this.#sentAt = performance.now()
    this.#start()
  }

  #start() {
    if (this.incarnation.id) this.feed.open()
    this.#tickLater()
  }

  /** Queues a message. After a failure it is dropped. */
  add(message: string) {
    if (!this.isOpen) return
    this.queue.push(message, message.length + 1)
    if (this.isBusy) return
    if (!this.#hasThought) this.#noteSilence(message)
    this.#next()
  }

  #noteSilence(message: string) {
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
    if (!this.isBusy) this.#next()
    while (this.isBusy) await this.#hurry()
    this.#isPrompt = true
  }

  /** Closes the stream with its last append. Resolves when that is stored or has failed. */
  async close(...last: string[]) {
    if (this.isOpen) {
      for (const message of last) this.add(message)
      this.#isClosing = true
    }
    await this.flush()
  }

  /** Stops writing, and leaves the stream as it is. */
  abandon() {
    if (this.isEnded) return
    super.abandon()
    clearTimeout(this.#ticker)
    this.feed.close()
  }

  /** Ends the wait for more messages, and resolves after the next append. */
  #hurry() {
    if (this.isCollecting) this.send()
    return this.progress()
  }

  #next() {
    this.isBusy = this.queue.length > 0 || (this.#isClosing && !this.isEnded)
    if (!this.isBusy) return
    const { flushMs = 0 } = this.#options
    const isLazy = this.#isLazy && this.queue.size < BATCH
    if (!isLazy && (!flushMs || this.#isPrompt)) return this.send()
    if (isLazy && !flushMs) this.sendAfterLazyPeriod()
    else this.sendAfter(Math.max(isLazy ? LAZY_MS : 0, this.#sentAt + flushMs - performance.now()))
  }

  get isUrgent() {
    return this.#isPrompt || this.queue.size >= BATCH
  }

  nextAppend(now: number) {
    const { messages } = this.queue.take(BATCH)
    const text = messages.length ? this.#options.join(messages) : undefined
    const isFirst = this.seq === 0
    this.#sentAt = now
    this.#isPrompt = false
    return {
      contentType: text && this.#options.contentType,
      text,
      seq: isFirst ? "0" : undefined,
      ifMatch: isFirst ? this.#opening?.ifMatch : undefined,
      close: (this.#isClosing && !this.queue.length) || undefined,
    }
  }

  onStored({ text = "", close = false }: Entry, result: Result) {
    this.#retries = undefined
    // A repeated append gets 204 with the present end, which may be that of another client.
    this.feed.publish(text, result.status === 200 || !text ? result.offset : undefined, close)
    if (close) this.abandon()
    else this.#next()
  }

  onFailure(error: Failure) {
    this.batcher.isProven = false
    if (error.code === "unavailable") {
      this.#retries ??= new Retries(this.#opening ? this.incarnation.stream : this.#options)
      const pause = this.#retries.after(error)
      if (pause !== undefined) return this.sendAfter(pause)
      this.feed.detach(error)
    }
    this.abandon()
    const failure = explain(this.incarnation, error)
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

  #tick(period: number) {
    this.#tickLater()
    if (this.isBusy) return
    if (this.queue.length) return void this.flush()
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
    const incarnation = this.incarnation
    const { seq } = this
    this.#lookedAt = Infinity
    this.batcher.send({
      incarnation,
      inContext: this.inContext,
      take: () => ({ stream: incarnation.batch?.name, incarnation: incarnation.id, head: true }),
      settle: (outcome) => {
        this.#lookedAt = performance.now()
        const hasChanged =
          outcome instanceof Failure || outcome.closed || outcome.offset !== this.offset
        if (hasChanged && seq === this.seq && !this.isBusy) this.add(this.#options.heartbeat)
      },
    })
  }
}

/** Distinguishes an end by another client from a failure. */
function explain(incarnation: Incarnation, error: Failure) {
  const { status, problem } = error.details
  const start = `POST ${incarnation.stream.url}: ${status}`
  if (incarnation.id && problem === "sequence_gap") {
    return new Failure("refused", `${start} the server has lost appends, as after a restore`, {
      status,
      problem,
    })
  }
  if (!hasStatus(error, 409, ...GONE) && !isFenced(error)) return error
  return new Failure(
    "replaced",
    `${start} another client has closed, deleted or replaced the stream`,
    { status, problem },
  )
}

export const isReplaced = (error: unknown) => hasCode(error, "replaced")

export const isFenced = (error: unknown) => hasProblem(error, "stale_epoch")
