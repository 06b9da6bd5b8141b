// @ts-check
// Tool calls in messages of the AI SDK, and the answers that a browser gives to them.
"use strict"

const { problemOfResult } = require("../../answers/untrusted.js")
const { invalid, stale } = require("../error.js")
const { isEqual, isObject, pick } = require("../json.js")

/** @typedef {import("../json.js").Members} Part */
/** @typedef {import("../records.js").Answer} Answer */

/**
 * Saved messages were never validated, so they may have any form.
 * @param {any} message
 * @returns {Part[]}
 */
const partsOf = (message) =>
  Array.isArray(message?.parts) && message.parts.every(isObject) ? message.parts : []

/** @param {Part} part */
const isCall = (part) =>
  typeof part.toolCallId === "string" && /^(tool-|dynamic-tool$)/.test(part.type)

/** @param {Part[]} parts */
const lastStep = (parts) =>
  parts.slice(parts.map((part) => part.type).lastIndexOf("step-start") + 1)

/** @param {Part} call */
const needsApproval = (call) => call.state === "approval-requested"

/** @param {Part} call */
const isApproved = (call) => call.state === "approval-responded" && call.approval?.approved === true

/**
 * Whether the browser may give the result.
 * @param {Part} call
 */
const needsResult = (call) =>
  !call.providerExecuted && (call.state === "input-available" || isApproved(call))

/**
 * Whether the browser may answer a part.
 * @param {Part} part
 */
const isOpenCall = (part) => isCall(part) && (needsApproval(part) || needsResult(part))

/**
 * Whether a continuation must wait for the browser's answer to a part.
 * @param {Part} part
 */
const needsAnswer = (part) => isOpenCall(part) && !isApproved(part)

/**
 * The result in an answer, if it contains one.
 * @param {Answer} answer
 */
function plainResult(answer) {
  if (typeof answer.errorText === "string") return { errorText: answer.errorText }
  return "output" in answer ? { output: answer.output } : undefined
}

/**
 * An approval contains the result in a member of its own.
 * @param {Answer} answer
 */
function resultOf(answer) {
  if (!("approved" in answer)) return plainResult(answer)
  return isObject(answer.result) ? plainResult(answer.result) : undefined
}

/**
 * An answer may approve a call, give its result, or do both.
 * @param {Part} call
 * @param {Answer} answer
 * @returns {Part}
 */
function answerCall(call, answer) {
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

/**
 * Finds the open call of each answer.
 * @param {Part[]} parts
 * @param {unknown[]} answers
 */
function matchCalls(parts, answers) {
  /** @type {Map<Part, Answer>} */
  const matched = new Map()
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
 * @param {unknown} message
 * @param {unknown[]} given the answers of a request, which may be malformed
 * @param {readonly string[]} browserTools
 */
function checkResults(message, given, browserTools) {
  const results = given.filter(isObject).filter((it) => plainResult(it) ?? resultOf(it))
  for (const call of partsOf(message).filter(isOpenCall)) {
    const hasResult = results.some(({ toolCallId }) => toolCallId === call.toolCallId)
    const problem = hasResult && problemOfResult(call, browserTools)
    if (problem) throw invalid(problem)
  }
}

/**
 * Applies answers to their calls, and passes the other parts through `otherwise`.
 * @param {Part[]} parts
 * @param {unknown[]} answers
 * @param {(part: Part) => Part} otherwise
 */
function answerCalls(parts, answers, otherwise) {
  const matched = matchCalls(parts, answers)
  return parts.map((part) => {
    const answer = matched.get(part)
    return answer ? answerCall(part, answer) : otherwise(part)
  })
}

/**
 * Combines a pending answer with a later one. A denial and a result are final, but an approval can
 * be withdrawn until a run or the browser has used it.
 * @param {Answer} first
 * @param {Answer} second
 */
function combine(first, second) {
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
 * @param {Part[]} parts
 * @param {Answer[]} pending
 * @param {unknown[]} given
 */
function collectAnswers(parts, pending, given) {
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

module.exports = {
  answerCalls,
  checkResults,
  collectAnswers,
  isApproved,
  isCall,
  isOpenCall,
  lastStep,
  needsAnswer,
  needsApproval,
  needsResult,
  partsOf,
}
