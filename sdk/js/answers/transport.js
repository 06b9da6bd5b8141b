// @ts-check
// A transport for the AI SDK that keeps a page equal to the history of its chat. It needs neither
// React nor the SDK.
//
// The page is either *reading* or *watching*. It reads from the moment it sends a request until the
// answer ends. Otherwise it watches: whenever the `Watcher` reports a change, the page loads the
// history, and follows an answer that the history lacks. A new request aborts both of these.
//
// After the page's own answer, the history is loaded only if it may differ from the page.
//
// Two races are known limits:
//
// * If a page edits a question before the route has received it, the edit can arrive first. The
//   original question then replaces it.
// * If one device regenerates an answer just as another one asks, the new question can be stored
//   last while the regeneration replaces its answer. An answer does not name its question, so pages
//   show the regenerated answer after the new question, and their next request stores it there.
"use strict"

const { REFUSALS } = require("../client/refusals.js")
const { fingerprint } = require("./fingerprint.js")
const { KnownMessages } = require("./known.js")
const { ResumeError, isTemporary } = require("./resume-error.js")
const { Routes } = require("./routes.js")
const { partsOf } = require("./unsaved.js")

/** @typedef {import("./transport").AnswerTransport} AnswerTransport */
/** @typedef {import("./transport").AttachedChat} Chat */
/** @typedef {import("./routes.js").Chunks} Chunks */
/** @typedef {Record<string, any>} Chunk */

const OPTIONS = [
  "api",
  "headers",
  "credentials",
  "body",
  "fetch",
  "silenceTimeout",
  "retryTimeout",
  "checkInterval",
  "onlyChanges",
]

/** @implements {AnswerTransport} */
class Transport {
  resumeStreamIsReplay = true
  #id
  #body
  #onlyChanges
  #routes
  #known = new KnownMessages([])
  /** @type {Chat | undefined} */
  #chat
  /**
   * The argument of `attach`, which `#chat` may wrap.
   * @type {unknown}
   */
  #given
  #isAttached = false
  /** @type {(() => void) | undefined} */
  #unwatch
  /**
   * The request that the page reads. It is aborted when it ends, for whatever reason.
   * @type {AbortController | undefined}
   */
  #reading
  /**
   * An answer that waits for `reconnectToStream`.
   * @type {{ stream: ReadableStream<Chunk>, request: AbortController } | undefined}
   */
  #followed
  /** The id of the running answer in the last report. */
  #running = ""
  /** Whether the route may still save an answer that the page has not read to its end. */
  #isUnsettled = false
  /**
   * The id of the page's own answer, if the page is known to equal the history after that answer.
   * The report of its end then needs no load.
   */
  #current = ""
  /** @type {Record<"request" | "stop" | "watch", Error | undefined>} */
  #errors = { request: undefined, stop: undefined, watch: undefined }
  /** Whether the last request was an approval or a tool's result. */
  #hasContinued = false
  /** @type {import("./transport").AnswerState} */
  #state = { isLoaded: false, isRunning: false, ending: undefined, error: undefined }
  /** @type {Set<() => void>} */
  #listeners = new Set()

  /**
   * @param {string} id
   * @param {import("./transport").AnswerTransportOptions} options
   */
  constructor(id, options) {
    this.#id = id
    this.#body = options.body
    this.#onlyChanges = options.onlyChanges
    this.#routes = new Routes(id, options)
  }

  getState = () => this.#state

  /** @param {() => void} listener */
  subscribe = (listener) => {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  /** @type {AnswerTransport["attach"]} */
  attach(given) {
    // `#known` describes one chat's list. In a second list, each missing message would count as
    // removed.
    if (this.#isAttached)
      throw new ResumeError("invalid_option", "Each `useChat` needs its own `answerTransport`.")
    const chat = withoutRefs(given)
    const isOther = this.#given ? given !== this.#given : !this.#reading
    if (isOther) this.#known = new KnownMessages(chat.messages)
    this.#given = given
    this.#chat = chat
    this.#isAttached = true
    this.#current = ""
    if (!this.#reading) this.#routes.watcher.onFailure()
    this.#watchIfIdle()
    return () => {
      this.#isAttached = false
      this.#watchIfIdle()
    }
  }

  /** @type {AnswerTransport["sendMessages"]} */
  async sendMessages({ messages, trigger, messageId, headers, body, abortSignal }) {
    const all = this.#known.onRequest(messages)
    const members = this.#onlyChanges ? this.#known.saved.changesIn(all) : all
    const sent = all.messages
    if (this.#chat && sent.length < messages.length) this.#chat.messages = [...sent]
    this.#hasContinued = sent[sent.length - 1]?.role === "assistant"
    const expected = this.#isUnsettled ? undefined : fingerprint(sent)
    this.#errors.request = undefined
    const request = new AbortController()
    this.#read(request, abortSignal)
    try {
      const common = typeof this.#body === "function" ? await this.#body() : this.#body
      // A browser may send a request twice. With the same key, the model is called once.
      const key = [Math.random(), Math.random()].map((it) => it.toString(36).slice(2)).join("")
      const own = { id: this.#id, ...members, trigger, messageId, key }
      const reply = await this.#routes.ask({ ...common, ...body, ...own }, headers, request.signal)
      const isCurrent = reply.history === expected
      if (isCurrent) this.#update({ isLoaded: true })
      return this.#streamOf(this.#ownChunks(reply.chunks, sent, isCurrent), request)
    } catch (error) {
      if (!request.signal.aborted) this.#errors.request = asError(error)
      if (REFUSALS.includes(Object(error).statusCode)) this.#known.onRefusal(sent)
      request.abort()
      throw error
    }
  }

  /** @type {AnswerTransport["reconnectToStream"]} */
  async reconnectToStream(options) {
    const followed = this.#followed
    this.#followed = undefined
    if (followed) this.#read(followed.request, options?.abortSignal)
    return followed?.stream ?? null
  }

  stop = async () => {
    const answer = this.#reading ? this.#routes.answer : this.#running || this.#routes.answer
    // Without an id, a stop would end the answer of any device.
    if (!this.#reading && !answer) return true
    this.#errors.stop = await this.#routes.stop(answer).then(
      () => undefined,
      (cause) => new Error("The answer could not be stopped. Try again.", { cause }),
    )
    this.#update()
    if (this.#running) this.#watchIfIdle()
    return !this.#errors.stop
  }

  clearError = () => {
    this.#errors = { request: undefined, stop: undefined, watch: undefined }
    this.#chat?.clearError()
    this.#update()
  }

  /**
   * Changes from watching to reading, until the request ends.
   * @param {AbortController} request
   * @param {AbortSignal} [left] aborted when the page leaves the answer
   */
  #read(request, left) {
    const previous = this.#reading
    this.#reading = request
    previous?.abort()
    this.#current = this.#running = ""
    this.#isUnsettled = true
    this.#errors.stop = this.#errors.watch = undefined
    this.#watchIfIdle()
    this.#update({ isRunning: true, ending: undefined })
    request.signal.addEventListener("abort", () => {
      if (this.#reading !== request) return
      this.#reading = this.#errors.stop = undefined
      this.#update({ isRunning: false })
      this.#watchIfIdle()
    })
    left?.addEventListener("abort", () => request.abort(), { signal: request.signal })
    if (left?.aborted) request.abort()
  }

  /**
   * Passes on the answer to the page's request, and notes what it shows about the history.
   * @param {Chunks} chunks
   * @param {readonly Chunk[]} sent
   * @param {boolean} isCurrent whether the history equalled the page when the answer began
   * @returns {Chunks}
   */
  async *#ownChunks(chunks, sent, isCurrent) {
    let id
    let isWhole = true
    let last
    for await (const chunk of chunks) {
      if (chunk.type === "start") {
        this.#known.onStored(sent)
        id = chunk.messageId
      }
      // The stored text of an answer that ends early may differ from the page's.
      if (chunk.type === "abort" || chunk.type === "error") isWhole = false
      last = chunk
      yield chunk
    }
    if (!isWhole || !id || last?.type !== "finish") return
    this.#known.saved.onCompleted(id)
    if (isCurrent) this.#current = this.#routes.answer
  }

  /**
   * @param {Chunks} chunks
   * @param {AbortController} request
   * @returns {ReadableStream<Chunk>}
   */
  #streamOf(chunks, request) {
    /** @param {ReadableStreamDefaultController<Chunk>} controller */
    const pull = async (controller) => {
      try {
        const { done, value: chunk } = await chunks.next()
        if (request.signal.aborted) throw request.signal.reason
        if (!done) return controller.enqueue(this.#noted(chunk))
        this.#isUnsettled = false
        controller.close()
      } catch (error) {
        controller.error(error)
      }
      request.abort()
    }
    // No read-ahead: it could add an answer to `#known` that the page never shows, and the next
    // request would then name that answer as removed.
    return new ReadableStream({ pull, cancel: () => request.abort() }, { highWaterMark: 0 })
  }

  /** @param {Chunk} chunk */
  #noted(chunk) {
    if (chunk.type === "start" && chunk.messageId) this.#known.onAnswer(chunk.messageId)
    if (chunk.type === "abort")
      this.#update({ ending: chunk.reason === "replaced" ? "replaced" : "stopped" })
    return chunk
  }

  /** Ends the watch. If the page is idle, a new one begins with a check. */
  #watchIfIdle() {
    this.#unwatch?.()
    this.#unwatch = undefined
    const chat = this.#chat
    if (!chat || !this.#isAttached || this.#reading) return
    this.#unwatch = this.#routes.watcher.watch(
      (signal, answer, id) => this.#catchUp(chat, signal, { ...answer, id }),
      (error, signal) => this.#onResult(chat, error, signal),
    )
  }

  /**
   * @param {Chat} chat
   * @param {AbortSignal} signal
   * @param {import("./client").WatchedAnswer & { id: string }} answer
   */
  async #catchUp(chat, signal, { id, isNew, isRunning }) {
    if (id && id === this.#current) {
      this.#known.onEnd(chat.messages)
      if (!this.#onlyChanges || !this.#known.saved.hasLargeTurn(chat.messages)) return
    }
    const history = await this.#routes.load(signal)
    const messages = this.#known.onHistory(history, chat.messages, !isNew)
    chat.messages = messages
    this.#running = isRunning ? id : ""
    this.#isUnsettled = isRunning
    if (!isRunning) this.#errors.stop = undefined
    if (isNew) this.#onNewAnswer(chat)
    if (this.#known.hasUnsent) this.#errors.request ??= new Error("The question was not sent.")
    this.#update({ isLoaded: true, isRunning, ...(isNew && { ending: undefined }) })

    // Mark an ended answer as read. Otherwise it would be reported as new again after a refused
    // question, and be replayed.
    if (id && !isRunning) this.#routes.watcher.onAnswer(id)
    // The SDK adds an answer at the end of the list, so its question must be the last message.
    const question = history[history.length - 1]
    const lacksAnswer = question?.role === "user" && question === messages[messages.length - 1]
    if (isNew && lacksAnswer) await this.#follow(chat, history, signal)
  }

  /**
   * Removes the errors that another answer makes outdated. A refusal remains until the user acts.
   * @param {Chat} chat
   */
  #onNewAnswer(chat) {
    const wasRefused = Object(this.#errors.request).statusCode
    // If the history contains the question, the request has arrived and only its response was lost.
    if (!wasRefused && !this.#known.hasUnsent) this.#errors.request = undefined
    chat.clearError()
  }

  /**
   * Resumes the newest answer, unless the history already contains it.
   * @param {Chat} chat
   * @param {readonly Chunk[]} history
   * @param {AbortSignal} signal
   */
  async #follow(chat, history, signal) {
    const request = new AbortController()
    const giveUp = () => {
      request.abort()
      this.#routes.watcher.onFailure()
    }
    signal.addEventListener("abort", giveUp)
    try {
      const chunks = await this.#routes.resume(request.signal)
      const { value: first } = await chunks.next()
      if (signal.aborted) throw signal.reason
      if (!first || history.some(({ id }) => id === first.messageId)) return request.abort()
      this.#followed = { stream: this.#streamOf(prepend(first, chunks), request), request }
    } catch (error) {
      if (!signal.aborted) giveUp()
      throw error
    } finally {
      signal.removeEventListener("abort", giveUp)
    }
    // Every open tab runs a browser tool and sends its result, and the route accepts only one. The
    // other tabs show no error, because their users have not caused the request.
    if (this.#hasContinued) this.#errors.request = undefined
    chat.resumeStream()
  }

  /**
   * Reports a failed check or load. Once the history is loaded, temporary failures are not
   * reported.
   * @param {Chat} chat
   * @param {unknown} error
   * @param {AbortSignal} signal
   */
  async #onResult(chat, error, signal) {
    if (error && !this.#state.isLoaded) {
      // The history may be in a database that works while Streamkeeper does not.
      try {
        const history = await this.#routes.load(signal)
        chat.messages = this.#known.onHistory(history, chat.messages, false)
        this.#update({ isLoaded: true })
      } catch (cause) {
        error = cause
      }
    }
    if (signal.aborted) return
    const isReported = error && (!this.#state.isLoaded || isRefusal(error))
    this.#errors.watch = isReported ? asError(error) : undefined
    this.#update()
  }

  /** @param {Partial<import("./transport").AnswerState>} [changes] */
  #update(changes) {
    const { request, stop, watch } = this.#errors
    const state = { ...this.#state, ...changes, error: stop ?? request ?? watch }
    if (!changes && state.error === this.#state.error) return
    this.#state = state
    for (const listener of [...this.#listeners]) listener()
  }
}

/**
 * Unwraps the list of Vue's `useChat`, which is a ref.
 * @param {any} chat
 * @returns {Chat}
 */
function withoutRefs(chat) {
  const list = chat?.messages
  if (Array.isArray(list)) return chat
  if (!Array.isArray(list?.value))
    throw new ResumeError(
      "invalid_option",
      "`attach` takes a Chat of the AI SDK, or the result of Vue's `useChat`.",
    )
  return {
    resumeStream: () => chat.resumeStream(),
    clearError: () => chat.clearError(),
    get messages() {
      return list.value
    },
    set messages(messages) {
      list.value = messages
    },
  }
}

/** @param {unknown} error */
const asError = (error) => (error instanceof Error ? error : new Error(String(error)))

/** @param {any} error */
const isRefusal = ({ code, statusCode }) =>
  statusCode ? !isTemporary(statusCode) : code === "refused"

/**
 * @param {Chunk} first
 * @param {Chunks} rest
 * @returns {Chunks}
 */
async function* prepend(first, rest) {
  yield first
  yield* rest
}

/** @type {typeof import("./transport").answerTransport} */
function answerTransport(id, options = {}) {
  const unknown = Object.keys(options).find((name) => !OPTIONS.includes(name))
  if (unknown !== undefined)
    throw new ResumeError(
      "invalid_option",
      `There is no option \`${unknown}\`. The options are ${OPTIONS.join(", ")}.`,
    )
  if (typeof (options.onlyChanges ?? false) !== "boolean")
    throw new ResumeError("invalid_option", "`onlyChanges` must be true or false.")
  if (typeof id === "string" && !["", ".", ".."].includes(id)) return new Transport(id, options)
  throw new ResumeError("invalid_option", "`answerTransport` needs the id of the chat.")
}

/** @type {typeof import("./transport").isIncomplete} */
const isIncomplete = (message) =>
  Object(message.metadata).isPartial ?? partsOf(message).some(({ state }) => state === "streaming")

module.exports = { answerTransport, isIncomplete }
