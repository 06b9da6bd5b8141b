// The time for which a worker may rely on its holds, and why it has run out.

/** The number of times in each lease at which the event loop is checked for a delay. */
const CHECKS = 10

/** Delays of this share of a lease can lose it, however healthy the server is. */
const BLOCKED_SHARE = 1 / 3

export class Lease {
  ms = 0
  validUntil = 0
  #onEnd
  #timer: ReturnType<typeof setTimeout> | undefined
  #dueAt = Infinity
  /** The delays of the timer since the last timely response. */
  #blockedMs = 0

  constructor(onEnd: () => void) {
    this.#onEnd = onEnd
  }

  /** Says why the lease has ended. */
  get reason() {
    this.#noteDelay()
    if (this.#blockedMs < BLOCKED_SHARE * this.ms) return "the lease was not extended in time"
    return (
      `the program was blocked or suspended, so it could not extend its lease of ${this.ms} ms. ` +
      "The synchronous work of all handlers adds up. Move it to a thread, or raise `lease`"
    )
  }

  extend(ms: number, validUntil: number) {
    this.ms = ms
    this.validUntil = validUntil
    this.#noteDelay()
    if (validUntil - performance.now() > ms / 2) this.#blockedMs = 0
    this.#checkLater()
  }

  clearTimer() {
    clearTimeout(this.#timer)
  }

  #noteDelay() {
    const now = performance.now()
    if (now < this.#dueAt) return
    this.#blockedMs += now - this.#dueAt
    this.#dueAt = now
  }

  #checkLater() {
    const now = performance.now()
    const leftMs = Math.max(this.validUntil - now, 0)
    const waitMs = Math.min(leftMs, this.ms / CHECKS)
    this.#dueAt = now + waitMs
    this.clearTimer()
    this.#timer = setTimeout(() => this.#check(waitMs === leftMs), waitMs)
  }

  #check(isLast: boolean) {
    this.#noteDelay()
    this.#dueAt = Infinity
    if (isLast || performance.now() >= this.validUntil) this.#onEnd()
    else this.#checkLater()
  }
}
