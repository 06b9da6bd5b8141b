// @ts-check
// Makes single messages acceptable to providers, and joins two of one role. A message has `parts`,
// or text as its `content`. Python's convert/_messages.py has the same rules.
"use strict"

const { isCall, lastStep, partsOf } = require("../chats/formats/ai-sdk-calls.js")
const {
  closePart,
  isBlank,
  isContent,
  partsForModel,
  repairParts,
} = require("../chats/formats/ai-sdk-repair.js")

/** @typedef {import("../chats/json.js").Members} Message */
/** @typedef {import("../chats/json.js").Members} Part */

const NO_QUESTION = "[The user has written nothing.]"
const NO_ANSWER = "[The answer ended here.]"
const STEP_START = { type: "step-start" }

/** @param {Message} message */
const isPlain = (message) => !message.parts && typeof message.content === "string"

/** @param {string} text */
const textPart = (text) => ({ type: "text", text })

/** @param {Part} part */
const hasText = (part) => part.type === "text" && isContent(part)

/** @param {Part} part */
const isOwnCall = (part) => isCall(part) && !part.providerExecuted

/** @param {Message} message */
const partsIn = (message) => (isPlain(message) ? [textPart(message.content)] : partsOf(message))

/** @param {Part[]} parts */
const textOf = (parts) =>
  parts
    .filter(hasText)
    .map(({ text }) => text)
    .join("\n\n")

/**
 * @param {Message} message
 * @param {Part[]} parts
 * @returns {Message}
 */
const withParts = (message, parts) =>
  isPlain(message) ? { ...message, content: textOf(parts) } : { ...message, parts }

/**
 * One system message with the text of all, because chat templates accept no second one.
 * @param {Message[]} messages
 */
function joinInstructions(messages) {
  const written = messages.filter((message) => partsIn(message).some(hasText))
  if (written.length < 2) return written
  // The AI SDK joins the parts of a system message without a separator.
  return [withParts(written[0], [textPart(textOf(written.flatMap(partsIn)))])]
}

/** @param {Message} message */
function usableQuestion(message) {
  const parts = partsIn(message).filter((part) => !isBlank(part))
  return withParts(message, parts.some(isContent) ? parts : [...parts, textPart(NO_QUESTION)])
}

/**
 * The question for an answer that has none, such as a greeting.
 * @param {Message} answer
 */
function missingQuestion(answer) {
  const empty = isPlain(answer) ? { content: "" } : { parts: [] }
  return usableQuestion({ id: `before-${answer.id}`, role: "user", ...empty })
}

/**
 * @param {Message} earlier
 * @param {Message} later
 */
const joinQuestions = (earlier, later) => withParts(later, [...partsIn(earlier), ...partsIn(later)])

/**
 * An answer in which each call has a result. Undefined if it has nothing for the model.
 * @param {Message} message
 * @param {boolean} isContinued whether the model continues this answer
 */
function usableAnswer(message, isContinued) {
  const written = partsIn(message).filter((part) => !isBlank(part))
  const closed = isContinued ? written.map(closeUnlessDue) : repairParts(written)
  const parts = partsForModel(closed)
  return parts.some((part) => isContent(part) || isCall(part))
    ? withParts(message, joinSteps(parts))
    : undefined
}

/**
 * Leaves a call open if the continuation will give it its result.
 * @param {Part} part
 */
function closeUnlessDue(part) {
  const isRunning = part.state === "input-available" && part.providerExecuted
  return isRunning || part.state === "approval-responded" ? part : closePart(part)
}

/**
 * @param {Message} earlier
 * @param {Message} later
 */
const joinAnswers = (earlier, later) =>
  withParts(later, joinSteps([...partsIn(earlier), STEP_START, ...partsIn(later)]))

/**
 * Appends a note to an answer that does not end with text. Mistral's chat template accepts a
 * question only after a step with text, not after a tool result.
 * @param {Message} answer
 */
function concluded(answer) {
  const parts = partsIn(answer)
  if (lastStep(parts).some(hasText) && !endsWithResults(parts)) return answer
  return withParts(answer, joinSteps([...parts, STEP_START, textPart(NO_ANSWER)]))
}

/**
 * Merges steps that no tool result separates. Each step becomes an assistant message, and strict
 * providers refuse two of those in a row.
 * @param {Part[]} parts
 */
function joinSteps(parts) {
  /** @type {Part[]} */
  const joined = []
  for (const part of parts) {
    if (part.type !== "step-start" || !joined.length || endsWithResults(joined)) {
      joined.push(part)
    } else if (part.runningToolResults?.length || part.lateToolCallIds?.length) {
      // The merged step takes over the history of background tools.
      const first = joined.length - lastStep(joined).length
      if (first > 0) joined[first - 1] = part
      else joined.unshift(part)
    }
  }
  return joined
}

/**
 * Whether results follow the last step: those of its calls, or of a background tool.
 * @param {Part[]} parts
 */
function endsWithResults(parts) {
  const step = lastStep(parts)
  return parts.at(-step.length - 1)?.lateToolCallIds?.length > 0 || step.some(isOwnCall)
}

module.exports = {
  concluded,
  joinAnswers,
  joinInstructions,
  joinQuestions,
  missingQuestion,
  usableAnswer,
  usableQuestion,
}
