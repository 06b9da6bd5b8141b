/**
 * The React hook for a page whose routes use `keep`, on several devices.
 *
 * @module
 */

import { useEffect, useMemo, useSyncExternalStore } from "react"
import { membersOf } from "../core/text.ts"
import type { Message } from "./message.ts"
import type { AnswerState, AnswerTransport, AttachedChat } from "./transport-types.ts"

export { answerTransport, isIncomplete } from "./transport.ts"

/** The members of the result of `useChat` that {@link useAnswers} uses. */
export interface UseChatResult {
  readonly status: "ready" | "submitted" | "streaming" | "error"
  readonly error: Error | undefined
  /** With `never`, the function fits the SDK's, whatever the type of its messages. */
  setMessages(messages: Message[] | ((messages: never[]) => Message[])): void
  sendMessage(...parameters: unknown[]): Promise<void>
  regenerate(...parameters: unknown[]): Promise<void>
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

/** The result of `useChat` in the form of the SDK's `Chat`. */
function chatOf({ setMessages, resumeStream, clearError }: UseChatResult): AttachedChat {
  return {
    resumeStream,
    clearError,
    get messages() {
      // The rendered list may be older than that of the SDK.
      let messages: Message[] = []
      setMessages((current) => (messages = current))
      return messages
    },
    set messages(messages) {
      setMessages(messages)
    },
  }
}

function actionsOf(
  transport: AnswerTransport,
  { sendMessage, regenerate, stop: leave }: UseChatResult,
  queue: boolean,
) {
  /**
   * Stops reading a running answer before `send` starts a new one. Otherwise the SDK would write
   * both answers into the list.
   */
  function afterLeaving(send: UseChatResult["sendMessage"]): UseChatResult["sendMessage"] {
    return async (...parameters) => {
      if (transport.getState().isRunning) await leave()
      return send(...parameters)
    }
  }
  return {
    sendMessage(...[message, ...rest]: Parameters<UseChatResult["sendMessage"]>) {
      // The SDK queues neither edits nor continuations.
      const mayWait = queue && message && !membersOf(message).messageId
      return (mayWait ? sendMessage : afterLeaving(sendMessage))(message, ...rest)
    },
    regenerate: afterLeaving(regenerate),
    stop: async () => void (await transport.stop()),
    clearError: transport.clearError,
  }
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
  { queue = false }: UseAnswersOptions = {},
): Omit<Chat, keyof WithAnswers> & WithAnswers {
  // The functions of `useChat` change only with its id.
  const attached = useMemo(() => chatOf(chat), [chat.sendMessage])
  const actions = useMemo(
    () => actionsOf(transport, chat, queue),
    [transport, chat.sendMessage, queue],
  )
  useEffect(() => transport.attach(attached), [transport, attached])
  const state = useSyncExternalStore(transport.subscribe, transport.getState, transport.getState)

  const error = state.error ?? chat.error
  const { isLoaded, ending } = state
  return { ...chat, ...actions, status: statusOf(chat, state, error), error, isLoaded, ending }
}

function statusOf({ status }: UseChatResult, { isRunning }: AnswerState, error?: Error) {
  if (status === "submitted" || status === "streaming") return status
  if (isRunning) return "streaming"
  return error ? "error" : "ready"
}
