// The public types of `answerTransport`. Its chunks are `any`, because the AI SDK accepts only
// streams of its own `UIMessageChunk`.

import type { Message } from "./message.ts"
import type { ResumableFetchOptions } from "./resumable.ts"

/** Options of {@link answerTransport}. They also apply to checks and reconnects. */
export interface AnswerTransportOptions extends ResumableFetchOptions {
  /**
   * The route that takes questions. The other routes are `GET api/ID` for the history,
   * `GET api/ID/stream` and `POST api/ID/stop?answer=`. Default: `/api/chat`.
   */
  api?: string | URL
  /** A function is called for each request, so it can renew a token. */
  headers?:
    RequestInit["headers"] | (() => RequestInit["headers"] | Promise<RequestInit["headers"]>)
  credentials?: RequestInit["credentials"]
  /** More members for the body of each question. A function is called for each one. */
  body?: object | (() => object | Promise<object>)
  /**
   * Sends only what the history may lack: new questions, edits, tool results, and an unsaved answer
   * with its question. The route must take its prompt from `mergeQuestion`. Default: false, which
   * sends the whole chat.
   *
   * The page does not know whether the route has saved its last answer. So it repeats that turn once
   * if it has up to 16,000 characters, and loads the history after a larger one. A question that
   * replaces a running answer always repeats that turn, with its files.
   */
  onlyChanges?: boolean
}

/** What a transport knows beside the messages. */
export interface AnswerState {
  /** Whether the page has received the history. A hidden page loads it when it is shown. */
  readonly isLoaded: boolean
  /** Whether an answer is being written, even one that this page cannot follow. */
  readonly isRunning: boolean
  /** Why the answer that the page has read ended early. */
  readonly ending: "stopped" | "replaced" | undefined
  /**
   * A failed question or stop, a failed first load, or a refused check. A refused question's error
   * has the `statusCode` and the text of its response. It remains until the page's next request, or
   * `clearError`.
   */
  readonly error: Error | undefined
}

/** The members of the AI SDK's `Chat` that a transport uses. Any other page can supply them. */
export interface AttachedChat {
  messages: Message[]
  /** Must call `reconnectToStream` of the transport, and read the result. */
  resumeStream(): unknown
  /** Removes the error of the last answer. */
  clearError(): void
}

/** The result of Vue's `useChat`, whose list is a ref. */
export interface AttachedVueChat extends Omit<AttachedChat, "messages"> {
  messages: { value: Message[] }
}

/** A `ChatTransport` of the AI SDK, and the state of its chat. */
export interface AnswerTransport {
  readonly resumeStreamIsReplay: boolean
  /**
   * Sends `messages`, and names those that the page has removed or edited. Returns the chunks.
   *
   * If the route responds 400, 413, 415 or 422, the new and edited questions of that request remain
   * on the page for a retry. Any other question removes them, and is sent without them. A refused
   * edit loses nothing: the later turns that it has hidden return after the next answer.
   */
  sendMessages(options: {
    messages: Message[]
    trigger?: string
    messageId?: string
    headers?: RequestInit["headers"]
    body?: object
    abortSignal?: AbortSignal
  }): Promise<ReadableStream<any>>
  /**
   * Returns `null` unless the transport itself has called `resumeStream`. So do not pass
   * `resume: true` to `useChat`.
   */
  reconnectToStream(options?: { abortSignal?: AbortSignal }): Promise<ReadableStream<any> | null>
  /**
   * Loads the history into `chat`, and follows other devices until you call the returned function.
   * Throws if a chat is already attached.
   */
  attach(chat: AttachedChat | AttachedVueChat): () => void
  /** Stops the answer for the model and all devices. Resolves to whether that worked. */
  stop: () => Promise<boolean>
  clearError: () => void
  getState: () => AnswerState
  /**
   * Calls `listener` after each load and each change of the state, until you call the returned
   * function.
   */
  subscribe: (listener: () => void) => () => void
}
