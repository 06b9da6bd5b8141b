// The side of a writer that the application calls: which messages it accepts, how long each call
// waits, and who learns of a failure. `sender.ts` sends the messages.

import { membersOf } from "../../core/text.ts"
import { streamErrorOf } from "../error.ts"
import { currentAppends } from "./appends.ts"
import type { Claim } from "./claim.ts"
import { Halves, type Data, type Format } from "./format.ts"
import type { Link } from "./link.ts"
import { Replay } from "./replay.ts"
import { Sender } from "./sender.ts"
import { busyWriters, isTurnDue, noteTurn, turn } from "./turns.ts"
import type { WaitOptions, Writer, WriterOptions } from "./types.ts"
import { isExiting, listenForExit, reportUnlessSeen, unwatch, watch } from "./unconfirmed.ts"
import { DONE, Waiters, onAbort, reasonOf, signalOf } from "./waiters.ts"

const BUFFER_BYTES = 4 << 20

interface Settings {
  format: Format
  replay?: WriterOptions["replay"]
  signal?: AbortSignal
}

export class OpenWriter implements Writer {
  #link
  #sender
  #encode
  #replay
  #isFenced
  /** Whether a successor continues at the count, and so could not complete a character. */
  #countsWholeCharacters
  #forgetSignal
  #halves = new Halves()
  /** Calls with a signal that have found the buffer full, and all later ones, to keep the order. */
  #line = new Waiters()
  /** Appends whose message is queued in a full buffer. They share the promise `#room`. */
  #overflow = new Waiters()
  #room: Promise<void> | undefined
  /** Calls of `flush`, `close` and `detach`. */
  #flushes = new Waiters()
  #ending: "close" | "detach" | undefined
  #failure: { error: unknown } | undefined

  constructor(link: Link, claim: Claim, { format, replay, signal }: Settings) {
    this.#link = link
    this.#sender = new Sender(link, claim, format, {
      isWaiting: () => Boolean(this.#ending || this.#flushes.size) || !this.#hasRoom(),
      onProgress: () => this.#proceed(),
      onFailure: (error) => this.#fail(error),
    })
    this.#encode = format.encode
    // Workers of every version must read the note of a handler's writer, so it has no digest.
    const isChecked = replay === true && !claim.fence
    this.#replay = new Replay(replay ? Number(claim.count) : 0, isChecked, claim.digest)
    this.#sender.digest = this.#replay.digest
    this.#isFenced = Boolean(claim.fence)
    this.#countsWholeCharacters = this.#isFenced && !replay
    this.#forgetSignal = signal && onAbort(signal, () => this.#stop(reasonOf(signal)))
    listenForExit()
    noteTurn()
  }

  get count() {
    return this.#sender.count
  }

  // Not `async`, so that calls which nobody awaits share their promises.
  append(message: unknown, options?: WaitOptions) {
    try {
      return this.#append(message, options && signalOf(options))
    } catch (error) {
      return Promise.reject(error)
    } finally {
      if (!this.#isFenced) currentAppends()?.note(this.#untilStored, this.#accepted)
    }
  }

  async flush(options?: WaitOptions) {
    const sender = this.#sender
    const signal = signalOf(options)
    this.#check()
    if (this.#line.size) await this.#line.wait(this.#hasRoom, signal)
    const { added } = sender
    await this.#until(() => sender.stored >= added, signal)
    return sender.offset
  }

  async close(options?: WaitOptions) {
    await this.#end("close", signalOf(options))
    if (this.#ending !== "close") throw this.#closed("this writer has ended")
  }

  async detach(options?: WaitOptions) {
    await this.#end("detach", signalOf(options))
  }

  #append(message: unknown, signal?: AbortSignal) {
    this.#check()
    if (this.#ending) throw this.#closed("this writer has ended")
    // A message that was refused in the last run has not counted, so it is refused again.
    const data = this.#encode(message)
    if (signal?.aborted) throw reasonOf(signal)
    if (this.#line.size || (signal && !this.#hasRoom())) return this.#lineUp(data, signal)
    this.#add(data)
    if (!signal && !this.#hasRoom()) return this.#waitForRoom()
    return isTurnDue() ? turn(signal) : DONE
  }

  /** The messages up to the latest call. A writer that has failed will never store that one. */
  get #accepted() {
    return this.#failure ? Infinity : this.#sender.added + this.#line.size
  }

  /** Unlike `flush`, it ignores later messages, and a failure that only they meet. */
  #untilStored = async (messages: number, signal: AbortSignal) => {
    const sender = this.#sender
    const isStored = () => sender.stored >= messages
    try {
      // A call may have left the line without adding its message.
      if (!isStored()) await this.#until(() => isStored() || !sender.isBusy, signal)
    } catch (error) {
      if (!isStored()) throw error
    }
  }

  #lineUp(data: Data, signal?: AbortSignal) {
    this.#sender.batcher.hurry()
    return this.#line.wait(this.#hasRoom, signal, () => this.#add(data))
  }

  #waitForRoom() {
    const forget = () => (this.#room = undefined)
    this.#sender.batcher.hurry()
    return (this.#room ??= this.#overflow.wait(this.#hasRoom, undefined, forget))
  }

  #add(message: Data) {
    if (this.#countsWholeCharacters && this.#halves.hold(message)) return
    const calls = this.#halves.heldCalls + 1
    // A skipped message may end with the first half of a character.
    const data = this.#halves.join(message)
    if (this.#replay.isSkipping) return this.#skip(data)
    if (this.#sender.isClosed) this.#stop(this.#closed("the stream is closed"))
    this.#check()
    const wasBusy = this.#sender.isBusy
    this.#sender.add(data, calls)
    if (!wasBusy || isExiting) this.#showState()
  }

  #skip(data: Data) {
    this.#replay.skip(data)
    if (this.#replay.isSkipping) return
    this.#sender.digest = this.#replay.digest
    this.#compare()
  }

  /** Ends the writer and throws, if the skipped messages are not all that are stored. */
  #compare() {
    const { difference } = this.#replay
    if (difference) this.#stop(this.#link.failure("other_input", difference))
    this.#check()
  }

  #hasRoom = () => this.#sender.unstoredBytes <= BUFFER_BYTES

  async #end(ending: "close" | "detach", signal?: AbortSignal) {
    this.#check()
    if (!this.#ending) {
      if (ending === "close") this.#compare()
      this.#ending = ending
      this.#proceed()
    }
    await this.#until(() => this.#sender.isEnded, signal)
  }

  #until(isDone: () => boolean, signal?: AbortSignal) {
    this.#check()
    if (isDone() && !signal?.aborted) return DONE
    this.#sender.batcher.hurry()
    return this.#flushes.wait(isDone, signal)
  }

  /** Lets calls continue after an append. The end goes on here, even if no call waits for it. */
  #proceed() {
    const sender = this.#sender
    this.#overflow.advance()
    this.#line.advance()
    if (this.#ending && !sender.isBusy) {
      const { heldCalls } = this.#halves
      const half = this.#halves.take()
      if (heldCalls) sender.add(half, heldCalls)
      else if (half && sender.hasMessages) sender.addUncounted(half)
      else if (this.#ending === "close" && !sender.isClosed) sender.close()
      else this.#release()
    }
    this.#showState()
    this.#flushes.advance()
  }

  #showState() {
    if (this.#sender.isBusy) {
      busyWriters.add(this)
      if (!this.#isFenced) watch(this.#describeLoss)
    } else {
      busyWriters.delete(this)
      unwatch(this.#describeLoss)
    }
  }

  #release() {
    this.#sender.abandon()
    this.#forgetSignal?.()
    busyWriters.delete(this)
  }

  /** Throws the error that has ended the writer, if there is one. */
  #check() {
    if (!this.#failure) return
    unwatch(this.#describeLoss)
    throw this.#failure.error
  }

  /** Ends the writer with an error, which the application has caused or is about to receive. */
  #stop(error: unknown) {
    this.#fail(error)
    unwatch(this.#describeLoss)
  }

  #fail(cause: unknown) {
    const error = streamErrorOf(cause)
    this.#failure = { error }
    this.#release()
    const waiting = [this.#line, this.#overflow, this.#flushes].filter(({ size }) => size)
    for (const waiters of waiting) waiters.rejectAll(error)
    if (waiting.length) unwatch(this.#describeLoss)
    // The application may never call the writer again.
    else reportUnlessSeen(this.#describeLoss)
  }

  #closed(reason: string) {
    return streamErrorOf(this.#link.failure("closed", reason))
  }

  #describeLoss = () => {
    const { message } = membersOf(this.#failure?.error ?? this.#closed("the program ends"))
    const { added, stored } = this.#sender
    return { reason: message, count: added - stored }
  }
}
