// Unfinished answers of the AI SDK. The stored message keeps all that the user has seen. The model
// receives a copy without the parts that providers refuse.

import type { Message, Part } from "../../answers/message.ts"
import { problemOfResult } from "../../answers/untrusted.ts"
import { isEqual, isObject, omit, pick } from "../json.ts"
import type { ChatEnding } from "../types.ts"
import { isApproved, isCall, needsApproval, partsOf } from "./ai-sdk-calls.ts"
import { isPartial } from "./ai-sdk-marks.ts"
import { parsePartialObject } from "./partial-json.ts"

const DID_NOT_RUN = "The call was interrupted. The tool did not run."
const MAY_HAVE_RUN = "The call was interrupted. The tool may have run."
export const NOT_APPROVED = "The call was not approved."

/** Members by which a request refers to an item that the provider has stored. */
const REFERENCES = ["itemId", "reasoningEncryptedContent"]

/** Marks the last preliminary output of a tool. The SDK's schemas allow no member of our own. */
const INTERRUPTED = { streamkeeper: { interrupted: true } }

/** Whether the provider has not completed a part. */
const isUnfinished = ({ state, providerExecuted }: Part) =>
  state === "streaming" ||
  state === "input-streaming" ||
  (state === "input-available" && Boolean(providerExecuted))

/** Closes an open part, because models refuse a history with open calls. */
export function closePart(part: Part): Part {
  if (!isCall(part)) return part.state === "streaming" ? { ...part, state: "done" } : part
  if (part.state === "input-streaming") {
    const rest = omit(part, "rawInput", "inputEncoding")
    return { ...rest, input: inputSoFar(part), state: "output-error", errorText: DID_NOT_RUN }
  }
  if (part.state === "input-available" || isApproved(part))
    return { input: {}, ...part, state: "output-error", errorText: MAY_HAVE_RUN }
  if (part.preliminary) {
    const resultProviderMetadata = { ...part.resultProviderMetadata, ...INTERRUPTED }
    return { ...omit(part, "preliminary"), resultProviderMetadata }
  }
  if (part.state === "approval-responded") return { ...part, state: "output-denied" }
  if (!needsApproval(part)) return part
  const approval = { ...part.approval, approved: false, reason: NOT_APPROVED }
  return { ...part, state: "output-denied", approval }
}

/**
 * Closes the calls whose approval no run has used. Only a browser's tool can start without a run.
 * @param stored the same message without these approvals
 */
export function closeUnstarted(message: Message, stored: Message, browserTools: readonly string[]) {
  if (message === stored) return message
  const before = partsOf(stored)
  const parts = partsOf(message).map((part, index) =>
    isApproved(part) && needsApproval(before[index]) && problemOfResult(part, browserTools)
      ? { input: {}, ...part, state: "output-error", errorText: DID_NOT_RUN }
      : part,
  )
  return { ...message, parts }
}

/** Whether `closePart` has given a call an error in place of its result. */
export const lacksResult = (part: Part) =>
  part.state === "output-error" && part.errorText === MAY_HAVE_RUN

function inputSoFar({ rawInput, inputEncoding, input }: Part) {
  if (typeof rawInput !== "string") return input ?? {}
  return inputEncoding === "text" ? rawInput : parsePartialObject(rawInput)
}

function withoutReferences(part: Part) {
  const name = isCall(part) ? "callProviderMetadata" : "providerMetadata"
  if (!isObject(part[name])) return part
  const providers = Object.entries(part[name]).map(([provider, members]) => [
    provider,
    isObject(members) ? omit(members, ...REFERENCES) : members,
  ])
  return { ...part, [name]: Object.fromEntries(providers) }
}

/**
 * Closes all parts. OpenAI refuses a reference to an unfinished item, and to reasoning without the
 * item that followed it, so these lose their references.
 */
export function repairParts(parts: Part[]) {
  const repaired = []
  let isNextFinished = false
  for (const part of [...parts].reverse()) {
    const isDangling = isUnfinished(part) || (part.type === "reasoning" && !isNextFinished)
    repaired.push(closePart(isDangling ? withoutReferences(part) : part))
    if (part.type === "step-start") isNextFinished = false
    else if (part.type === "text" || part.type === "file" || isCall(part))
      isNextFinished = !isUnfinished(part)
  }
  return repaired.reverse()
}

/** Whether a part is a result for the user, and not only the preparation of one. */
export function isContent(part: Part) {
  if (part.type === "text") return /\S/.test(String(part.text))
  if (!isCall(part)) return part.type === "file"
  return !part.providerExecuted && (part.state !== "input-streaming" || Boolean(part.rawInput))
}

const contentOf = (message: Message) =>
  partsOf(message)
    .filter(isContent)
    .map(({ text, toolCallId, url }) => text ?? toolCallId ?? url)

/**
 * Corrects the marks of `markEnding`, which knows neither of a stop nor of earlier runs.
 * @param base the message that the run has continued
 */
export function markEnd(message: Message, how: ChatEnding, base?: Message): Message {
  if (!isObject(message.metadata)) return message
  let { metadata } = message
  if (isPartial(base?.metadata)) {
    metadata = omit(metadata, "isStopped")
    // An agent may report a normal end without having called its model.
    if (metadata.isPartial !== true && isEqual(contentOf(base), contentOf(message))) {
      const marks = pick(base.metadata, "isPartial", "finishReason")
      metadata = { ...omit(metadata, "finishReason"), ...marks }
    }
  }
  if (how === "stopped" && isPartial(metadata)) metadata = { ...metadata, isStopped: true }
  return { ...message, metadata }
}

/**
 * Providers accept neither a result that they have not written for a tool of their own, nor a step
 * that ends with reasoning or blank text.
 * @param parts of an answer
 */
export function partsForModel(parts: Part[]) {
  const kept: Part[] = []
  let isStepEnd = true
  for (const part of [...parts].reverse()) {
    if (part.providerExecuted && [DID_NOT_RUN, MAY_HAVE_RUN].includes(part.errorText ?? ""))
      continue
    if (part.type === "step-start") isStepEnd = true
    else if (isStepEnd && (part.type === "reasoning" || isBlank(part))) continue
    else if (part.type === "text" || part.type === "file" || isCall(part)) isStepEnd = false
    kept.push(part.resultProviderMetadata?.streamkeeper?.interrupted ? asFailure(part) : part)
  }
  const isEmpty = kept.every(({ type }) => type === "step-start" || type === "custom")
  return isEmpty ? [] : kept.reverse()
}

/** Google sends the signature of its reasoning in an empty text. */
export const isBlank = (part: Part) =>
  part.type === "text" &&
  !/\S/.test(String(part.text)) &&
  !Object.values(part.providerMetadata ?? {}).some((members) => members?.thoughtSignature)

/** The model must not take a preliminary output for the result. */
const asFailure = (call: Part) => ({
  ...omit(call, "output", "resultProviderMetadata"),
  state: "output-error",
  errorText: `${MAY_HAVE_RUN} Its last output was: ${JSON.stringify(call.output)}`,
})
