// @ts-check
// Records in an answer's metadata how it has ended, for pages and for later prompts.
"use strict"

const { CUT, VAGUE } = require("../chats/formats/ai-sdk-marks.js")
const { merge } = require("../chats/json.js")
const { AnswerError } = require("../client/error.js")
const { isRefusal, statusOf } = require("./errors.js")

/** @typedef {import("./index").EndingMetadata} Marks */

/** Parts of `streamText` which show that the provider has accepted the prompt. */
const OUTPUT = ["text-delta", "reasoning-delta", "tool-input-start", "tool-call", "file"]

/** It names no cause, because providers also respond 400 to a wrong setting or a lack of credit. */
const REFUSED = "The model refused this question."
/** The AI SDK's own text. */
const FAILED = "An error occurred."

/**
 * The names at providers for the endings of an incomplete answer. Any other name, such as `eos`,
 * ends a complete one. sdk/cases/finish-reasons.json has the cases for both packages.
 */
const INCOMPLETE = {
  length: "length max_tokens max_output_tokens model_context_window_exceeded model_length",
  "content-filter":
    "content_filter refusal safety recitation prohibited_content blocklist spii sensitive",
  error:
    "error network_error insufficient_system_resource abort malformed_function_call " +
    "unexpected_tool_call schema_enforcement_failed",
}

/**
 * The SDK reports `other` for each name that the provider's package does not know.
 * @param {{ finishReason?: string, rawFinishReason?: string }} finish
 */
function reasonOf({ finishReason = "other", rawFinishReason }) {
  if (finishReason !== "other") return finishReason
  const name = String(rawFinishReason).toLowerCase()
  const known = Object.entries(INCOMPLETE).find(([, names]) => names.split(" ").includes(name))
  return known?.[0] ?? "other"
}

/**
 * Only Chat Completions sends its usage last. Gemini sends a running total with each event.
 * @param {{ raw?: { completion_tokens?: number } }} [usage]
 */
const isFinalUsage = (usage) => Boolean(usage?.raw?.completion_tokens)

/**
 * @param {string} reason
 * @param {boolean} hasOutput
 * @returns {Marks}
 */
function marksOfFinish(reason, hasOutput) {
  const marks = { isPartial: reason === "error" || CUT.includes(reason), finishReason: reason }
  if (hasOutput) return marks
  if (reason === "content-filter") return { ...marks, finishReason: "refused" }
  return VAGUE.includes(reason) ? { ...marks, isUnexplained: true } : marks
}

/**
 * @param {unknown} error
 * @param {boolean} hasOutput
 * @returns {Marks}
 */
function marksOfError(error, hasOutput) {
  if (!statusOf(error)) return marksOfFinish("error", hasOutput)
  return { isPartial: true, finishReason: isRefusal(error) ? "refused" : "error" }
}

/** @param {import("./index").RouteOptions<any, unknown>} [own] */
function markEnding(own) {
  const { messageMetadata, onError } = own ?? {}
  if ([messageMetadata, onError].some((it) => it && typeof it !== "function"))
    throw new AnswerError("invalid_option", "`messageMetadata` and `onError` must be functions")
  let hasOutput = false
  let hasFinalUsage = false
  /** @type {Marks | undefined} */
  let failure

  /** @type {import("./index").EndingOptions["messageMetadata"]} */
  function marksAt({ part }) {
    hasOutput ||= OUTPUT.includes(part.type)
    if (part.type === "finish-step") hasFinalUsage = isFinalUsage(Object(part).usage)
    if (part.type === "start") return { isPartial: true }
    if (part.type === "error") failure ??= marksOfError(part.error, hasOutput)
    else if (part.type !== "finish") return undefined
    if (failure) return failure
    const marks = marksOfFinish(reasonOf(part), hasOutput)
    // The SDK reports `interrupted` if a response ends without a reason, as Snowflake's do.
    const hasBrokenOff = part.finishReason === "interrupted" && !hasFinalUsage
    return hasBrokenOff ? { ...marks, isPartial: true } : marks
  }

  return {
    /** @param {Parameters<typeof marksAt>[0]} event */
    messageMetadata(event) {
      const marks = marksAt(event)
      const metadata = messageMetadata?.(event)
      return marks ? merge(metadata, marks) : metadata
    },
    /** @param {unknown} error */
    onError: (error) => onError?.(error) ?? (isRefusal(error) ? REFUSED : FAILED),
    // Any `onError` also changes the errors of tools. Only the route's own function should do that.
    ...(!onError && { redactToolErrors: false }),
  }
}

module.exports = { isRefusal, markEnding }
