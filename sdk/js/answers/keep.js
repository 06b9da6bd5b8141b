// @ts-check
// Records the response of an application, and aborts its model when the answer is ended from outside.
"use strict"

const { AnswerError, hasStatus } = require("../client/error.js")
const { GONE, replace } = require("../client/lives.js")
const { readPage } = require("../client/pages.js")
const { sleep } = require("../client/request.js")
const { Writer, isReplaced } = require("../client/writer.js")
const { detect, lastBlocks } = require("./endings.js")
const { Splitter, isEventStream } = require("./events.js")
const { save } = require("./history.js")
const { eventResponse, respond, withoutBodyHeaders } = require("./resume.js")
const { CONTENT_TYPE, end, expectAnswer, join, open } = require("./stored.js")

/** @typedef {import("./options.js").Settings} Settings */
/** @typedef {import("../client/lives.js").Life} Life */
/** @typedef {Parameters<import("../answers").Answers["keep"]>[1]} Answer */

/** Bytes of one event. It is held in memory until it is complete. */
const LARGEST_EVENT = 8 << 20

/** Silence after which a writer watches its stream. A busy one learns of a stop from its next append. */
const WATCH_MS = 200

/** Time for a response to end by itself after the abort, so that its callbacks run. Then it is cancelled. */
const GRACE_MS = 200

/** The writing half of one answer. */
class Recording {
  #life
  #settings
  #format
  #writer
  #aborted = new AbortController()
  #ended = new AbortController()
  /** Writes besides the appends, one after the other. It never rejects. @type {Promise<unknown>} */
  #chores = Promise.resolve()

  /** @param {Life} life @param {Settings} settings */
  constructor(life, settings) {
    this.#life = life
    this.#settings = settings
    this.#format = settings.format
    const { heartbeatMs, retryMs } = settings
    const onFailure = (/** @type {unknown} */ error) => this.#abort(error)
    this.#writer = new Writer(life, {
      contentType: CONTENT_TYPE,
      join,
      heartbeat: ": heartbeat\n",
      heartbeatMs,
      retryMs,
      onFailure,
    })
    /** @type {import("../answers").Run} */
    this.run = { signal: this.#aborted.signal, save: (messages) => this.#save(messages) }
  }

  /** Writes and reads once, so that a missing grant is found before the model is asked. Returns the answer if it exists. */
  async open() {
    try {
      await this.#writer.open(": streamkeeper\n")
      const stored = await open(this.#life.stream, this.#settings, this.#life.offset)
      if (!stored || stored.page.isClosed) this.#abort()
      // After other errors the next heartbeat finds out what is wrong.
      this.#watch().catch((error) => hasStatus(error, ...GONE) && this.#writer.isOpen && this.#abort())
      return stored
    } catch (error) {
      this.#writer.abandon()
      throw error
    }
  }

  /** The response of the application, unless the answer has ended before there was one. @param {Answer} answer */
  async ask(answer) {
    const { signal } = this.run
    if (signal.aborted) return discardBody(answer)
    try {
      const response = typeof answer === "function" ? await answer(this.run) : answer
      if (!response?.headers) throw new AnswerError("not_event_stream", "`keep` takes a Response, or a function that returns one")
      return response
    } catch (error) {
      if (!signal.aborted) {
        await this.#fail()
        throw error
      }
      if (!isAbort(error)) this.#settings.onError(error)
      return undefined
    }
  }

  /** Stores a body, and closes the stream. Never rejects. @param {ReadableStream<Uint8Array>} body */
  async record(body) {
    try {
      await this.#writer.close(...(await this.#copy(body)))
    } catch (error) {
      const isExpected = this.run.signal.aborted && isAbort(error)
      await this.#fail()
      if (!isExpected) this.#settings.onError(error)
    }
    this.#ended.abort()
    await this.#chores
  }

  /** Ends the answer as failed, after the events so far. */
  async #fail() {
    this.#aborted.abort(new DOMException("The answer has failed.", "AbortError"))
    await this.#writer.close(...lastBlocks("failed", this.#format))
    this.#ended.abort()
  }

  /** Deletes the stream of an answer that has not begun. */
  async discard() {
    this.#writer.abandon()
    this.#ended.abort()
    await this.#life.delete().catch(this.#settings.onError)
  }

  /** Queues each complete block, and returns the rest. @param {ReadableStream<Uint8Array>} body */
  async #copy(body) {
    const reader = body.getReader()
    const cancel = () => sleep(GRACE_MS).then(() => reader.cancel(this.run.signal.reason).catch(() => {}))
    if (this.run.signal.aborted) cancel()
    else this.run.signal.addEventListener("abort", cancel)

    const decoder = new TextDecoder()
    const splitter = new Splitter()
    for (let piece = await reader.read(); !piece.done; piece = await reader.read()) {
      const blocks = splitter.push(decoder.decode(piece.value, { stream: true }))
      this.#format ??= detect(blocks)
      for (const block of blocks) {
        this.#writer.add(checked(block))
      }
      checkLength(splitter.pending)
      // Without the writer, a source that never waits would starve the timer that cancels it.
      await (this.run.signal.aborted ? sleep(0) : this.#writer.ready())
    }
    return [...splitter.push(decoder.decode()), ...splitter.end()].map(checked)
  }

  async #watch() {
    const { signal } = this.#ended
    const { stream } = this.#life.retrying(this.#settings.retryMs)
    while (!signal.aborted) {
      const { offset } = this.#writer
      await sleep(WATCH_MS, signal)
      if (offset !== this.#writer.offset) continue
      const page = await readPage(stream, offset, { waitMs: this.#settings.heartbeatMs, signal })
      if (page.isClosed && this.#writer.isOpen) return this.#abort()
    }
  }

  /** Stops the model. @param {unknown} [error] the failure of the writer, unless another client has ended the answer */
  #abort(error) {
    this.#writer.abandon()
    this.#ended.abort()
    const isFailure = error !== undefined && !isReplaced(error)
    // Frameworks know an abort by the name of its reason.
    this.#aborted.abort(new DOMException(isFailure ? "The answer cannot be stored." : "The answer was stopped.", "AbortError"))
    if (!isFailure) return
    // If this fails too, readers notice that the heartbeats are missing.
    this.#chores = this.#chores.then(() => end(this.#life, "failed", this.#format)).catch(() => {})
    this.#settings.onError(error)
  }

  /** @param {readonly unknown[]} messages */
  #save(messages) {
    const write = save(this.#life.retrying(this.#settings.retryMs), messages)
    const saved = this.#chores.then(write)
    this.#chores = saved.catch(() => {})
    return saved
  }
}

/** @param {unknown} error */
const isAbort = (error) => error instanceof Error && error.name === "AbortError"

/** @param {number} length */
function checkLength(length) {
  if (length > LARGEST_EVENT) throw new AnswerError("event_too_large", `an event has more than ${LARGEST_EVENT} bytes`)
}

/** Checks the size of a block. Each of its code units has at most three bytes. @param {string} block */
function checked(block) {
  if (3 * block.length > LARGEST_EVENT) checkLength(new TextEncoder().encode(block).length)
  return block
}

/** @param {import("../client/request.js").Stream} stream @param {Settings} settings @param {Answer} answer */
async function keep(stream, settings, answer) {
  const life = await replace(stream, { contentType: CONTENT_TYPE, ttl: settings.ttl }, (old) => retire(old, settings))
  const recording = new Recording(life, settings)
  const stored = await recording.open()
  const response = await recording.ask(answer)
  if (!stored) return eventResponse(join(lastBlocks("replaced", settings.format)), settings.format)
  if (!response) return respond(stored, settings, {})

  const contentType = response.headers.get("content-type")
  if (response.status !== 200 || !response.body || !isEventStream(contentType)) {
    await recording.discard()
    if (response.status !== 200) return passOn(response)
    discardBody(response)
    throw new AnswerError("not_event_stream", `only server-sent events can be kept, and the response has the type ${contentType}`)
  }
  const recorded = recording.record(response.body)
  settings.waitUntil?.(recorded)
  return respond(stored, settings, { headers: response.headers })
}

/** `fetch` decompresses a body, but keeps the headers that describe the compressed one. @param {Response} response */
function passOn(response) {
  if (!response.url || !response.headers.has("content-encoding")) return response
  return new Response(response.body, { status: response.status, headers: withoutBodyHeaders(response.headers) })
}

/** Gives the readers of a running answer its last event, before it is deleted. @param {Life} old @param {Settings} settings */
async function retire(old, settings) {
  expectAnswer(old)
  if (!old.isClosed) await end(old, "replaced", (await open(old.stream, settings))?.format)
}

/** Stops the model behind a response that will not be read. @param {Answer} answer @returns {undefined} */
function discardBody(answer) {
  if (typeof answer !== "function") answer?.body?.cancel().catch(() => {})
}

module.exports = { discardBody, keep }
