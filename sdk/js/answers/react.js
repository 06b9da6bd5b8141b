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
 */
function controlsOf(transport, chat) {
  const { sendMessage, regenerate, stop: leave } = chat
  const mayQueue = "experimental_queuedMessages" in chat
  let asking = 0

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

  /**
   * `useChat` does not reveal whether its queue is on, so the SDK decides about a new question. If it
   * sends the question at once, the transport ends the old answer's stream.
   * @type {UseChatResult["sendMessage"]}
   */
  async function ask(message, ...rest) {
    if (!mayQueue || !message || message.messageId)
      return afterLeaving(sendMessage)(message, ...rest)
    asking++
    try {
      return await sendMessage(message, ...rest)
    } finally {
      asking--
    }
  }

  const actions = {
    sendMessage: ask,
    regenerate: afterLeaving(regenerate),
    stop: async () => void (await transport.stop()),
    clearError: transport.clearError,
  }
  return { actions, isAsking: () => asking > 0 }
}

/** @type {typeof import("./react").useAnswers} */
function useAnswers(transport, chat) {
  // The functions of `useChat` change only with its id.
  const attached = useMemo(() => chatOf(chat), [chat.sendMessage])
  const controls = useMemo(() => controlsOf(transport, chat), [transport, chat.sendMessage])
  useEffect(() => transport.attach(attached), [transport, attached])
  const state = useSyncExternalStore(transport.subscribe, transport.getState, transport.getState)

  const error = state.error ?? chat.error
  const { isLoaded, ending } = state
  const status = statusOf(chat, state, controls.isAsking(), error)
  return { ...chat, ...controls.actions, status, error, isLoaded, ending }
}

/**
 * @param {UseChatResult} chat
 * @param {import("./transport").AnswerState} state
 * @param {boolean} isAsking
 * @param {Error} [error]
 */
function statusOf({ status }, { isRunning }, isAsking, error) {
  if (status === "submitted" || status === "streaming") return status
  // The end of a replaced answer resets the SDK's status, although the new question is waiting.
  if (isRunning) return isAsking ? "submitted" : "streaming"
  return error ? "error" : "ready"
}

module.exports = { answerTransport, isIncomplete, useAnswers }
