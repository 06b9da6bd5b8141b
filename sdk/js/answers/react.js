// @ts-check
// Connects the AI SDK's `useChat` to the routes of `keep`.
"use strict"

const { useEffect, useMemo, useSyncExternalStore } = require("react")
const { answerTransport, isIncomplete } = require("./transport.js")

/** @typedef {import("./react").UseChatResult} UseChatResult */

/**
 * The result of `useChat` in the form of the SDK's `Chat`.
 * @param {UseChatResult} chat
 * @returns {import("./transport").AttachedChat}
 */
function chatOf({ setMessages, resumeStream, clearError }) {
  return {
    resumeStream,
    clearError,
    get messages() {
      // The rendered list may be older than that of the SDK.
      let messages = /** @type {any[]} */ ([])
      setMessages((current) => (messages = current))
      return messages
    },
    set messages(messages) {
      setMessages(messages)
    },
  }
}

/**
 * @param {import("./transport").AnswerTransport} transport
 * @param {UseChatResult} chat
 * @param {boolean} queue
 */
function actionsOf(transport, { sendMessage, regenerate, stop: leave }, queue) {
  /**
   * Stops reading a running answer before `send` starts a new one. Otherwise the SDK would write
   * both answers into the list.
   * @param {UseChatResult["sendMessage"]} send
   * @returns {UseChatResult["sendMessage"]}
   */
  function afterLeaving(send) {
    return async (...parameters) => {
      if (transport.getState().isRunning) await leave()
      return send(...parameters)
    }
  }
  return {
    /** @type {UseChatResult["sendMessage"]} */
    sendMessage(message, ...rest) {
      // The SDK queues neither edits nor continuations.
      const mayWait = queue && message && !message.messageId
      return (mayWait ? sendMessage : afterLeaving(sendMessage))(message, ...rest)
    },
    regenerate: afterLeaving(regenerate),
    stop: async () => void (await transport.stop()),
    clearError: transport.clearError,
  }
}

/** @type {typeof import("./react").useAnswers} */
function useAnswers(transport, chat, { queue = false } = {}) {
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

/**
 * @param {UseChatResult} chat
 * @param {import("./transport").AnswerState} state
 * @param {Error} [error]
 */
function statusOf({ status }, { isRunning }, error) {
  if (status === "submitted" || status === "streaming") return status
  if (isRunning) return "streaming"
  return error ? "error" : "ready"
}

module.exports = { answerTransport, isIncomplete, useAnswers }
