// Tool calls in messages of the AI SDK, and the answers that a browser gives to them.

import type { CallPart, Message, Part } from "../../answers/message.ts"
import { problemOfResult } from "../../answers/untrusted.ts"
import { invalid, stale } from "../error.ts"
import { isEqual, isObject, pick } from "../json.ts"
import type { Answer } from "../records.ts"

/** Saved messages were never validated, so they may have any form. */
export const partsOf = (message?: Partial<Message>): Part[] =>
  Array.isArray(message?.parts) && message.parts.every(isObject) ? (message.parts as Part[]) : []

export const isCall = (part: Part): part is CallPart =>
  typeof part.toolCallId === "string" && /^(tool-|dynamic-tool$)/.test(part.type)

export const lastStep = (parts: Part[]) =>
  parts.slice(parts.map((part) => part.type).lastIndexOf("step-start") + 1)

export const needsApproval = (call: Part) => call.state === "approval-requested"

export const isApproved = (call: Part) =>
  call.state === "approval-responded" && call.approval?.approved === true

/** Whether the browser may give the result. */
export const needsResult = (call: Part) =>
  !call.providerExecuted && (call.state === "input-available" || isApproved(call))

/** Whether the browser may answer a part. */
export const isOpenCall = (part: Part) => isCall(part) && (needsApproval(part) || needsResult(part))

/** Whether a continuation must wait for the browser's answer to a part. */
export const needsAnswer = (part: Part) => isOpenCall(part) && !isApproved(part)

/** The result in an answer, if it contains one. */
function plainResult(answer: Answer) {
  if (typeof answer.errorText === "string") return { errorText: answer.errorText }
  return "output" in answer ? { output: answer.output } : undefined
}

/** An approval contains the result in a member of its own. */
function resultOf(answer: Answer) {
  if (!("approved" in answer)) return plainResult(answer)
  return isObject(answer.result) ? plainResult(answer.result) : undefined
}

/** An answer may approve a call, give its result, or do both. */
function answerCall(call: Part, answer: Answer): Part {
  const result = needsApproval(call) ? resultOf(answer) : plainResult(answer)
  if (needsApproval(call)) {
    if (typeof answer.approved !== "boolean" || typeof (answer.reason ?? "") !== "string") {
      throw invalid("an approval must have `approved` as a boolean, and may have `reason` as text")
    }
    const approval = { ...call.approval, ...pick(answer, "approved", "reason") }
    const responded = { ...call, state: "approval-responded", approval }
    return result && needsResult(responded) ? answerCall(responded, result) : responded
  }
  if (!result) throw invalid("a result must have `output` or `errorText`")
  return { ...call, state: "output" in result ? "output-available" : "output-error", ...result }
}

/** Finds the open call of each answer. */
function matchCalls(parts: Part[], answers: unknown[]) {
  const matched = new Map<Part, Answer>()
  for (const answer of answers) {
    if (!isObject(answer) || typeof answer.toolCallId !== "string")
      throw invalid("each answer must have a `toolCallId`")
    const call = parts.find((part) => part.toolCallId === answer.toolCallId && isOpenCall(part))
    if (!call) throw stale()
    if (matched.has(call)) throw invalid("a call has two answers")
    matched.set(call, answer)
  }
  return matched
}

/**
 * Refuses each result for an open call, unless its tool runs in the browser. Stored answers have
 * passed this check already.
 * @param given the answers of a request, which may be malformed
 */
export function checkResults(
  message: Message | undefined,
  given: unknown[],
  browserTools: readonly string[],
) {
  const results = given.filter(isObject).filter((it) => plainResult(it) ?? resultOf(it))
  for (const call of partsOf(message).filter(isOpenCall)) {
    const hasResult = results.some(({ toolCallId }) => toolCallId === call.toolCallId)
    const problem = hasResult && problemOfResult(call, browserTools)
    if (problem) throw invalid(problem)
  }
}

/** Applies answers to their calls, and passes the other parts through `otherwise`. */
export function answerCalls(parts: Part[], answers: unknown[], otherwise: (part: Part) => Part) {
  const matched = matchCalls(parts, answers)
  return parts.map((part) => {
    const answer = matched.get(part)
    return answer ? answerCall(part, answer) : otherwise(part)
  })
}

/**
 * Combines a pending answer with a later one. A denial and a result are final, but an approval can
 * be withdrawn until a run or the browser has used it.
 */
function combine(first: Answer, second: Answer) {
  const isDenial = second.approved === false
  if (first.approved === false) {
    if (!isDenial) throw stale()
    return first
  }
  if (!resultOf(first)) return isDenial ? second : { ...first, result: resultOf(second) }
  if (isDenial || (resultOf(second) && !isEqual(resultOf(first), resultOf(second)))) throw stale()
  return first
}

/**
 * Adds answers to the pending ones. Each stored answer contains only the members that took effect.
 */
export function collectAnswers(parts: Part[], pending: Answer[], given: unknown[]) {
  const all = new Map(pending.map((answer) => [answer.toolCallId, answer]))
  for (const [call, answer] of matchCalls(parts, given)) {
    const earlier = all.get(call.toolCallId)
    const combined = earlier ? combine(earlier, answer) : answer
    const hasResult = answerCall(call, combined).state !== "approval-responded"
    const members = needsApproval(call)
      ? {
          ...pick(combined, "approved", "reason"),
          ...(hasResult && { result: resultOf(combined) }),
        }
      : plainResult(combined)
    all.set(call.toolCallId, { toolCallId: call.toolCallId, ...members })
  }
  return [...all.values()]
}
