// Sends the messages of a writer, and decides what each refusal of an append means.

import type { Entry, Result } from "../../core/batcher.ts"
import type { Failure } from "../../core/failure.ts"
import { Producer, type Batch } from "../../core/producer.ts"
import { membersOf } from "../../core/text.ts"
import { within } from "../../core/time.ts"
import { streamErrorOf, type StreamFailure } from "../error.ts"
import { epochOf, guessAbove, noteFor, type Claim } from "./claim.ts"
import { sizeOf, type Data, type Format } from "./format.ts"
import { FRESH_MS, type Link } from "./link.ts"
import { reportUnlessSeen, unwatch, watch } from "./unconfirmed.ts"

/** Half of the largest body that nginx accepts by default. */
const BATCH_BYTES = 512 << 10

const BUFFER_BYTES = 4 << 20

export class Sender extends Producer<Data> {
  #link
  #format
  #kind
  #fence
  #hasNotes
  /** The count of the producer's earlier writers. */
  #inherited
  /** Empty messages that needed no append. */
  #unsent = 0
  #added = 0
  #stored = 0
  #unstoredBytes = 0
  #batchBytes = BATCH_BYTES
  #batch: Batch<Data> = { messages: [], sizes: [], size: 0 }
  /** The refusal of a batch that was then split, although an earlier attempt may have stored it. */
  #doubtedSplit: StreamFailure | undefined
  #isClosed
  /** The calls that wait for an append. */
  #waiters = 0
  #failure: { error: unknown } | undefined

  constructor(link: Link, claim: Claim, format: Format) {
    super(claim.incarnation, claim.id, link.signal)
    this.epoch = claim.epoch
    this.seq = claim.seq
    this.#link = link
    this.#format = format
    this.#kind = claim.kind
    this.#fence = claim.fence
    this.#hasNotes = claim.kind === "claimed" && claim.count !== null
    this.#inherited = claim.count
    this.#isClosed = claim.isClosed
  }

  get count() {
    return this.#inherited === null ? null : this.#inherited + this.#unsent + this.#stored
  }

  get isFull() {
    return this.#unstoredBytes > BUFFER_BYTES
  }

  get isUrgent() {
    return this.#waiters > 0 || this.queue.size >= this.#batchBytes
  }

  /** Throws the error that has ended the writer, if there is one. */
  check() {
    if (!this.#failure) return
    unwatch(this)
    throw this.#failure.error
  }

  add(data: Data) {
    if (this.#isClosed) this.stop(this.#link.failure("closed", "the stream is closed"))
    this.check()
    // An append needs data or a note.
    if (!data.length && !this.#hasNotes) return void this.#unsent++
    this.#added++
    const size = sizeOf(data)
    this.queue.push(data, size)
    this.#unstoredBytes += size
    if (!this.isBusy) this.#begin()
  }

  /** Resolves when the buffer has room. */
  ready() {
    return this.#until(() => !this.isFull)
  }

  /** Resolves when the messages that were added so far are stored. */
  flush() {
    const added = this.#added
    return this.#until(() => this.#stored >= added)
  }

  /** Closes the stream. No message may wait. */
  async close() {
    this.check()
    if (!this.#isClosed) this.#begin()
    await this.#until(() => this.#isClosed)
  }

  /** Ends the writer with an error, which the application has caused or is about to receive. */
  stop(error: unknown) {
    if (this.isEnded) return
    this.#failure = { error: streamErrorOf(error) }
    this.abandon()
    unwatch(this)
  }

  abandon() {
    super.abandon()
    this.#link.abort()
  }

  describeLoss() {
    const error = this.#failure?.error ?? this.#link.failure("closed", "the program ends")
    const { message } = membersOf(error)
    return `${message}. Messages that are not confirmed: ${this.#added - this.#stored}`
  }

  async #until(isDone: () => boolean) {
    this.#waiters++
    while (!this.isEnded && !isDone()) {
      this.batcher.hurry()
      await this.progress()
    }
    this.#waiters--
    this.check()
  }

  #begin() {
    this.isBusy = true
    if (!this.#fence) watch(this)
    this.send()
  }

  /** A shared request has the credentials of its batcher, so they are renewed before it. */
  send() {
    if (this.#link.isFresh) return this.#sendShared()
    // A single request calls the function again, and reports its failure.
    const sendAlone = () => this.sendAlone()
    within(FRESH_MS, this.#link.renew()).then(
      (isRenewed) => (isRenewed ? this.#sendShared() : sendAlone()),
      sendAlone,
    )
  }

  #sendShared() {
    if (this.isEnded) return
    const { stream } = this.#link
    if (stream !== this.incarnation.stream) this.rebind(this.incarnation.through(stream))
    super.send()
  }

  nextAppend(): Entry {
    this.#batch = this.queue.take(this.#batchBytes)
    const { messages } = this.#batch
    if (!messages.length) return { close: true }
    const { text, bytes } = this.#format.bodyOf(messages)
    const contentType = text || bytes ? this.#format.contentType : undefined
    const count = Number(this.count) + messages.length
    const note = this.#hasNotes ? noteFor(count, this.#fence) : undefined
    return { contentType, text, bytes, note }
  }

  onStored({ close }: Entry, { status }: Result) {
    // A repetition could be that of the whole batch or of its half.
    if (this.#doubtedSplit && status !== 200) return this.#fail(this.#doubtedSplit)
    this.#doubtedSplit = undefined
    this.#link.succeed()
    this.#stored += this.#batch.messages.length
    this.#unstoredBytes -= this.#batch.size
    this.#isClosed = Boolean(close)
    this.isBusy = this.queue.length > 0
    if (this.isBusy) this.send()
    else unwatch(this)
  }

  onFailure(failure: Failure) {
    const { reply } = failure.details
    // The result of an entry says less than the response to a single request.
    if (!reply && failure.code !== "unavailable") return this.sendAlone()
    const error = this.#link.explain(failure)
    const { length } = this.#batch.messages
    if (error.code === "closed" && !length) return this.#endClosed()
    if (error.code === "too_large" && length > 1) return this.#split(error)
    if (error.code === "superseded" && reply && this.#mayChangeEpoch)
      return this.#changeEpoch(epochOf(reply))
    const pauseMs = this.#link.pauseAfter(error)
    if (pauseMs === undefined) this.#fail(error)
    else this.sendAfter(pauseMs)
  }

  /** Another client has closed the stream, as this one wanted to. */
  #endClosed() {
    this.#isClosed = true
    unwatch(this)
    this.abandon()
  }

  #split(error: StreamFailure) {
    if (this.hasDoubt) this.#doubtedSplit = error
    this.#batchBytes = this.#batch.size / 2
    this.#sendAnew()
  }

  /**
   * A stream may forget a temporary producer, and a guess may be too low. The server would not
   * recognize a repetition in another epoch.
   */
  get #mayChangeEpoch() {
    if (this.hasDoubt && this.#batch.messages.length) return false
    return this.#kind === "temporary" || (this.#kind === "guessed" && this.seq === 0)
  }

  #changeEpoch(last: number) {
    this.epoch = this.#kind === "guessed" ? guessAbove(last) : last + 1
    this.seq = 0
    this.#sendAnew()
  }

  #sendAnew() {
    this.queue.putBack(this.#batch)
    this.withdraw()
    this.send()
  }

  #fail(error: StreamFailure) {
    this.#failure = { error: streamErrorOf(error) }
    this.abandon()
    // The application may never call the writer again.
    reportUnlessSeen(this)
  }
}
