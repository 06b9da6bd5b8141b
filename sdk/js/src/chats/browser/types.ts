// The public types of `connectChat` and `chatTransport`.

import type { Message } from "../../answers/message.ts"
import type { ChatEnding, PartsMessage } from "../types.ts"

/** Options of {@link connectChat} and {@link chatTransport}. */
export interface ConnectOptions {
  /** Headers of each request. A function is called for each one, so it can renew a token. */
  headers?:
    RequestInit["headers"] | (() => RequestInit["headers"] | Promise<RequestInit["headers"]>)
  credentials?: RequestInit["credentials"]
  fetch?: typeof fetch
  /** Members of `body` in each turn. A function is called for each turn. */
  body?: object | (() => object | Promise<object>)
  /** Seconds for which a POST is repeated while the application is unreachable. Default: 30. */
  retryTimeout?: number
  /** Opens a chat with this many of its newest messages. Default: all messages. */
  newest?: number
  /** The id of this tab. Default: a random one in `sessionStorage`. */
  tab?: string
}

/**
 * `paused`: the tab is hidden, and no run that it has started is in progress. `refused`: the
 * application does not serve the chat, for example after a logout.
 */
export type ChatConnection = "connecting" | "live" | "reconnecting" | "paused" | "refused"

/** A chat as this tab knows it. Each change makes a new object. */
export interface ChatState<Message> {
  /** The stored messages, with the answer that is being written. */
  readonly messages: Message[]
  readonly status: "ready" | "submitted" | "streaming"
  readonly connection: ChatConnection
  /** The ending of the newest run, if it has ended. */
  readonly ending: ChatEnding | undefined
  /** The id of the newest run's answer. If that run has had no output, no message has this id. */
  readonly reply?: string
  /** The cause of a failed or interrupted answer, or of a refused connection. */
  readonly error: Error | undefined
  /** With the option `newest`: whether `loadEarlier` finds more messages. */
  readonly hasEarlier?: boolean
  /** With {@link chatTransport}: a refusal that the SDK's own `error` does not retain. */
  readonly refusal?: Error
}

/** The live state of a chat, and the functions that all its clients share. */
export interface ChatFollower<Message> {
  getState(this: void): ChatState<Message>
  /**
   * Calls the listener now and after each change, until the returned function is called. Without
   * listeners there is no connection.
   */
  subscribe(this: void, listener: (state: ChatState<Message>) => void): () => void
  /**
   * Stops the answer for the model and all tabs. Resolves to false if it had ended in another way.
   */
  stop(this: void): Promise<boolean>
  /** With the option `newest`: adds as many earlier messages. Rejects if they cannot be read. */
  loadEarlier(this: void): Promise<void>
}

/** An approval or the result of a browser's tool, in the format of the AI SDK. */
export type CallAnswer = { toolCallId: string } & (
  | { approved: boolean; reason?: string; result?: { output: unknown } | { errorText: string } }
  | { output: unknown }
  | { errorText: string }
)

/**
 * Each turn resolves when it is stored and shown, not when its answer ends. It rejects with a
 * `ChatError`.
 */
export interface ChatClient<Message> extends ChatFollower<Message> {
  /** Adds a question, which starts its answer. The route receives `body` with the turn. */
  ask(
    this: void,
    question: Omit<Message, "id" | "role"> & { id?: string },
    body?: object,
  ): Promise<void>
  /** Replaces a question, and drops all later messages. */
  edit(this: void, id: string, question: Omit<Message, "id" | "role">, body?: object): Promise<void>
  /** Answers a question again. Default: the last one. */
  regenerate(this: void, id?: string, body?: object): Promise<void>
  /** Continues the last message, with an answer for each of its open calls. */
  continue<Answer = CallAnswer>(this: void, answers?: Answer[], body?: object): Promise<void>
}

/** The members of the SDK's `Chat` that the transport uses. */
export interface SdkChat {
  messages: Message[]
  readonly status: string
  readonly error: Error | undefined
  clearError(): void
  sendMessage(message?: undefined, options?: { metadata?: unknown }): Promise<void>
}

/** The result of Vue's `useChat`, whose state is in refs. */
export interface VueChat extends Pick<SdkChat, "clearError" | "sendMessage"> {
  messages: { value: Message[] }
  status: { readonly value: string }
  error: { readonly value: Error | undefined }
}

/** The argument of the SDK's `sendMessages`. */
export interface TransportCall {
  messages: PartsMessage[]
  trigger: string
  messageId?: string
  abortSignal?: AbortSignal
  headers?: Record<string, string> | Headers
  body?: object
  metadata?: unknown
}

/** A transport for the AI SDK that also follows the stored chat. */
export interface FollowingTransport extends ChatFollower<PartsMessage> {
  /**
   * Keeps the messages of a `Chat` equal to the stored ones, until the returned function is called.
   * `useFollow` does this.
   */
  attach(this: void, chat: SdkChat | VueChat): () => void
  /** Clears the `refusal` of the state. */
  clearRefusal?(this: void): void
  // The SDK accepts only streams of its own `UIMessageChunk`, so the chunks must be `any`.
  sendMessages(call: TransportCall): Promise<ReadableStream<any>>
  reconnectToStream(): Promise<null>
}
