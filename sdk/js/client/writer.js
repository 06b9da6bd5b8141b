// @ts-check
// Appends to one life of a stream, in order and exactly once, also across restarts of the server.
"use strict"

const { AnswerError } = require("./error.js")
const { GONE, uniqueId } = require("./lives.js")

/** Characters that may wait for an append before the source should pause. */
const FULL = 1 << 20

/** Characters of the messages that share an append. Even at three bytes each, they pass the 1 MB that nginx allows. */
const BATCH = 1 << 18

/**
 * @typedef {object} Options
 * @property {string} contentType
 * @property {(messages: string[]) => string} join makes the body of an append
 * @property {string} heartbeat a message that readers ignore
 * @property {number} heartbeatMs
 * @property {number} retryMs
 * @property {(error: unknown) => void} onFailure is called once. The code `replaced` means that another client has ended the stream
 */

/** One append is in flight. The messages that wait for it go together in the next one. */
class Writer {
  #life
  #options
  #producer = uniqueId()
  #number = 0
  /** @type {string[]} */
  #waiting = []
  #waitingLength = 0
  /** @type {"open" | "closing" | "ended"} */
  #state = "open"
  /** The append in flight. It never rejects. @type {Promise<void> | undefined} */
  #sending
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #heartbeat

  /** @param {import("./lives.js").Life} life @param {Options} options */
  constructor(life, options) {
    this.#life = life
    this.#options = options
    /** The end of the stream after the last append. */
    this.offset = life.offset
  }

  /** Whether it takes more messages. */
  get isOpen() {
    return this.#state === "open"
  }

  /**
   * Sends the first append, and rejects if the server refuses it.
   *
   * This protects the next life on servers that ignore `Stream-Incarnation`. There, all later appends of this producer
   * are a gap, and `Stream-Seq` accepts only one first append.
   *
   * @param {string} message
   */
  async open(message) {
    try {
      await this.#append([message], { "Stream-Seq": "0" }, this.#life)
      this.#next()
    } catch (error) {
      if (!isReplaced(error)) throw error
      this.#fail(error)
    }
  }

  /** Queues a message. After a failure it is dropped. @param {string} message */
  add(message) {
    if (this.#state !== "open") return
    this.#waiting.push(message)
    this.#waitingLength += message.length
    if (!this.#sending) this.#next()
  }

  /** Resolves when the queue has room. */
  async ready() {
    while (this.#sending && this.#waitingLength >= FULL) await this.#sending
  }

  /** Closes the stream with its last append. Resolves when that is stored or has failed. @param {string[]} last */
  async close(...last) {
    if (this.#state === "open") {
      this.#state = "closing"
      this.#waiting.push(...last)
      if (!this.#sending) this.#next()
    }
    while (this.#sending) await this.#sending
  }

  /** Stops writing, and leaves the stream as it is. */
  abandon() {
    this.#state = "ended"
    this.#waiting = []
    this.#waitingLength = 0
    clearTimeout(this.#heartbeat)
  }

  /** @param {unknown} error */
  #fail(error) {
    if (this.#state === "ended") return
    this.abandon()
    this.#options.onFailure(error)
  }

  /** Starts the next append, or the timer of the heartbeat. */
  #next() {
    this.#sending = undefined
    clearTimeout(this.#heartbeat)
    if (this.#state === "ended") return
    if (this.#state === "open" && !this.#waiting.length) {
      this.#heartbeat = setTimeout(() => this.add(this.#options.heartbeat), this.#options.heartbeatMs)
      return
    }
    const messages = this.#batch()
    const closes = this.#state === "closing" && !this.#waiting.length
    const life = this.#life.retrying(this.#options.retryMs)
    this.#sending = this.#append(messages, closes ? { "Stream-Closed": "true" } : {}, life)
      .then(
        () => (closes ? this.abandon() : undefined),
        (error) => this.#fail(error),
      )
      .finally(() => this.#next())
  }

  #batch() {
    let count = 0
    let length = 0
    for (const message of this.#waiting) {
      if (count && length + message.length + count > BATCH) break
      length += message.length
      count++
    }
    this.#waitingLength -= length
    return this.#waiting.splice(0, count)
  }

  /** @param {string[]} messages @param {Record<string, string>} extra @param {import("./lives.js").Life} life */
  async #append(messages, extra, life) {
    const body = messages.length ? this.#options.join(messages) : undefined
    const headers = {
      ...extra,
      ...(body && { "Content-Type": this.#options.contentType }),
      "Producer-Id": this.#producer,
      "Producer-Epoch": "0",
      "Producer-Seq": String(this.#number++),
    }
    const reply = await life.write({ method: "POST", headers, body, accept: [409, ...GONE] })
    if (!reply.ok) {
      const message = `POST ${life.stream.url}: ${reply.status} another client has closed, deleted or replaced the stream`
      throw new AnswerError("replaced", message, { status: reply.status })
    }
    this.offset = reply.headers.get("stream-next-offset") ?? this.offset
  }
}

/** @param {unknown} error */
const isReplaced = (error) => error instanceof AnswerError && error.code === "replaced"

module.exports = { Writer, isReplaced }
