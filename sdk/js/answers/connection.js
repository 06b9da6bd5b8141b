// @ts-check
// One of the responses from which `resumableFetch` assembles a body. Each one counts its own
// position, so several can be open at once.
"use strict"

const { HEADER, Position, checksum } = require("./position.js")

/** @typedef {"head" | "data" | "end" | "error"} Step */

/** The comments of the package that only this client receives. */
const MARKS = /^: streamkeeper (unstored|body \w+)\n/gm
const BODY_BEGINS = /^: streamkeeper body begins$/m
const BODY_ENDS = /^: streamkeeper body ends$/m

const UNFINISHED_JSON = /\{[^{}]*$/

class Connection {
  #type
  #opened
  #closed = new AbortController()
  #decoder = new TextDecoder("utf-8", { ignoreBOM: true })
  /** @type {ReadableStreamDefaultReader<Uint8Array> | undefined} */
  #reader
  #isReading = false
  #text = ""
  /** Characters that only made the application's server send the headers. */
  #padding
  #startCount
  #hasBeginMark = false
  /**
   * The result of `read`, until the caller clears it.
   * @type {Step | undefined}
   */
  step
  /** @type {unknown} */
  error
  status = 0
  /** The body of a response with status 410. */
  explanation = ""
  /**
   * The fields of the header: the position, the code with which the body will break, and the sum of
   * the whole body.
   * @type {(string | undefined)[]}
   */
  fields = []
  /** The time at which the response began, if it continues the answer. */
  connectedAt = Infinity

  /**
   * @param {Position} start
   * @param {string} type the content type
   * @param {Response | ((position: string, signal: AbortSignal) => Promise<Response>)} source
   */
  constructor(start, type, source) {
    this.#type = type
    this.#startCount = start.count
    this.hasEvents = type.startsWith("text/event-stream")
    this.position = Object.assign(new Position(start.answer, type), start)
    this.isFirst = typeof source !== "function"
    this.#padding = this.isFirst ? 0 : 1
    this.#opened = this.#open(source)
  }

  get hasAdvanced() {
    return this.position.count > this.#startCount
  }

  /** Whether a body that has ended shows that a part is missing. */
  get isCut() {
    const isShort = this.#hasEndMark === false || Number(this.fields[2]) > this.#total
    return isShort || UNFINISHED_JSON.test(this.position.held)
  }

  /**
   * The code with which the application has broken this body, after all its text. NDJSON and plain
   * text have no last event that could report it.
   */
  get deliberateEnding() {
    const [, ending, total = 0] = this.fields
    const hasAll = !this.hasAdvanced && this.position.sum >= Number(total)
    return hasAll ? /** @type {import("./client").ResumeErrorCode} */ (ending) : undefined
  }

  /**
   * Whether a body that has ended normally shows that it is whole.
   * @param {boolean} hasFinalEvent
   */
  isWhole(hasFinalEvent) {
    return (this.#hasEndMark ?? hasFinalEvent) || (!this.isFirst && this.confirms(this))
  }

  /**
   * Whether the header of this continuation shows that a body is whole. Version 0.1.6 states no
   * total, so each normal end counts there.
   * @param {Connection} ended
   */
  confirms(ended) {
    const [, ending, total] = this.fields
    return total === undefined || (!ending && Number(total) === ended.#total)
  }

  /** Whether the body has the mark of its end. It is undefined if the body has announced none. */
  get #hasEndMark() {
    const { held } = this.position
    return this.#hasBeginMark || BODY_BEGINS.test(held) ? BODY_ENDS.test(held) : undefined
  }

  /** The sum of the body so far, including an unfinished unit. */
  get #total() {
    return this.position.sum + checksum(this.position.held, this.#type)
  }

  /**
   * Starts the next step, unless one is pending.
   * @param {() => void} onStep
   */
  async read(onStep) {
    if (this.#isReading || this.step) return
    this.#isReading = true
    this.step = await this.#next().catch((error) => {
      this.error = error
      return /** @type {Step} */ ("error")
    })
    this.#isReading = false
    onStep()
  }

  /**
   * The whole units of the last step that the page lacks, or `undefined` if it has other text.
   * @param {Position} page
   */
  take(page) {
    const { position } = this
    let text = this.#text
    if (position.count < page.count) {
      position.push(text, page.count)
      if (position.count < page.count) return ""
      text = position.held
      position.held = ""
    }
    if (position.sum !== page.sum) return undefined
    const whole = position.push(text)
    this.#hasBeginMark ||= this.hasEvents && BODY_BEGINS.test(whole)
    return whole
  }

  /** @param {string} text */
  withoutMarks(text) {
    return this.hasEvents ? text.replace(MARKS, "") : text
  }

  close() {
    this.#closed.abort()
    this.#opened.then(() => this.#reader?.cancel()).catch(() => {})
  }

  /** @param {ConstructorParameters<typeof Connection>[2]} source */
  async #open(source) {
    const asked = String(this.position)
    const response =
      typeof source === "function" ? await source(asked, this.#closed.signal) : source
    if (response.status === 410) this.explanation = await response.text()
    else this.#reader = response.body?.getReader()
    this.fields = response.headers.get(HEADER)?.split(" ") ?? []
    if (this.fields[0] === asked) this.connectedAt = Date.now()
    return response.status
  }

  /** @returns {Promise<Step>} */
  async #next() {
    if (!this.status) {
      this.status = await this.#opened
      return "head"
    }
    const piece = await this.#reader?.read()
    if (!piece || piece.done) return "end"
    const text = this.#decoder.decode(piece.value, { stream: true })
    this.#text = text.slice(this.#padding)
    if (text) this.#padding = 0
    return "data"
  }
}

module.exports = { Connection }
