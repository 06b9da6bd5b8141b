/**
 * The React hook that connects the AI SDK's `useChat` to a chat.
 *
 * @module
 */

import type { ChatConnection, ChatEnding, FollowingTransport, SdkChat } from "./client"

export { chatTransport } from "./client"

/** The members of the result of `useChat` that {@link useFollow} uses. */
export interface UseChatResult extends SdkChat {
  readonly status: "ready" | "submitted" | "streaming" | "error"
  setMessages(messages: any[] | ((messages: any[]) => any[])): void
}

/**
 * The members that {@link useFollow} replaces or adds. They describe the chat, whichever tab has
 * asked.
 */
export interface Followed {
  status: UseChatResult["status"]
  /** A refused request, a failed answer, or a stop that did not arrive. */
  error: Error | undefined
  clearError: () => void
  /**
   * Stops the answer for the model and all tabs. Resolves to whether it is stopped, and never
   * rejects.
   */
  stop: () => Promise<boolean>
  /** The ending of the newest run, if it has ended. */
  ending: ChatEnding | undefined
  /** The state of this tab's connection to the chat. */
  connection: ChatConnection
  /** With the option `newest`: whether `loadEarlier` finds more messages. */
  hasEarlier: boolean
  /** With the option `newest`: adds that many earlier messages. */
  loadEarlier: () => Promise<void>
}

/**
 * Keeps the result of `useChat({ transport })` equal to the stored chat. Create the transport with
 * `useMemo`.
 */
export function useFollow<Chat extends UseChatResult>(
  transport: FollowingTransport,
  chat: Chat,
): Omit<Chat, keyof Followed> & Followed
