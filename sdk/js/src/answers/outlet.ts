// The body of a response, written without a promise or a timer for each piece.

import { canShare, soon } from "../core/runtime.ts"
import { deferred, sleep } from "../core/time.ts"

/** Bytes that may wait for a slow client. */
const FULL = 1 << 16

/**
 * Time for the last bytes to reach the client. Servers and browsers drop what they hold when a body
 * breaks.
 */
const LINGER_MS = 100

const encoder = new TextEncoder()

/** The outlets that have collected text in this turn of the event loop. */
const collecting: Pick<Outlet, "write">[] = []

function writeCollected() {
  for (const outlet of collecting.splice(0)) outlet.write("")
}

export class Outlet<Piece extends Uint8Array | string = Uint8Array> {
  body: ReadableStream<Piece>
  #options
  #hasStrings
  #left = new AbortController()
  #isOpen = true
  #controller: ReadableStreamDefaultController<Piece> | undefined
  #drained: ReturnType<typeof deferred<void>> | undefined
  #pulling: ReturnType<typeof deferred<void>> | undefined
  /** An upper bound of `queued`, which is slow to read in Node.js. */
  #queuedAtMost = 0
  #timer: ReturnType<typeof setInterval> | undefined
  #quietTicks = 0
  /** The text from `writeSoon` that is not written yet. */
  #collected = ""
  /** Aborted when the client leaves. */
  signal = this.#left.signal

  /** @param options `keepAlive` is sent in a silence */
  constructor(options: { keepAlive?: string; keepAliveMs?: number; hasStrings?: boolean } = {}) {
    this.#options = options
    this.#hasStrings = options.hasStrings
    this.body = new ReadableStream(
      {
        start: (controller) => void (this.#controller = controller),
        pull: () => this.#pull(),
        cancel: () => {
          this.#end()
          this.#left.abort()
          this.#wake()
        },
      },
      { highWaterMark: 0, size: (piece) => piece.length },
    )
    this.#keepAlive()
  }

  /**
   * Writes the collected text and this text. Returns a promise only if the caller should wait for
   * the client.
   */
  write(text: string) {
    const all = this.#collected + text
    this.#collected = ""
    if (!all || !this.#isOpen) return undefined
    this.#quietTicks = 0
    const piece = (this.#hasStrings ? all : encoder.encode(all)) as Piece
    this.#controller?.enqueue(piece)
    this.#queuedAtMost += piece.length
    if (this.#queuedAtMost > FULL) this.#queuedAtMost = this.queued
    return this.#queuedAtMost > FULL ? this.#drain() : undefined
  }

  /**
   * Like `write`, but first lets the events run that are due now. The responses of a busy worker
   * are then written in a row, which takes less CPU than a write between any two tokens.
   */
  writeSoon(text: string) {
    if (!canShare || this.#collected.length + text.length > FULL) return this.write(text)
    if (!collecting.length) soon(writeCollected)
    if (!this.#collected) collecting.push(this)
    this.#collected += text
    return this.#drained?.promise
  }

  close() {
    this.write("")
    if (this.#isOpen) this.#controller?.close()
    this.#end()
  }

  /** Breaks the body after the client has read what was written. Never rejects. */
  async fail(error: unknown) {
    if (!this.#isOpen) return
    this.write("")
    this.#end()
    if (this.queued) await this.#drain()
    await sleep(LINGER_MS)
    this.#controller?.error(error)
  }

  /** The bytes that the client has not read. */
  get queued() {
    return -(this.#controller?.desiredSize ?? 0)
  }

  /**
   * A stream does not pull again until its last pull has resolved. Only a writer that waits needs
   * to learn of a read, so `#drain` resolves it. That saves several promises for each piece.
   */
  #pull() {
    this.#wake()
    this.#pulling = deferred()
    return this.#pulling.promise
  }

  #drain() {
    this.#pulling?.resolve()
    // A timer would keep a body in memory that is never read.
    clearInterval(this.#timer)
    return (this.#drained ??= deferred()).promise
  }

  #wake() {
    if (!this.#drained) return
    this.#drained.resolve()
    this.#drained = undefined
    this.#keepAlive()
  }

  #keepAlive() {
    const { keepAlive, keepAliveMs } = this.#options
    if (!keepAlive || !keepAliveMs || !this.#isOpen) return
    this.#timer = setInterval(
      () => ++this.#quietTicks >= 4 && this.write(keepAlive),
      keepAliveMs / 4,
    )
  }

  #end() {
    this.#isOpen = false
    clearInterval(this.#timer)
  }
}
