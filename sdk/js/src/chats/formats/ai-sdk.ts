// Chats of the AI SDK's UI messages, which Pydantic AI also speaks. It does not import the SDK.

import type { Message, Part } from "../../answers/message.ts"
import { PART_RULE, questionPart } from "../../answers/untrusted.ts"
import { invalid } from "../error.ts"
import { isObject, pick } from "../json.ts"
import type { Format } from "../records.ts"
import type { ChatFormat, PartsMessage } from "../types.ts"
import {
  answerCalls,
  collectAnswers,
  isCall,
  lastStep,
  needsAnswer,
  partsOf,
} from "./ai-sdk-calls.ts"
import { Draft } from "./ai-sdk-draft.ts"
import { isCut, isRefused } from "./ai-sdk-marks.ts"
import {
  closePart,
  closeUnstarted,
  isContent,
  markEnd,
  partsForModel,
  repairParts,
} from "./ai-sdk-repair.ts"

const isPart = (part: unknown) =>
  isObject(part) &&
  typeof part.type === "string" &&
  (!["text", "reasoning"].includes(part.type) || typeof part.text === "string")

/**
 * A part that a continuation has not answered. An approval counts for one run, because the next run
 * would start the tool again.
 */
function unanswered(part: Part) {
  if (needsAnswer(part)) throw invalid("each open call needs an answer")
  return isCall(part) && !part.providerExecuted ? closePart(part) : part
}

const format: Format = {
  question(message, stored: Message[] = []) {
    const parts = partsOf(message).map((part) => questionPart(part, stored))
    if (parts.includes(undefined)) throw invalid(PART_RULE)
    if (!parts.length) throw invalid("`message.parts` must be an array of objects, and not empty")
    return { id: message.id, role: message.role, ...pick(message, "metadata"), parts }
  },
  draft: (id, base) => new Draft(id, base),
  answer: (message, answers) => ({
    ...message,
    parts: answerCalls(partsOf(message), answers, unanswered),
  }),
  collect(message, pending, given) {
    const answers = collectAnswers(partsOf(message), pending, given)
    const parts = answerCalls(partsOf(message), answers, (part) => part)
    return { answers, message: { ...message, parts } }
  },
  repair: (message) =>
    partsOf(message).length ? { ...message, parts: repairParts(partsOf(message)) } : message,
  hasContent: (message) => partsOf(message).some(isContent),
  emptyAnswer: (id, metadata) =>
    isRefused(metadata) || isCut(metadata) ? [{ id, role: "assistant", metadata, parts: [] }] : [],
  markEnd,
  closeUnstarted,
  forModel(message) {
    if (message?.role !== "assistant") return [message]
    // `toPrompt` needs the mark, even if the answer is empty.
    if (isRefused(message.metadata)) return [{ ...message, parts: partsForModel(partsOf(message)) }]
    if (!partsOf(message).length) return (message.parts as Part[])?.length === 0 ? [] : [message]
    const parts = partsForModel(partsOf(message))
    return parts.length ? [{ ...message, parts }] : []
  },
  isWaiting: (message) =>
    lastStep(partsOf(message)).some(
      (part) => isCall(part) && (!part.providerExecuted || "approval" in part),
    ),
  problemOf({ parts }) {
    const isValid = Array.isArray(parts) && parts.every(isPart)
    return isValid ? undefined : "must have an array of UI message parts as its `parts`"
  },
  text(message) {
    const parts = partsOf(message)
    const text = parts.flatMap((part) => (part.type === "text" ? [part.text] : [])).join(" ")
    const file = parts.find((part) => part.type === "file")
    if (/\S/.test(text) || !file) return text
    return String(file.filename || (/^image/.test(String(file.mediaType)) ? "Image" : "File"))
  },
}

/** UI messages and chunks of the AI SDK. */
export const aiSdk: ChatFormat<PartsMessage> = format as ChatFormat<PartsMessage>
