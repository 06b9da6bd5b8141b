// @ts-check
// Records in an answer's metadata how it has ended, for pages and for later prompts.
"use strict"

const { CUT } = require("../chats/formats/ai-sdk-marks.js")

/** The statuses with which providers refuse the content or the size of a prompt. */
const REFUSALS = [400, 413, 415, 422]

/** The error of the AI SDK for content that a provider cannot read, such as a type of file. */
const UNSUPPORTED = "AI_UnsupportedFunctionalityError"

/** Parts of `streamText` which show that the provider has accepted the prompt. */
const OUTPUT = ["text-delta", "reasoning-delta", "tool-input-start", "tool-call", "file"]

const REFUSED = "The model refused this question. The question or the whole chat may be too long."
/** The AI SDK's own text. */
const FAILED = "An error occurred."

/** @type {typeof import("./index").isRefusal} */
function isRefusal(error) {
  // The AI SDK wraps the error of a call that it has repeated.
  const { name, statusCode, status } = Object(Object(error).lastError ?? error)
  return name === UNSUPPORTED || REFUSALS.includes(statusCode ?? status)
}

/** @type {typeof import("./index").markEnding} */
function markEnding() {
  let hasOutput = false
  /** @type {string | undefined} */
  let failure

  /** @param {string} reason */
  function finished(reason) {
    const finishReason = reason === "content-filter" && !hasOutput ? "refused" : reason
    return { isPartial: reason === "error" || CUT.includes(reason), finishReason }
  }

  return {
    messageMetadata({ part }) {
      hasOutput ||= OUTPUT.includes(part.type)
      if (part.type === "start") return { isPartial: true }
      if (part.type === "error") failure ??= isRefusal(part.error) ? "refused" : "error"
      else if (part.type !== "finish") return undefined
      if (failure) return { isPartial: true, finishReason: failure }
      return finished(part.finishReason ?? "other")
    },
    onError: (error) => (isRefusal(error) ? REFUSED : FAILED),
    // Any `onError` would otherwise change the errors of tools, too.
    redactToolErrors: false,
  }
}

module.exports = { isRefusal, markEnding }
