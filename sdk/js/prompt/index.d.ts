/**
 * Converts a chat's history to the prompt of a model, for `keep` and for chats.
 *
 * @module
 */

/** A UI message of the AI SDK, or a message with text as its `content`. */
export interface PromptMessage {
  role: "system" | "user" | "assistant"
  parts?: readonly unknown[]
  content?: unknown
  metadata?: unknown
}

/** Options of {@link toPrompt}. */
export interface PromptOptions<Message> {
  /** The largest sum of `measure` over the prompt. Leave room for the answer and for your tools. */
  budget?: number
  /** The size of a message, in any unit. Required with `budget`. */
  measure?: (message: Message) => number
}

/**
 * Returns the messages of a history in a form that strict providers accept. The history is not
 * changed. Pass the result to `convertToModelMessages`, and never store it.
 *
 * * System messages come first, as one message.
 * * Roles alternate, beginning with the user. A question without an answer is joined to the next
 *   one, so the model still sees it after a stop or a failure. Adjacent answers are joined too.
 * * Text from a page counts as the user's. An answer that is marked `isUnverified` becomes a quote
 *   in a question, and the reason of a denial follows "The user has declined this call."
 * * Empty answers and blank text are left out. An answer with only data parts counts as empty.
 * * An open tool call becomes an error or a denial, except for an approval that the last message
 *   has just received.
 * * A short note replaces an empty or missing question. An answer that ends with a tool result or
 *   an image gains the text "[The answer ended here.]", even in a history without any failure.
 * * An earlier answer that {@link markEnding} has marked as refused is left out, with the questions
 *   that it answers. The newest question always remains, so a regeneration sends it again.
 * * Some providers refuse a prompt without a status, which looks like a lost connection. So if two
 *   answers in a row are empty and marked `isUnexplained`, the first counts as refused, and the next
 *   prompt omits its question. A regeneration still sends both questions. Stops, 429 and 5xx never
 *   count, however often they occur. A chat stores no empty answers, and passes the mark in the
 *   metadata of their questions.
 * * With a `budget`, the oldest whole turns are left out until the rest fits. System messages and
 *   the newest turn remain, even if they exceed it.
 *
 * @throws an `AnswerError` with the code `invalid_option` for an unknown role or a wrong option
 */
export function toPrompt<Message extends PromptMessage>(
  messages: readonly Message[],
  options?: PromptOptions<Message>,
): Message[]

/** The metadata of an answer. */
export interface EndingMetadata {
  /** True unless the model has completed the answer. */
  isPartial: boolean
  /**
   * The AI SDK's finish reason, such as `length` or `content-filter`. It is `refused` after a
   * [refusal]{@link isRefusal}, or if a content filter has allowed no output. It is `error` if
   * the provider's own reason names a failure, such as `network_error`. A stop sets none.
   */
  finishReason?: string
  /**
   * Set if the answer has ended without output, and neither a status nor the finish reason says why.
   * A stop never sets it.
   */
  isUnexplained?: boolean
}

/** Options of the AI SDK's `toUIMessageStream`. */
export interface EndingOptions {
  messageMetadata(event: {
    part: { type: string; error?: unknown; finishReason?: string; rawFinishReason?: string }
  }): EndingMetadata | undefined
  /** A text for the user. It contains nothing of the error, which may quote a secret. */
  onError(error: unknown): string
  redactToolErrors: false
}

/** The route's own options for `toUIMessageStream`. */
export interface RouteOptions<Part, Metadata> {
  /** Its result is merged with the marks. If both have a member, the mark wins. */
  messageMetadata?: (event: { part: Part }) => Metadata | undefined
  /** Returns the text for the user, or nothing for the default text. */
  onError?: (error: unknown) => string | undefined | void
}

/** Options of `toUIMessageStream` that include the route's own. */
export interface MergedOptions<Part, Metadata> {
  messageMetadata(event: { part: Part }): (Metadata & EndingMetadata) | undefined
  onError(error: unknown): string
  redactToolErrors?: false
}

/**
 * Like `markEnding()`, for a route that has its own `messageMetadata` or `onError`. Pass them here,
 * because options of the same name would replace each other.
 */
export function markEnding<Part = any, Metadata = unknown>(
  own: RouteOptions<Part, Metadata>,
): MergedOptions<Part, Metadata>
/**
 * Returns the options with which one answer records its ending in its metadata:
 * `toUIMessageStream({ stream, ...markEnding() })`.
 */
export function markEnding(): EndingOptions

/**
 * Whether a provider has refused a prompt for its content or size: the error has the `statusCode`,
 * `status` or `code` 400, 413, 415 or 422, has OpenAI's code `context_length_exceeded` or
 * `invalid_prompt`, or is the AI SDK's `UnsupportedFunctionalityError`.
 */
export function isRefusal(error: unknown): boolean
