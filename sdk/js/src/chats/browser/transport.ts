// The transport for the AI SDK. Only the tab that has claimed a run gives its chunks to the SDK, so
// tools and callbacks run once. All other changes replace the SDK's list, but never while the SDK
// writes to it.

import type { Chunk, Message } from "../../answers/message.ts"
import { ChatError } from "../error.ts"
import { isOpenCall, needsAnswer, partsOf } from "../formats/ai-sdk-calls.ts"
import { aiSdk } from "../formats/ai-sdk.ts"
import { isEqual } from "../json.ts"
import { draftOf, lastIdOf, runOf } from "../records.ts"
import type { PartsMessage } from "../types.ts"
import { bodyOf } from "./body.ts"
import { intentWithoutList, isMisdirected, openCallChunks } from "./intents.ts"
import { Page, type Request } from "./page.ts"
import type { Session } from "./session.ts"
import type {
  ConnectOptions,
  SdkChat as GivenChat,
  TransportCall as Call,
  VueChat,
} from "./types.ts"

/** `renderedMessages` comes from `useFollow`, and `setStatus` from the SDK's class. */
type Optional = { renderedMessages?: Message[]; setStatus?: (state: object) => void }
type SdkChat = GivenChat & Optional

/** The SDK does not report that it has processed its last chunk, so its status is polled. */
const STATUS_POLL_MS = 10

/** The SDK does not report an answer that leaves other calls open, so its list is polled. */
const ANSWER_POLL_MS = 100

/** After this error the SDK shows no failure, and sends nothing automatically. */
const quietEnd = () => new DOMException("The answer is not written by this request.", "AbortError")

export class Transport {
  #url
  #session
  #options
  #chat: SdkChat | undefined
  #page
  /** The stored list that the SDK has received, unless it has made a request since. */
  #written: Message[] | undefined
  /** Chunks for the request that `#deliver` makes. */
  #resumed: object[] | undefined
  /** The answers that were last sent without a turn. */
  #sharedAnswers: unknown
  #syncTimer: ReturnType<typeof setTimeout> | undefined
  #answerTimer: ReturnType<typeof setTimeout> | undefined

  constructor(url: string, session: Session, options: ConnectOptions) {
    this.#url = url
    this.#session = session
    this.#options = options
    this.#page = new Page(url)
  }

  attach(given: GivenChat | VueChat) {
    const chat = sdkChatOf(given)
    this.#chat = chat
    // A page may ask before its chat is attached.
    this.#page = Page.of(chat, this.#page.openRequests ? this.#page : new Page(this.#url))
    this.#written = undefined
    const leave = this.#session.subscribe(() => this.#sync())
    this.#sync()
    return () => {
      if (this.#chat === chat) this.#chat = undefined
      leave()
    }
  }

  clearRefusal() {
    this.#page.refusal = undefined
    this.#session.setRefusal(undefined)
  }

  async sendMessages(call: Call): Promise<ReadableStream<Chunk>> {
    // Automatic requests inherit the metadata, so it counts only once.
    const resumed = call.metadata === this.#resumed ? this.#resumed : undefined
    const page = this.#page
    this.#resumed = this.#written = undefined
    const number = page.beginRequest()
    try {
      if (resumed) return this.#stream(page, () => ({ chunks: resumed.splice(0), isEnd: true }))
      if (this.#chat && isMisdirected(page.shown, call)) {
        await abortable(this.#claim({ ...call, messageId: undefined }), call.abortSignal)
        // The SDK would write the chunks into the earlier answer, so the tab follows this run.
        throw quietEnd()
      }
      const run = await abortable(this.#claim(call), call.abortSignal)
      return this.#stream(page, this.#feed(run, number))
    } catch (error) {
      this.#finish(page)
      throw error instanceof ChatError && error.code === "stopped" ? quietEnd() : error
    }
  }

  async #claim(call: Call) {
    const page = this.#page
    let request: Request | undefined
    try {
      request = this.#chat
        ? page.requestOf(call)
        : { ...intentWithoutList(page.shown, call), ...page.basis }
      page.unlist()
      // The SDK clears its error at each request, but a refused question must not look sent.
      if (request.kind === "continue" && page.hasUnsent) this.#session.setRefusal(page.refusal)
      else this.clearRefusal()
      const body = bodyOf(this.#options, call.body)
      const run = await this.#session.send({ ...request, body }, call.headers)
      if (request.kind !== "continue" && !page.refusal) page.dropUnsent()
      return run
    } catch (error) {
      if (!(error instanceof ChatError && error.code === "stopped"))
        this.#refuse(call, request, error as Error)
      throw error
    }
  }

  #refuse(call: Call, request: Request | undefined, error: Error) {
    const page = this.#page
    const { view } = this.#session
    page.refusal = error
    page.unlist()
    if (request || call.messages.some(({ role }) => role === "user")) page.keepUnsent(call, request)
    // The next chunk of another request would clear the SDK's error.
    if (page.openRequests > 1) this.#session.setRefusal(error)
    // The SDK has shortened its list for an edit. The next question must not take that for a wish.
    else if (this.#chat && view.offset !== undefined) page.update(this.#chat, view)
  }

  /**
   * Returns the function that takes the next chunks of a run.
   * @param request the number of the SDK's request
   */
  #feed(id: string, request: number) {
    const page = this.#page
    const { view, tab } = this.#session
    const { run } = view
    if (run?.turn.run !== id || run.turn.tab !== tab || page.fed.run === id) throw quietEnd()
    const fed = { run: id, calls: new Set(), isWhole: false }
    const messageId = run.turn.reply
    const draft = draftOf(aiSdk, run.turn)
    const local = this.#chat && page.inPlace(this.#chat.messages)
    page.fed = fed
    // A regeneration without output leaves the old answers.
    const lastSeen = run.turn.kind === "regenerate" ? page.shown.lastSeen : lastIdOf(run.earlier)
    page.shown = { seen: id, lastSeen, messages: run.earlier }
    const refusal = local && page.lateResults.refusalOf(page.shown.messages, local)
    if (refusal) this.#session.setRefusal(refusal)
    if (this.#chat) this.#chat.messages = [...run.earlier, ...draft.messages()]
    const start = [{ type: "start", messageId }]
    let count = 0
    return () => {
      const chunks: Chunk[] = run.events.length ? start.splice(0) : []
      for (; count < run.events.length; count++) {
        const chunk = run.events[count] as Chunk
        if (chunk?.type === "remove-steps") {
          // The SDK cannot remove steps, so the tab follows the rest of this run.
          if (!chunks.length) throw quietEnd()
          break
        }
        // An error is reported with the end, when the chat takes the next request.
        if (!draft.push(chunk) || chunk.type === "error") continue
        if (chunk.type === "tool-input-available") {
          // A tab that is behind must not start a tool of an answer that was stopped.
          if (runOf(view.last) !== id || (view.last.how ?? "done") !== "done") break
          fed.calls.add(chunk.toolCallId)
        }
        // A later step may use the id again.
        if (chunk.type.startsWith("tool-output-")) fed.calls.delete(chunk.toolCallId)
        chunks.push(chunk.type === "start" ? { ...chunk, messageId } : { ...chunk })
      }
      if (chunks.length || view.running === run) return { chunks, isEnd: false }
      if (view.last.end !== id) throw quietEnd()
      if (view.last.how !== "done" || view.last.count !== count)
        throw this.#session.state.error ?? quietEnd()
      const answer = view.messagesBeforeAnswers().at(-1)
      if (answer?.id === messageId) page.addAnswer(answer, request)
      fed.isWhole = true
      return { chunks, isEnd: true }
    }
  }

  #stream(page: Page, take: () => { chunks: object[]; isEnd: boolean }) {
    let wake = () => {}
    let isOpen = true
    const leave = this.#session.subscribe(() => wake())
    const finish = () => {
      if (isOpen) this.#finish(page)
      isOpen = false
      leave()
    }
    async function pull(controller: ReadableStreamDefaultController) {
      while (isOpen) {
        const { chunks, isEnd } = take()
        for (const chunk of chunks) controller.enqueue(chunk)
        if (isEnd) controller.close()
        if (isEnd) finish()
        if (isEnd || chunks.length) return
        await new Promise((resolve) => (wake = () => resolve(null)))
      }
    }
    const fail = (error: unknown) => {
      finish()
      throw error
    }
    return new ReadableStream(
      { pull: (controller) => pull(controller).catch(fail), cancel: finish },
      { highWaterMark: 0 },
    )
  }

  #finish(page: Page) {
    page.openRequests--
    this.#syncLater()
  }

  #syncLater() {
    clearTimeout(this.#syncTimer)
    this.#syncTimer = setTimeout(() => this.#sync(), STATUS_POLL_MS)
  }

  #sync() {
    const chat = this.#chat
    const page = this.#page
    const { view, state } = this.#session
    if (!chat || view.offset === undefined || this.#written === state.messages) return
    const isBusy = chat.status === "submitted" || chat.status === "streaming"
    // During a run, the next frame calls this function again.
    if (page.openRequests && view.running) return
    if (page.openRequests || isBusy) return this.#syncLater()

    // The failure of an earlier answer no longer describes the chat. A refusal remains until the
    // next request.
    const hasFailed = Boolean(chat.error) && !(chat.error instanceof ChatError)
    const isNewRun = runOf(view.last) !== page.shown.seen
    if (hasFailed && isNewRun) chat.clearError()
    this.#written = state.messages
    const isInDoubt = page.isInDoubt
    const news = page.update(chat, view)
    // The worker has waited longer for the server than this tab, and has stored the question.
    if (isInDoubt && !page.hasUnsent) {
      chat.clearError()
      this.clearRefusal()
    }
    const refusal = news.refusal ?? this.#session.state.refusal
    if (refusal && !chat.error) chat.setStatus?.({ status: "error", error: refusal })
    if (chat.setStatus) this.#session.setRefusal(undefined)
    else if (news.refusal) this.#session.setRefusal(news.refusal)
    // A request would clear the error, which may be an exception of `onToolCall`.
    if (!hasFailed || isNewRun) this.#resume(chat, news)
    this.#watchAnswers()
  }

  /**
   * Lets the SDK run the open calls of this tab's run after a reload, and continue an answer whose
   * last open call another tab has answered.
   */
  #resume(chat: SdkChat, { hasNews, hasAnswered }: { hasNews: boolean; hasAnswered: boolean }) {
    const page = this.#page
    const { view, tab } = this.#session
    const { end, how, reply } = view.last
    const message = chat.messages.at(-1)
    if (
      !end ||
      how !== "done" ||
      message?.id !== reply ||
      !aiSdk.isWaiting(message as PartsMessage)
    )
      return
    const isOwn = view.last.tab === tab
    const isCompleted = hasNews && (isOwn || hasAnswered) && !partsOf(message).some(needsAnswer)
    if (isOwn && page.fed.run !== end) page.fed = { run: end, calls: new Set(), isWhole: false }
    const isUndelivered = isOwn && !page.fed.isWhole
    const calls = isUndelivered
      ? openCallChunks(message).filter(({ toolCallId }) => !page.fed.calls.has(toolCallId))
      : []
    if (isOwn) page.fed.isWhole = true
    const hasMissedEnd = isUndelivered && view.run?.turn.run === end
    if (calls.length || hasMissedEnd || isCompleted) this.#deliver(chat, calls)
  }

  /**
   * Passes chunks to the SDK. Afterwards it decides whether to continue, as after each response.
   */
  #deliver(chat: SdkChat, chunks: object[]) {
    // The SDK clears its error for this request, which the user has not made. `#sync` restores it.
    const refusal = chat.error instanceof ChatError ? chat.error : undefined
    if (refusal) this.#session.setRefusal(refusal)
    this.#resumed = chunks
    const request = chat.sendMessage(undefined, { metadata: chunks })
    if (refusal) void Promise.resolve(request).then(() => this.#sync())
  }

  #watchAnswers() {
    clearTimeout(this.#answerTimer)
    const { shown, lateResults } = this.#page
    const isWaiting = partsOf(shown.open).some(isOpenCall) || lateResults.isExpected(shown.messages)
    if (!this.#chat || !isWaiting) return
    this.#answerTimer = setTimeout(() => {
      // If the answers cannot be stored now, the next turn carries them and shows the refusal.
      this.#shareAnswers().catch(() => {})
      this.#checkResults()
      this.#watchAnswers()
    }, ANSWER_POLL_MS)
  }

  /** Updates the list if the SDK has put a result at a call that is not open. */
  #checkResults() {
    const chat = this.#chat
    const page = this.#page
    if (!chat) return
    const local = chat.renderedMessages ?? chat.messages
    const isLate = page.lateResults.refusalOf(page.shown.messages, local)
    if (!isLate && page.inPlace(local) === local) return
    this.#written = undefined
    this.#sync()
  }

  /** Stores the answers that the SDK holds back, so that other devices can add theirs. */
  async #shareAnswers() {
    const chat = this.#chat
    const { view } = this.#session
    const { seen, open } = this.#page.shown
    if (!chat || !open || this.#page.openRequests || view.running) return
    const { all: answers } = Page.answers(view, chat.renderedMessages ?? chat.messages, open)
    const request = { id: open.id, seen, answers }
    if (isEqual(answers, view.pending) || isEqual(request, this.#sharedAnswers)) return
    this.#sharedAnswers = request
    await this.#session.storeAnswers({ ...request, body: bodyOf(this.#options) })
  }
}

/** Unwraps the refs of Vue's `useChat`. */
function sdkChatOf(given: GivenChat | VueChat): SdkChat {
  if (typeof given?.sendMessage === "function" && Array.isArray(given.messages))
    return given as GivenChat
  const chat = given as VueChat
  if (typeof chat?.sendMessage !== "function" || !Array.isArray(chat.messages?.value))
    throw new TypeError("`attach` takes a Chat of the AI SDK, or the result of Vue's `useChat`")
  return {
    sendMessage: chat.sendMessage,
    clearError: chat.clearError,
    get status() {
      return chat.status.value
    },
    get error() {
      return chat.error.value
    },
    get messages() {
      return chat.messages.value
    },
    set messages(messages) {
      chat.messages.value = messages
    },
  }
}

/** The SDK aborts when its component unmounts. That ends the wait, but not the turn. */
function abortable(run: Promise<string>, signal?: AbortSignal): Promise<string> {
  return new Promise((resolve, reject) => {
    signal?.addEventListener("abort", () => reject(quietEnd()))
    run.then(resolve, reject)
  })
}
