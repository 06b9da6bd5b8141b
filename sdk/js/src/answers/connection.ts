// One of the responses from which `resumableFetch` assembles a body.

import { HEADER, checksum, type Position } from "./position.ts"
import { disconnected, incomplete, isTemporary, type ResumeErrorCode } from "./resume-error.ts"

export type Connect = (position: string, signal: AbortSignal) => Promise<Response>

/** The comments of the package that only this client receives. */
const MARKS = /^: streamkeeper (unstored|body \w+)\n/gm
const BODY_BEGINS = /^: streamkeeper body begins$/m
const BODY_ENDS = /^: streamkeeper body ends$/m

/** The end of a text that stops inside JSON or a comment. */
const UNFINISHED = /(\{[^{}]*|^:.*)(?![^])/m

export class Connection {
  #position
  #type
  #startCount
  #closed = new AbortController()
  #decoder = new TextDecoder("utf-8", { ignoreBOM: true })
  #reader: ReadableStreamDefaultReader<Uint8Array> | undefined
  /** Characters that only made the application's server send the headers. */
  #padding = 0
  #hasBeginMark = false
  /**
   * The fields of the header: the position, the code with which the body will break, and the sum of
   * the whole body.
   */
  #fields: (string | undefined)[] = []
  isFirst = true
  /** The time at which the response began, if it continues the answer. */
  connectedAt = Infinity
  /** Whether the body has had any text, which may be a heartbeat. */
  hasText = false
  /** The result of `read`, until the next call. */
  step: { text?: string; isNormalEnd?: boolean } | undefined
  /**
   * The reason why the connection has failed. A `ResumeError` shows that a repetition is useless.
   */
  error: unknown = new Error("The connection is silent.")
  /** Whether the name no longer has this answer. */
  isGone = false
  /** The body of the response that has reported that. */
  explanation = ""

  /**
   * @param position of the page. `take` advances it
   * @param type the content type
   * @param ended closes the connection
   */
  constructor(position: Position, type: string, ended: AbortSignal) {
    this.#position = position
    this.#type = type
    this.#startCount = position.count
    ended.addEventListener("abort", () => this.close(), { signal: this.#closed.signal })
  }

  get isAccepted() {
    return this.connectedAt < Infinity
  }

  get hasAdvanced() {
    return this.#position.count > this.#startCount
  }

  /** Whether a body that has ended shows that a part is missing. */
  get isCut() {
    const isShort = this.#hasEndMark === false || Number(this.#fields[2]) > this.#total
    return isShort || UNFINISHED.test(this.#position.held)
  }

  /**
   * The code with which the application has broken this body, after all its text. NDJSON and plain
   * text have no last event that could report it.
   */
  get deliberateEnding() {
    const [, ending, total = 0] = this.#fields
    const hasAll = !this.hasAdvanced && this.#position.sum >= Number(total)
    return hasAll ? (ending as ResumeErrorCode) : undefined
  }

  /** Whether the header of this continuation shows that the page has the whole body. */
  get confirmsEnd() {
    const [, ending, total] = this.#fields
    return !ending && Number(total) === this.#total
  }

  /** Whether a body that has ended normally shows that it is whole. */
  isWhole(hasFinalEvent: boolean) {
    return (this.#hasEndMark ?? hasFinalEvent) || (!this.isFirst && this.confirmsEnd)
  }

  /** Whether the body has the mark of its end. It is undefined if the body has announced none. */
  get #hasEndMark() {
    const { held } = this.#position
    return this.#hasBeginMark || BODY_BEGINS.test(held) ? BODY_ENDS.test(held) : undefined
  }

  /** The sum of the body so far, including an unfinished unit. */
  get #total() {
    return this.#position.sum + checksum(this.#position.held, this.#type)
  }

  accept(response: Response) {
    this.#reader = response.body?.getReader()
    this.connectedAt = Date.now()
  }

  /** Asks the resume route for a continuation. It never rejects, but sets `error`. */
  async open(connect: Connect) {
    this.isFirst = false
    this.#padding = 1
    const asked = String(this.#position)
    try {
      const response = await connect(asked, this.#closed.signal)
      this.#fields = response.headers.get(HEADER)?.split(" ") ?? []
      if (this.#fields[0] === asked) this.accept(response)
      else this.error = await this.#refusal(response)
    } catch (error) {
      this.error = error
    }
    // A `fetch` of the application may ignore the signal.
    if (this.#closed.signal.aborted) this.close()
  }

  /** Waits for the next step. It never rejects, but sets `error`. */
  async read() {
    this.step = undefined
    try {
      const piece = await this.#reader?.read()
      if (!piece || piece.done) this.step = { isNormalEnd: true }
      else this.step = { text: this.#decoder.decode(piece.value, { stream: true }) }
    } catch (error) {
      this.error = error
      this.step = {}
    }
  }

  /** Advances the page's position, and returns the units that this text completes. */
  take(received: string) {
    const text = received.slice(this.#padding)
    if (received) this.#padding = 0
    if (text) this.hasText = true
    const whole = this.#position.push(text)
    this.#hasBeginMark ||= hasEvents(this.#type) && BODY_BEGINS.test(whole)
    return whole
  }

  withoutMarks(text: string) {
    return hasEvents(this.#type) ? text.replace(MARKS, "") : text
  }

  close() {
    this.#closed.abort()
    this.#reader?.cancel().catch(() => {})
  }

  async #refusal(response: Response) {
    const { status } = response
    const [ending] = this.#fields
    if (status === 410 && ending) {
      this.explanation = await response.text()
      this.isGone = true
      return disconnected(ending as ResumeErrorCode, incomplete(ending))
    }
    const message = `The resume route did not continue the answer (status ${status}).`
    if (isTemporary(status)) return new Error(message)
    if (status >= 400) return disconnected("refused", message)
    // The response may be from a proxy.
    return new Error(`${message} Pass the request to \`resume\`.`)
  }
}

export const hasEvents = (type: string) => type.startsWith("text/event-stream")
