/**
 * The React hook for a page whose routes use `keep`, on several devices.
 *
 * @module
 */

import type { AnswerState, AnswerTransport } from "./transport"

export { answerTransport, isIncomplete } from "./transport"

/** The members of the result of `useChat` that {@link useAnswers} uses. */
export interface UseChatResult {
  readonly status: "ready" | "submitted" | "streaming" | "error"
  readonly error: Error | undefined
  setMessages(messages: any[] | ((messages: any[]) => any[])): void
  sendMessage(...parameters: any[]): Promise<void>
  regenerate(...parameters: any[]): Promise<void>
  resumeStream(): Promise<void>
  stop(): unknown
  clearError(): void
}

/** The members that {@link useAnswers} replaces or adds. */
export interface WithAnswers extends Pick<AnswerState, "isLoaded" | "ending"> {
  /** It is also `streaming` while an answer runs that this page cannot follow. */
  status: UseChatResult["status"]
  /** The transport's error, or that of the last answer. */
  error: Error | undefined
  clearError: () => void
  /** Stops the answer for the model and all devices. A failure sets `error`, and never rejects. */
  stop: () => Promise<void>
}

/** Options of {@link useAnswers}. */
export interface UseAnswersOptions {
  /**
   * Set it together with `experimental_queue`, which the result of `useChat` does not reveal. A new
   * question then waits for the answer that the page reads. A stop pauses the queue only if the
   * route has the format `ai-sdk-tools`. Default: false.
   */
  queue?: boolean
}

/**
 * Keeps the result of `useChat({ id, transport })` equal to the history. During an answer,
 * `sendMessage` and `regenerate` replace that answer.
 *
 * The transport must be stable, so create it with `useMemo`. A new one for each render reloads the
 * history endlessly.
 */
export function useAnswers<Chat extends UseChatResult>(
  transport: AnswerTransport,
  chat: Chat,
  options?: UseAnswersOptions,
): Omit<Chat, keyof WithAnswers> & WithAnswers
