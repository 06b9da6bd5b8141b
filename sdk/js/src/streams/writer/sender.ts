// Sends the messages of a writer, and decides what each refusal of an append means.

import type { Entry, Result } from "../../core/batcher.ts"
import type { Failure } from "../../core/failure.ts"
import { Producer, type Batch } from "../../core/producer.ts"
import type { Reply } from "../../core/reply.ts"
import { within } from "../../core/time.ts"
import type { StreamFailure } from "../error.ts"
import {
  FIRST_NOTE,
  FORGOTTEN,
  ask,
  epochOf,
  guessAbove,
  noteFor,
  noteOf,
  type Claim,
} from "./claim.ts"
import { sizeOf, type Data, type Format } from "./format.ts"
import { FRESH_MS, type Link } from "./link.ts"
import { digestWith } from "./replay.ts"

/** Half of the largest body that nginx accepts by default. */
const BATCH_BYTES = 512 << 10

/** Pause after which a temporary producer checks its epoch. The server remembers it for an hour. */
const CHECK_EPOCH_AFTER_MS = 10 * 60_000

const UNKNOWN_PART =
  "a proxy has refused an append as too large after an attempt without a response, " +
  "so it is unknown how much of it is stored"

interface Owner {
  /** Whether a call waits for an append. */
  isWaiting(): boolean
  /** Is called after each append. */
  onProgress(): void
  /** Must abandon the sender. */
  onFailure(error: unknown): void
}

/**
 * An append that was split although an earlier attempt may have stored it. Its versions have the same
 * sequence number, so only the producer's note tells which one the server has.
 */
interface Split {
  /** The size of each version, by its note. */
  sizes: Map<string | undefined, number>
  /** Set once the server has told it. */
  stored?: { note: string | undefined }
}

export class Sender extends Producer<Data> {
  #link
  #claim
  #format
  #owner
  #hasNotes
  /** The messages that were queued, and those of them that are stored. */
  added = 0
  stored = 0
  unstoredBytes = 0
  /** Empty messages that needed no append. */
  #unsent = 0
  /** The number of queued messages that count. */
  #counted = 0
  /** The position of each queued message that joins several calls, once for each further call. */
  #joined: number[] = []
  /** After the stored messages. */
  offset
  isClosed
  /** Of the stored messages, if the notes have one. */
  digest: number | undefined
  /** The same after the current batch. */
  #nextDigest: number | undefined
  #batchBytes = BATCH_BYTES
  #batch: Batch<Data> = { messages: [], sizes: [], size: 0 }
  #note: string | undefined
  #split: Split | undefined
  /** Whether a call has waited for the last append. The next one then waits for no others. */
  #wasAwaited = false
  /** By the wall clock, because the monotonic one stops while the machine is suspended. */
  #answeredAt = Date.now()

  constructor(link: Link, claim: Claim, format: Format, owner: Owner) {
    super(claim.incarnation, claim.id, link.signal)
    this.epoch = claim.epoch
    this.seq = claim.seq
    this.offset = claim.offset
    this.isClosed = claim.isClosed
    this.#link = link
    this.#claim = claim
    this.#format = format
    this.#owner = owner
    this.#hasNotes = claim.kind === "claimed" && claim.count !== null
  }

  get count() {
    return this.#claim.count === null ? null : this.#countAfter(this.stored)
  }

  get hasMessages() {
    return this.added + this.#unsent > 0
  }

  get isUrgent() {
    return this.#wasAwaited || this.#owner.isWaiting() || this.queue.size >= this.#batchBytes
  }

  /** @param calls the number of messages that it joins, which count only together */
  add(data: Data, calls: number) {
    // An append needs data or a note.
    if (!data.length && !this.#hasNotes) return void this.#unsent++
    this.#counted++
    for (let call = 1; call < calls; call++) this.#joined.push(this.#counted)
    this.addUncounted(data)
  }

  /** No message may follow. */
  addUncounted(data: Data) {
    const size = sizeOf(data)
    this.queue.push(data, size)
    this.added++
    this.unstoredBytes += size
    if (!this.isBusy) this.inContext(() => this.#begin())
  }

  /** Closes the stream. No message may wait. */
  close() {
    this.inContext(() => this.#begin())
  }

  abandon() {
    super.abandon()
    this.#link.abort()
  }

  #countAfter(stored: number) {
    const joined = this.#joined.findLastIndex((position) => position <= stored) + 1
    return Number(this.#claim.count) + this.#unsent + Math.min(stored, this.#counted) + joined
  }

  #begin() {
    this.isBusy = true
    const mayBeForgotten =
      this.#claim.kind === "temporary" && Date.now() - this.#answeredAt >= CHECK_EPOCH_AFTER_MS
    if (mayBeForgotten) this.#askAndSend(FIRST_NOTE, (offer) => this.#restartIfUnknown(offer))
    else this.send()
  }

  /** Later, a lost response would make it too late for another epoch. */
  #restartIfUnknown(offer: Reply) {
    if (noteOf(offer) !== FIRST_NOTE || !epochOf(offer)) return
    this.epoch = epochOf(offer)
    this.seq = 0
  }

  async #askAndSend(note: string | undefined, onOffer: (offer: Reply) => void) {
    try {
      onOffer(await ask(this.#link, this.#claim, note))
      if (!this.isEnded) this.send()
    } catch (error) {
      if (!this.isEnded) this.#owner.onFailure(error)
    }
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
    this.#takeBatch(this.#batchBytes)
    const { messages } = this.#batch
    if (!messages.length) return { close: true }
    const { text, bytes } = this.#format.bodyOf(messages)
    const contentType = text || bytes ? this.#format.contentType : undefined
    this.#note = this.#noteFor(messages.length)
    return { contentType, text, bytes, note: this.#note }
  }

  #takeBatch(bytes: number) {
    this.#batch = this.queue.take(bytes)
    if (this.digest === undefined) return
    const counted = this.#batch.messages.slice(0, this.#counted - this.stored)
    this.#nextDigest = counted.reduce(digestWith, this.digest)
  }

  #noteFor(length: number) {
    const { kind, fence } = this.#claim
    const count = this.#countAfter(this.stored + length)
    if (this.#hasNotes) return noteFor(count, fence, this.#nextDigest)
    return this.#split && kind !== "guessed" ? `part-${length}` : undefined
  }

  onStored(entry: Entry, { status, offset }: Result) {
    if (this.#split && status !== 200 && !this.#takeStoredVersion(this.#split, entry)) return
    this.#split = undefined
    this.#answeredAt = Date.now()
    this.stored += this.#batch.messages.length
    this.digest = this.#nextDigest
    this.unstoredBytes -= this.#batch.size
    this.offset = offset ?? this.offset
    this.isClosed = Boolean(entry.close)
    this.isBusy = false
    this.#wasAwaited = this.#owner.isWaiting()
    if (this.queue.length) this.#begin()
    this.#owner.onProgress()
    this.#link.succeed()
  }

  /** Makes the version that the server has stored the current batch, if it is known yet. */
  #takeStoredVersion(split: Split, entry: Entry) {
    split.sizes.set(this.#note, this.#batch.size)
    if (!split.stored && this.#claim.kind !== "guessed") {
      // The note could be a successor's, unless the server still accepts this epoch afterwards.
      this.repeat(entry)
      this.#askAndSend(undefined, (offer) => (split.stored = { note: noteOf(offer) }))
      return false
    }
    const size = split.stored && split.sizes.get(split.stored.note)
    if (!size) {
      this.#owner.onFailure(this.#link.failure("too_large", UNKNOWN_PART))
      return false
    }
    this.queue.putBack(this.#batch)
    this.#takeBatch(size)
    return true
  }

  onFailure(failure: Failure) {
    const { reply } = failure.details
    const error = this.#link.explain(failure)
    const { length } = this.#batch.messages
    if (error.code === "closed" && !length) return this.#endClosed()
    if (error.code === "too_large" && length > 1) return this.#halve()
    if (error.code === "superseded" && reply && this.#mayChangeEpoch)
      return this.#changeEpoch(epochOf(reply))
    const pauseMs = this.#link.pauseAfter(error)
    if (pauseMs === undefined) this.#owner.onFailure(this.#withReason(error))
    // `onStatus` may have stopped the writer.
    else if (!this.isEnded) this.sendAfter(pauseMs)
  }

  /** No writer can supersede a temporary producer. */
  #withReason(error: StreamFailure) {
    const isForgotten = error.code === "superseded" && this.#claim.kind === "temporary"
    return isForgotten ? this.#link.reworded(error, FORGOTTEN) : error
  }

  /** Another client has closed the stream, as this one wanted to. */
  #endClosed() {
    this.isClosed = true
    this.isBusy = false
    this.#owner.onProgress()
  }

  #halve() {
    if (this.hasDoubt) {
      this.#split ??= { sizes: new Map() }
      this.#split.sizes.set(this.#note, this.#batch.size)
    }
    this.#batchBytes = this.#batch.size / 2
    this.#sendAnew()
  }

  /**
   * A stream may forget a temporary producer, and a guess may be too low. The server would not
   * recognize a repetition in another epoch.
   */
  get #mayChangeEpoch() {
    if (this.hasDoubt && this.#batch.messages.length) return false
    const { kind } = this.#claim
    return kind === "temporary" || (kind === "guessed" && this.seq === 0)
  }

  #changeEpoch(last: number) {
    this.epoch = this.#claim.kind === "guessed" ? guessAbove(last) : last + 1
    this.seq = 0
    this.#sendAnew()
  }

  #sendAnew() {
    this.queue.putBack(this.#batch)
    this.withdraw()
    this.send()
  }
}
