// Lets an idle page notice the answers of other devices. It polls the resume route, because an open
// connection would delay deploys, and a browser opens only six HTTP/1 connections to a host. A poll
// is a *check*, and a call of `onChange` is a *report*.
//
// The end of an answer is reported too, because only then does the history contain the answer. This
// includes the page's own answer: the route may have put its question after turns that the page
// lacks.

import { HEADER } from "./position.ts"
import { isHidden, onPresence } from "./reconnect.ts"
import { ResumeError, isTemporary } from "./resume-error.ts"

/** The chat's newest answer, as `watch` reports it. */
export interface WatchedAnswer {
  /** False if the page has read this answer. Resuming it would then run its tools again. */
  readonly isNew: boolean
  /** Whether it is still being written. */
  readonly isRunning: boolean
}

type OnChange = (signal: AbortSignal, answer: WatchedAnswer, id: string) => unknown

/**
 * Called after each check and its report, with the error of either, or `undefined`. It must not
 * throw.
 */
type OnResult = (error: unknown, signal: AbortSignal) => unknown

/**
 * The time limit of a check with its report. It is also the longest pause after errors, unless the
 * period is longer.
 */
const LONGEST_MS = 60_000

export class Watcher {
  #check
  #periodMs
  /** The answer that the page has read, or still reads. */
  #received = ""
  /** The answer and its state in the last report. */
  #reported = ""
  /** The time of the last successful check. */
  #checkedAt = 0
  /**
   * Whether to repeat the last report once, unless the page resumes. If no earlier answer occupies
   * the name, a new answer is already running before its question is saved. So the page may have
   * loaded the history too early.
   */
  #repeats = false
  /** The number of the page's questions that wait for their response. */
  #asking = 0
  /** The current check, with its report. */
  #round = new AbortController()

  constructor(check: (signal: AbortSignal) => Promise<Response>, periodMs: number) {
    this.#check = check
    this.#periodMs = periodMs
  }

  /** Notes a request of the page. Checks pause while a question waits for its response. */
  async onRequest(method: string, responded: Promise<Response>) {
    this.#repeats = false
    const isQuestion = method.toUpperCase() !== "GET"
    // A history that is still loading lacks this question, and would remove it from the page.
    if (isQuestion) this.#round.abort()
    this.#asking += Number(isQuestion)
    const response = await responded.catch(() => {})
    this.#asking -= Number(isQuestion)
    if (isQuestion || !response?.ok) this.#reported = ""
  }

  onAnswer(answer: string) {
    this.#received = answer
  }

  /** The page could not read an answer, so the next check reports it as new. */
  onFailure() {
    this.#received = this.#reported = ""
  }

  watch(onChange: OnChange, onResult: OnResult) {
    const ended = new AbortController()
    let pauseMs = this.#periodMs
    let timer: ReturnType<typeof setTimeout> | undefined
    let current: AbortController | undefined

    // A round that is still open may wait for a dead connection, so each new one replaces it.
    const restart = async () => {
      clearTimeout(timer)
      current?.abort()
      current = undefined
      if (ended.signal.aborted || isHidden()) return
      const round = (current = this.#round = new AbortController())
      timer = setTimeout(restart, LONGEST_MS)
      let failure
      try {
        if (!this.#asking) await this.#look(onChange, round.signal)
        pauseMs = this.#periodMs
      } catch (error) {
        failure = error
        if (!round.signal.aborted)
          pauseMs = Math.max(this.#periodMs, Math.min(2 * pauseMs, LONGEST_MS))
      }
      if (!round.signal.aborted) await onResult(failure, round.signal)
      if (current !== round) return
      current = undefined
      clearTimeout(timer)
      timer = setTimeout(restart, pauseMs)
    }
    ended.signal.addEventListener("abort", restart)
    onPresence(restart, ended.signal)
    restart()
    return () => ended.abort()
  }

  async #look(onChange: OnChange, signal: AbortSignal) {
    const { status, headers, body } = await this.#check(signal)
    body?.cancel().catch(() => {})
    if (signal.aborted || status !== 204) {
      const code = isTemporary(status) ? "unavailable" : "refused"
      throw new ResumeError(code, `The check for new answers has failed (status ${status}).`)
    }
    // The application may respond with its own 204, without calling `resume`.
    const [answer, state] = (headers.get(HEADER) ?? "none ended").split(" ")
    const isNew = answer !== this.#received
    const isRunning = state === "running"
    const report = `${answer} ${isRunning}`
    // While the page was hidden or asleep, an answer may have begun and expired.
    const mayHaveMissed =
      answer === "none" && Date.now() - this.#checkedAt > Math.max(2 * this.#periodMs, LONGEST_MS)
    this.#checkedAt = Date.now()
    const isKnown = report === this.#reported && !mayHaveMissed
    if ((isKnown && !this.#repeats) || (isRunning && !isNew)) return
    this.#repeats = isRunning && !isKnown
    this.#reported = report
    try {
      await onChange(signal, { isNew, isRunning }, answer)
    } catch (error) {
      this.#reported = ""
      throw error
    }
  }
}
