/**
 * The React hook that connects the AI SDK's `useChat` to a chat.
 *
 * @module
 */

import { useCallback, useEffect, useRef, useState, useSyncExternalStore } from "react"
import type { Message } from "../answers/message.ts"
import type { ChatConnection, ChatState, FollowingTransport, SdkChat } from "./browser/types.ts"
import type { ChatEnding } from "./types.ts"

export { chatTransport } from "./client.ts"

/** The members of the result of `useChat` that {@link useFollow} uses. */
export interface UseChatResult extends SdkChat {
  readonly status: "ready" | "submitted" | "streaming" | "error"
  /** With `never`, the function fits the SDK's, whatever the type of its messages. */
  setMessages(messages: Message[] | ((messages: never[]) => Message[])): void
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
  /** The id of the newest run's answer. If that run has had no output, no message has this id. */
  reply: string | undefined
  /** The state of this tab's connection to the chat. */
  connection: ChatConnection
  /** With the option `newest`: whether `loadEarlier` finds more messages. */
  hasEarlier: boolean
  /** With the option `newest`: adds that many earlier messages. */
  loadEarlier: () => Promise<void>
}

/** One member of the state, so that a token causes no render beside that of `useChat`. */
function useMember<Name extends keyof ChatState<unknown>>(
  transport: FollowingTransport,
  name: Name,
) {
  const read = () => transport.getState()[name]
  return useSyncExternalStore(transport.subscribe, read, read)
}

/** The result of `useChat` in the form of the SDK's `Chat`. */
function chatOf(latest: { current: UseChatResult }) {
  const { setMessages, sendMessage, clearError } = latest.current
  return {
    sendMessage,
    clearError,
    get status() {
      return latest.current.status
    },
    get error() {
      return latest.current.error
    },
    /** Unlike `messages`, reading this causes no render. */
    get renderedMessages() {
      return latest.current.messages
    },
    get messages() {
      // The rendered list may be older than that of the SDK.
      let { messages } = latest.current
      setMessages((current) => (messages = current))
      return messages
    },
    set messages(messages) {
      setMessages(messages)
    },
  }
}

/**
 * Keeps the result of `useChat({ transport })` equal to the stored chat. Create the transport with
 * `useMemo`.
 */
export function useFollow<Chat extends UseChatResult>(
  transport: FollowingTransport,
  chat: Chat,
): Omit<Chat, keyof Followed> & Followed {
  const latest = useRef(chat)
  useEffect(() => void (latest.current = chat))
  useEffect(() => transport.attach(chatOf(latest)), [transport, chat.sendMessage])

  const stored = useMember(transport, "status")
  const ending = useMember(transport, "ending")
  const reply = useMember(transport, "reply")
  const connection = useMember(transport, "connection")
  const storedError = useMember(transport, "error")
  const hasEarlier = useMember(transport, "hasEarlier") ?? false
  const refusal = useMember(transport, "refusal")

  // `onClick={stop}` reads no result, so a failure is shown as `error`.
  const [stopError, setStopError] = useState<Error>()
  useEffect(() => setStopError(undefined), [transport, stored])
  const stop = useCallback(
    () => transport.stop().catch((error) => (setStopError(error), false)),
    [transport],
  )

  const [cleared, setCleared] = useState<Error>()
  const clearError = useCallback(() => {
    latest.current.clearError()
    transport.clearRefusal?.()
    setStopError(undefined)
    setCleared(transport.getState().error)
  }, [transport])

  const activity = [chat.status, stored].find(
    (status) => status === "submitted" || status === "streaming",
  )
  const isOutdated = storedError === cleared || (activity && connection !== "refused")
  const error = stopError ?? chat.error ?? refusal ?? (isOutdated ? undefined : storedError)
  const status = activity ?? (error ? "error" : "ready")
  return {
    ...chat,
    status,
    error,
    clearError,
    stop,
    reply,
    connection,
    hasEarlier,
    loadEarlier: transport.loadEarlier,
    ending: activity ? undefined : ending,
  }
}
