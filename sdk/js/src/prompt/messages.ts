// Makes single messages acceptable to providers, and joins two of one role. A message has `parts`,
// or text as its `content`. Python's convert/_messages.py has the same rules.

import type { Message, Part } from "../answers/message.ts"
import { isCall, lastStep, partsOf } from "../chats/formats/ai-sdk-calls.ts"
import {
  closePart,
  isBlank,
  isContent,
  partsForModel,
  repairParts,
} from "../chats/formats/ai-sdk-repair.ts"

const NO_QUESTION = "[The user has written nothing.]"
const NO_ANSWER = "[The answer ended here.]"
const STEP_START = { type: "step-start" }

const isPlain = (message: Message): message is Message & { content: string } =>
  !message.parts && typeof message.content === "string"

const textPart = (text: string) => ({ type: "text", text })

const hasText = (part: Part) => part.type === "text" && isContent(part)

const isOwnCall = (part: Part) => isCall(part) && !part.providerExecuted

const partsIn = (message: Message) =>
  isPlain(message) ? [textPart(message.content)] : partsOf(message)

const textOf = (parts: Part[]) =>
  parts
    .filter(hasText)
    .map(({ text }) => text)
    .join("\n\n")

const withParts = (message: Message, parts: Part[]): Message =>
  isPlain(message) ? { ...message, content: textOf(parts) } : { ...message, parts }

/** One system message with the text of all, because chat templates accept no second one. */
export function joinInstructions(messages: Message[]) {
  const written = messages.filter((message) => partsIn(message).some(hasText))
  if (written.length < 2) return written
  // The AI SDK joins the parts of a system message without a separator.
  return [withParts(written[0], [textPart(textOf(written.flatMap(partsIn)))])]
}

export function usableQuestion(message: Message) {
  const parts = partsIn(message).filter((part) => !isBlank(part))
  return withParts(message, parts.some(isContent) ? parts : [...parts, textPart(NO_QUESTION)])
}

/** The question for an answer that has none, such as a greeting. */
export function missingQuestion(answer: Message) {
  const empty = isPlain(answer) ? { content: "" } : { parts: [] }
  return usableQuestion({ id: `before-${answer.id}`, role: "user", ...empty })
}

export const joinQuestions = (earlier: Message, later: Message) =>
  withParts(later, [...partsIn(earlier), ...partsIn(later)])

/**
 * An answer in which each call has a result. Undefined if it has nothing for the model.
 * @param isContinued whether the model continues this answer
 */
export function usableAnswer(message: Message, isContinued: boolean) {
  const written = partsIn(message).filter((part) => !isBlank(part))
  const closed = isContinued ? written.map(closeUnlessDue) : repairParts(written)
  const parts = partsForModel(closed)
  return parts.some((part) => isContent(part) || isCall(part))
    ? withParts(message, joinSteps(parts))
    : undefined
}

/** Leaves a call open if the continuation will give it its result. */
function closeUnlessDue(part: Part) {
  const isRunning = part.state === "input-available" && part.providerExecuted
  return isRunning || part.state === "approval-responded" ? part : closePart(part)
}

export const joinAnswers = (earlier: Message, later: Message) =>
  withParts(later, joinSteps([...partsIn(earlier), STEP_START, ...partsIn(later)]))

/**
 * Appends a note to an answer that does not end with text. Mistral's chat template accepts a
 * question only after a step with text, not after a tool result.
 */
export function concluded(answer: Message) {
  const parts = partsIn(answer)
  if (lastStep(parts).some(hasText) && !endsWithResults(parts)) return answer
  return withParts(answer, joinSteps([...parts, STEP_START, textPart(NO_ANSWER)]))
}

/**
 * Merges steps that no tool result separates. Each step becomes an assistant message, and strict
 * providers refuse two of those in a row.
 */
function joinSteps(parts: Part[]) {
  const joined: Part[] = []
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

/** Whether results follow the last step: those of its calls, or of a background tool. */
function endsWithResults(parts: Part[]) {
  const step = lastStep(parts)
  return (parts.at(-step.length - 1)?.lateToolCallIds?.length ?? 0) > 0 || step.some(isOwnCall)
}
