// The types of messages, parts and chunks that answers, chats and prompts share. They describe the
// AI SDK's data without importing it, because the package also works without the SDK.

/** A message in any format, such as the AI SDK's `UIMessage` with any metadata and tools. */
export interface Message {
  id: string
  role: string
  /** The parts of a UI message. An application may have saved any other value here. */
  parts?: unknown
  /** The text of a message without parts. */
  content?: unknown
  metadata?: unknown
}

/**
 * A part of a UI message. The named members have the types that the AI SDK gives them. Pages and
 * stored messages can break those types, so code that enforces a rule checks the value itself.
 */
export interface Part {
  type: string
  text?: string
  state?: string
  toolCallId?: string
  approval?: Approval
  errorText?: string
  providerMetadata?: ProviderMetadata
  resultProviderMetadata?: ProviderMetadata
  /** In a `step-start`: the background tools that the model has seen as running. */
  runningToolResults?: unknown[]
  /** In a `step-start`: the background tools whose results the model has received. */
  lateToolCallIds?: unknown[]
  [member: string]: unknown
}

/** A part that is a tool call. */
export interface CallPart extends Part {
  toolCallId: string
}

/** The request for a call's approval, and later its decision. */
export type Approval = { id?: unknown; approved?: unknown; reason?: unknown; isAutomatic?: unknown }

/** The members that each provider has attached to a part, by the provider's name. */
export type ProviderMetadata = Record<string, Record<string, unknown> | null | undefined>

/** An event of the stream that builds a UI message. */
export interface Chunk {
  type: string
  messageId?: string
  providerMetadata?: ProviderMetadata
  [member: string]: unknown
}
