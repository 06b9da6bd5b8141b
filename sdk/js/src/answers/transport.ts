/**
 * A transport for the AI SDK that keeps a page equal to the history of `keep`, on several devices.
 *
 * @module
 */

// The transport needs neither React nor the SDK.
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

import { uniqueId } from "../core/random.ts"
import { membersOf } from "../core/text.ts"
import { fingerprint } from "./fingerprint.ts"
import { KnownMessages } from "./known.ts"
import type { Chunk, Message } from "./message.ts"
import { REFUSALS } from "./refusals.ts"
import { ResumeError, isTemporary } from "./resume-error.ts"
import { Routes, type Chunks } from "./routes.ts"
import type {
  AnswerState,
  AnswerTransport,
  AnswerTransportOptions,
  AttachedChat as Chat,
  AttachedVueChat,
} from "./transport-types.ts"
import { partsOf } from "./unsaved.ts"
import type { WatchedAnswer } from "./watcher.ts"

export type { Message } from "./message.ts"
export type * from "./transport-types.ts"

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

class Transport implements AnswerTransport {
  resumeStreamIsReplay = true
  #id
  #body
  #onlyChanges
  #routes
  #known = new KnownMessages([])
  #chat: Chat | undefined
  /** The argument of `attach`, which `#chat` may wrap. */
  #given: unknown
  #isAttached = false
  #unwatch: (() => void) | undefined
  /** The request that the page reads. It is aborted when it ends, for whatever reason. */
  #reading: AbortController | undefined
  /** An answer that waits for `reconnectToStream`. */
  #followed: { stream: ReadableStream<Chunk>; request: AbortController } | undefined
  /** The id of the running answer in the last report. */
  #running = ""
  /** Whether the route may still save an answer that the page has not read to its end. */
  #isUnsettled = false
  /**
   * The id of the page's own answer, if the page is known to equal the history after that answer.
   * The report of its end then needs no load.
   */
  #current = ""
  #errors: Record<"request" | "stop" | "watch", Error | undefined> = {
    request: undefined,
    stop: undefined,
    watch: undefined,
  }
  /** Whether the last request was an approval or a tool's result. */
  #hasContinued = false
  #state: AnswerState = { isLoaded: false, isRunning: false, ending: undefined, error: undefined }
  #listeners: Set<() => void> = new Set()

  constructor(id: string, options: AnswerTransportOptions) {
    this.#id = id
    this.#body = options.body
    this.#onlyChanges = options.onlyChanges
    this.#routes = new Routes(id, options)
  }

  getState = () => this.#state

  subscribe = (listener: () => void) => {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  attach(given: Chat | AttachedVueChat) {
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

  async sendMessages({
    messages,
    trigger,
    messageId,
    headers,
    body,
    abortSignal,
  }: Parameters<AnswerTransport["sendMessages"]>[0]) {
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
      const key = uniqueId()
      const own = { id: this.#id, ...members, trigger, messageId, key }
      const reply = await this.#routes.ask({ ...common, ...body, ...own }, headers, request.signal)
      const isCurrent = reply.history === expected
      if (isCurrent) this.#update({ isLoaded: true })
      return this.#streamOf(this.#ownChunks(reply.chunks, sent, isCurrent), request)
    } catch (error) {
      if (!request.signal.aborted) this.#errors.request = asError(error)
      if (REFUSALS.includes(statusOf(error))) this.#known.onRefusal(sent)
      request.abort()
      throw error
    }
  }

  async reconnectToStream(options?: { abortSignal?: AbortSignal }) {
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
   * @param left aborted when the page leaves the answer
   */
  #read(request: AbortController, left?: AbortSignal) {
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
   * @param isCurrent whether the history equalled the page when the answer began
   */
  async *#ownChunks(chunks: Chunks, sent: readonly Message[], isCurrent: boolean): Chunks {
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

  #streamOf(chunks: Chunks, request: AbortController): ReadableStream<Chunk> {
    const pull = async (controller: ReadableStreamDefaultController<Chunk>) => {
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

  #noted(chunk: Chunk) {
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

  async #catchUp(
    chat: Chat,
    signal: AbortSignal,
    { id, isNew, isRunning }: WatchedAnswer & { id: string },
  ) {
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
   */
  #onNewAnswer(chat: Chat) {
    const wasRefused = statusOf(this.#errors.request) > 0
    // If the history contains the question, the request has arrived and only its response was lost.
    if (!wasRefused && !this.#known.hasUnsent) this.#errors.request = undefined
    chat.clearError()
  }

  /** Resumes the newest answer, unless the history already contains it. */
  async #follow(chat: Chat, history: readonly Message[], signal: AbortSignal) {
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
   */
  async #onResult(chat: Chat, error: unknown, signal: AbortSignal) {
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

  #update(changes?: Partial<AnswerState>) {
    const { request, stop, watch } = this.#errors
    const state = { ...this.#state, ...changes, error: stop ?? request ?? watch }
    if (!changes && state.error === this.#state.error) return
    this.#state = state
    for (const listener of [...this.#listeners]) listener()
  }
}

/** Unwraps the list of Vue's `useChat`, which is a ref. */
function withoutRefs(chat: Chat | AttachedVueChat): Chat {
  const list = chat?.messages
  if (Array.isArray(list)) return chat as Chat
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

const asError = (error: unknown) => (error instanceof Error ? error : new Error(String(error)))

/** The status with which a route has responded, or else 0. */
const statusOf = (error: unknown) => Number(membersOf(error).statusCode ?? 0)

const isRefusal = (error: unknown) =>
  statusOf(error) ? !isTemporary(statusOf(error)) : membersOf(error).code === "refused"

async function* prepend(first: Chunk, rest: Chunks): Chunks {
  yield first
  yield* rest
}

/**
 * Returns the transport for one chat whose routes use `keep`. It sends no request until it is used.
 * An unknown option throws `invalid_option`.
 *
 * If the page has another origin, allow the header `Streamkeeper-Answer`, and expose it and
 * `Streamkeeper-History`. The latter is a checksum, which saves the page from loading the history
 * after its own answer.
 *
 * In React, pass it to `useChat` and to `useAnswers` of `streamkeeper/answers/react`. It must be
 * stable, so create it with `useMemo`. A new one for each render reloads the history endlessly.
 */
export function answerTransport(id: string, options: AnswerTransportOptions = {}): AnswerTransport {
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

/**
 * Whether an answer is running or has ended early. That is its `metadata.isPartial` if the route
 * sets it, and otherwise whether a part is still streaming.
 */
export function isIncomplete(message: { metadata?: unknown; parts?: unknown }): boolean {
  const { isPartial } = membersOf(message.metadata)
  return Boolean(isPartial ?? partsOf(message).some(({ state }) => state === "streaming"))
}
