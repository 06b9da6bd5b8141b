// The types that `streamkeeper/chats` and `streamkeeper/chats/client` share.

/** The members that messages have in each format. */
export interface ChatMessage {
  id: string
  role: "system" | "user" | "assistant"
}

/** A message of {@link aiSdk}. For exact parts, use the SDK's `UIMessage` as the type argument. */
export interface PartsMessage extends ChatMessage {
  metadata?: unknown
  // With any other type, the SDK would not accept this message as a `UIMessage`.
  parts: any[]
}

/** A message of {@link plainText}. */
export interface TextMessage extends ChatMessage {
  content: string
}

/** The kinds of requests that call the model. */
export type TurnKind = "ask" | "continue" | "regenerate" | "edit"

/**
 * The way in which a run has ended. `interrupted`: its writer is gone. `lost`: its stream was
 * deleted.
 */
export type ChatEnding = "done" | "stopped" | "failed" | "interrupted" | "lost"

/** An answer that is being folded from its events. */
export interface ChatDraft<Message> {
  /** Adds an event. Returns false for one that is unknown or does not fit. It must not throw. */
  push(event: unknown): boolean
  /** A copy of the answer so far. Empty if there is nothing to show. */
  messages(): Message[]
  /** The text of a failure that an event has reported. */
  readonly error?: string
}

/**
 * The meaning of messages and events. All functions are pure, and do not change their arguments.
 */
export interface ChatFormat<Message> {
  /** Copies the allowed members of a browser's question, or throws a {@link ChatError}. */
  question(message: { id: string; role: "user"; [member: string]: unknown }): Message
  /** Begins the answer with this id. `base` is the message that it continues. */
  draft(id: string, base?: Message): ChatDraft<Message>
  /** Applies a browser's approvals and tool results, or throws a {@link ChatError}. */
  answer(message: Message, answers: unknown[]): Message
  /** Closes all open parts, so that a model accepts the message. A complete one remains equal. */
  repair(message: Message): Message
  /** Whether a continuation is expected, which a stop must prevent. */
  isWaiting(message: Message): boolean
  /** The text of a question, for the title of its chat. */
  text(message: Message): string
}
