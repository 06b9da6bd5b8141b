// The body of one response of `resumableFetch`, from as many connections as it takes.
//
// A silent connection may be dead, or the model may be thinking. So it remains open until the
// headers of its replacement arrive, and is kept if it delivers first. The page never holds two
// responses, because a browser has only six connections of HTTP/1.1 to the application.
//
// A proxy may end a broken body normally. So unless the body shows whether it is whole, one request
// to the resume route checks its end. If that request fails, the end counts, as it does with `fetch`.

import { LONGEST_BACKOFF_MS, backoffMs } from "../core/retry.ts"
import { Connection, hasEvents, type Connect } from "./connection.ts"
import { Position } from "./position.ts"
import { isHidden, onPresence } from "./reconnect.ts"
import { ResumeError, incomplete, unavailable } from "./resume-error.ts"

export interface Limits {
  silenceMs: number
  retryMs: number
  /** Replaces `retryMs` while a connection is open. */
  patienceMs: number
}

/** Time for a connection to show that it has survived a locked screen or a change of network. */
const PROOF_MS = 1000

/** Longest time for which the check of an end delays that end. */
const CHECK_MS = 2000

/** A connection that has lasted this long was no failure, even if the model was silent. */
const LASTING_MS = 5000

/** A longer timer would fire at once. */
const LONGEST_TIMER_MS = 2 ** 31 - 1

/** The comment before a last event of the package. The second form has no event before it. */
const LAST_EVENT = /^: streamkeeper \w+\n/m
const ONLY_LAST_EVENT = /^(?::.*\n|\n)*: streamkeeper \w+\n/

/** A final event without that comment. Others, such as `message_stop`, may precede a tool call. */
const FINAL_EVENT =
  /(^data: ?\[DONE\]|"(code|reason)":"(stopped|replaced)".*)\s*(id: .*\s*)?(?![^])/m

export class Continuation {
  #type
  #connect
  #limits
  /** The position of the page. */
  #position
  /** The connection that the page reads. */
  #connection
  /** Whether that connection has replaced one that was only silent. */
  #followsSilence = false
  /** Aborted when the page has aborted, has cancelled, or has received the end. */
  #ended = new AbortController()
  #failures = 0
  #failingMs = 0
  #attemptedAt = 0
  /** The newest text that has advanced the page. */
  #newest = ""
  /** The connection that has delivered a last event of the package. */
  #lastEventFrom: Connection | undefined
  /** The text after the last whole unit, once the body is complete. */
  #rest: string | undefined

  constructor(answer: string, first: Response, connect: Connect, limits: Limits) {
    this.#type = first.headers.get("content-type") ?? ""
    this.#connect = connect
    this.#limits = limits
    this.#position = new Position(answer, this.#type)
    this.#connection = new Connection(this.#position, this.#type, this.#ended.signal)
    this.#connection.accept(first)
  }

  body(
    signal?: AbortSignal | null,
    onError?: (error: unknown) => void,
  ): ReadableStream<Uint8Array> {
    const ended = this.#ended
    const encoder = new TextEncoder()
    onPresence(() => this.#forgetFailures(), ended.signal)
    return new ReadableStream({
      start(controller) {
        function abort() {
          controller.error(signal?.reason)
          ended.abort()
        }
        signal?.addEventListener("abort", abort, { signal: ended.signal })
        if (signal?.aborted) abort()
      },
      pull: async (controller) => {
        try {
          const text = await this.#next()
          if (text) controller.enqueue(encoder.encode(text))
          if (this.#rest === undefined) return
          controller.close()
        } catch (error) {
          onError?.(error)
          controller.error(error)
        }
        ended.abort()
      },
      cancel: () => ended.abort(),
    })
  }

  /** Resolves with the next text for the page. */
  async #next() {
    while (this.#rest === undefined) {
      const connection = this.#connection
      const reading = connection.read()
      await this.#wait(this.#silenceMs, PROOF_MS, reading)
      if (!connection.step) await this.#reconnect(reading)
      const { step } = connection
      if (!step || connection !== this.#connection) continue
      if (step.text === undefined) {
        await this.#onEnd(step.isNormalEnd)
        continue
      }
      const text = this.#onText(step.text)
      if (text) return text
    }
    return this.#rest
  }

  /**
   * A reader notices a dead writer only after `deadAfter`, which exceeds the usual limit. On some
   * platforms, a reader cannot outlast its client. So a silence that continues gets more time.
   */
  get #silenceMs() {
    const isStillSilent = this.#followsSilence && !this.#connection.hasText
    return this.#limits.silenceMs * (isStillSilent ? 2 : 1)
  }

  #onText(received: string) {
    const connection = this.#connection
    const { count } = this.#position
    const text = connection.take(received)
    if (hasEvents(this.#type) && LAST_EVENT.test(text)) {
      this.#lastEventFrom ??= connection
      // A last event that is not stored has no position, so each continuation would repeat it.
      if (this.#lastEventFrom !== connection && ONLY_LAST_EVENT.test(text)) return (this.#rest = "")
    }
    if (this.#position.count > count) this.#newest = text
    return connection.withoutMarks(text)
  }

  async #onEnd(isNormal?: boolean) {
    const connection = this.#connection
    connection.close()
    if (isNormal && connection.isWhole(this.#showsEnd)) return this.#complete()
    const ending = connection.deliberateEnding
    if (ending) throw new ResumeError(ending, incomplete(ending))
    // A body that was cut remains cut, until a continuation adds something to it.
    const isStillCut = !connection.isFirst && !connection.hasAdvanced && !this.#followsSilence
    return isNormal && !isStillCut && !connection.isCut ? this.#checkEnd() : this.#reconnect()
  }

  async #checkEnd() {
    const check = await this.#attempt(CHECK_MS)
    if (check.isAccepted && !check.confirmsEnd) return this.#switchTo(check, false)
    // An answer that is gone may have been whole, unless it ends with the package's last line.
    if (check.explanation && FINAL_EVENT.test(this.#newest)) throw check.error
    this.#complete()
  }

  /**
   * Replaces the connection, or gives up.
   * @param reading if the connection is still open. It is kept if this resolves
   */
  async #reconnect(reading?: Promise<void>) {
    const old = this.#connection
    const hasSpoken = () => Boolean(reading && old.step)
    let failed = this.#hasWorked(old) ? undefined : old
    if (!failed) this.#forgetFailures()
    while (!hasSpoken()) {
      if (failed) await this.#pause(failed, reading)
      if (hasSpoken() || this.#rest !== undefined) return
      const next = await this.#attempt(this.#limits.silenceMs, reading)
      if (next.isAccepted && !hasSpoken()) return this.#switchTo(next, Boolean(reading))
      next.close()
      failed = next
    }
  }

  /**
   * Sends one request to the resume route, and waits for its headers.
   * @param reading ends the wait
   */
  async #attempt(ms: number, reading?: Promise<void>) {
    // Older React Native lacks `throwIfAborted`.
    if (this.#ended.signal.aborted) throw this.#ended.signal.reason
    this.#attemptedAt = Date.now()
    const connection = new Connection(this.#position, this.#type, this.#ended.signal)
    await this.#wait(ms, PROOF_MS, connection.open(this.#connect), reading)
    return connection
  }

  #switchTo(next: Connection, followsSilence: boolean) {
    this.#connection.close()
    this.#connection = next
    this.#followsSilence = followsSilence
    // The continuation repeats an unfinished unit.
    this.#position.held = ""
  }

  /**
   * Waits after a failed attempt, or gives up.
   * @param reading ends the wait
   */
  async #pause({ error, isGone }: Connection, reading?: Promise<void>) {
    const { silenceMs, retryMs, patienceMs } = this.#limits
    const isRefused = error instanceof ResumeError
    const isSpent = this.#failingMs >= (reading ? patienceMs : retryMs)
    if (isGone || (isRefused && (isSpent || !reading))) return this.#giveUp(error, isGone)
    if (isSpent && !isHidden()) return this.#giveUp(unavailable(error))
    // A hidden page may have no network. It tries again when it is shown.
    const ms = isSpent ? Infinity : isRefused ? silenceMs : backoffMs(this.#failures)
    this.#failures++
    await this.#wait(ms, 0, reading)
    // The time of a suspended page does not count.
    const elapsedMs = Math.min(Date.now() - this.#attemptedAt, silenceMs + LONGEST_BACKOFF_MS)
    if (this.#failures) this.#failingMs += elapsedMs
  }

  /**
   * Resolves when one of the works has resolved, or after the time. Rejects if the page leaves.
   * @param presentMs the time that remains when the page is shown or back online
   */
  #wait(ms: number, presentMs: number, ...works: (Promise<void> | undefined)[]) {
    const { signal } = this.#ended
    const waiting = new AbortController()
    const timers: ReturnType<typeof setTimeout>[] = []
    return new Promise((resolve, reject) => {
      if (signal.aborted) throw signal.reason
      signal.addEventListener("abort", () => reject(signal.reason), { signal: waiting.signal })
      for (const work of works) work?.then(resolve)
      if (ms <= LONGEST_TIMER_MS) timers.push(setTimeout(resolve, ms))
      onPresence(() => isHidden() || timers.push(setTimeout(resolve, presentMs)), waiting.signal)
    }).finally(() => {
      timers.forEach(clearTimeout)
      waiting.abort()
    })
  }

  /** @param isGone whether the answer was replaced or deleted */
  #giveUp(error: unknown, isGone?: boolean) {
    // A tool loop may pass on a `[DONE]` after each call of its provider. If the connection breaks
    // after a `[DONE]`, more text may be missing, and the page must receive the error.
    const isAmbiguous = !this.#lastEventFrom && !/"(stopped|replaced)"/.test(this.#newest)
    if (!this.#showsEnd || (isAmbiguous && !isGone)) throw error
    this.#rest = ""
  }

  #complete() {
    this.#rest = this.#connection.withoutMarks(this.#position.held)
  }

  #hasWorked({ isFirst, hasAdvanced, connectedAt }: Connection) {
    const lastingMs = Math.min(LASTING_MS, this.#limits.silenceMs / 2)
    return isFirst || hasAdvanced || Date.now() - connectedAt >= lastingMs
  }

  #forgetFailures() {
    this.#failures = this.#failingMs = 0
  }

  /** Whether the page has an event that ends the answer. */
  get #showsEnd() {
    return Boolean(this.#lastEventFrom) || (hasEvents(this.#type) && FINAL_EVENT.test(this.#newest))
  }
}
