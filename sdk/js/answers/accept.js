// @ts-check
// Reduces each message that `mergeQuestion` takes from a page to what a page may write. Python's
// accept.py has the same rules. No I/O.
"use strict"

const { AnswerError } = require("../client/error.js")
const { PART_RULE, problemOfResult, questionPart } = require("./untrusted.js")
const { counterparts, isSame, partsOf } = require("./unsaved.js")

/** @typedef {import("./unsaved.js").Message} Message */
/** @typedef {Record<string, any>} Part */

/**
 * @typedef {object} Context
 * @property {readonly Message[]} stored
 * @property {readonly string[]} browserTools
 * @property {boolean} isContinuation whether the model will continue the last answer
 */

/** Any other member, such as `providerOptions`, could replace the role in a request to the model. */
const QUESTION_MEMBERS = ["id", "role", "metadata", "content", "parts"]

/** @param {string} message */
const invalid = (message) => new AnswerError("invalid_option", message)

/**
 * The form in which a page's message is stored. Throws if a page must not write it.
 * @param {Message} message
 * @param {Context} context
 * @returns {Message}
 */
function accepted(message, context) {
  const old = context.stored.find(({ id }) => id === message.id)
  if (old && old.role !== message.role) throw invalid("a page cannot change the role of a message")
  if (message.role === "user") return acceptedQuestion(message, context.stored)
  if (message.role === "assistant") {
    const isUnchanged = old && textOf(old) === textOf(message)
    return isUnchanged ? withResponses(old, message, context) : unverified(message)
  }
  if (old && isSame(old, message)) return old
  throw invalid(
    "a page can write only messages with the role `user` or `assistant`. Add a `system` message " +
      "in your route",
  )
}

/**
 * @param {Message} message
 * @param {readonly Message[]} stored
 */
function acceptedQuestion(message, stored) {
  // The blocks of a provider's own format include the results of tools.
  if (typeof (message.content ?? "") !== "string")
    throw invalid("the `content` of a question must be text. Send files as `parts`")
  const members = Object.entries(message).filter(([name]) => QUESTION_MEMBERS.includes(name))
  const question = Object.fromEntries(members)
  if ((message.parts ?? null) === null) return question
  const parts = partsOf(message).map((part) => questionPart(part, stored))
  if (!Array.isArray(message.parts) || parts.includes(undefined)) throw invalid(PART_RULE)
  return { ...question, parts }
}

/** @param {Message} message */
const textsOf = (message) =>
  partsOf(message).flatMap((part) =>
    part?.type === "text" && typeof part.text === "string" ? [part.text] : [],
  )

/** @param {Message} message */
const textOf = (message) =>
  (typeof message.content === "string" ? message.content : "") + textsOf(message).join("")

/**
 * The text of an answer that the route has not saved, or that the page has changed. Pages show it,
 * and prompts quote it in the user's name.
 * @param {Message} copy
 */
function unverified(copy) {
  const { id, role, content, parts, metadata } = copy
  const isStreaming = partsOf(copy).some((part) => part?.state === "streaming")
  return {
    id,
    role,
    ...(typeof content === "string" && { content }),
    ...(Array.isArray(parts) && { parts: textsOf(copy).map((text) => ({ type: "text", text })) }),
    metadata: { isPartial: (metadata?.isPartial ?? isStreaming) === true, isUnverified: true },
  }
}

/**
 * The stored answer with the page's approvals and tool results, and nothing else of its copy.
 * @param {Message} answer
 * @param {Message} copy
 * @param {Context} context
 */
function withResponses(answer, copy, context) {
  const parts = counterparts(answer, copy).map(([part, own]) =>
    own ? responded(part, own, context) : part,
  )
  return parts.length ? { ...answer, parts } : answer
}

/**
 * @param {Part} call as it is stored
 * @param {Part} own as the page shows it
 * @param {Context} context
 */
function responded(call, own, { browserTools, isContinuation }) {
  const decided = call.state === "approval-requested" ? withDecision(call, own) : call
  const isApproved = decided.state === "approval-responded" && decided.approval?.approved === true
  const needsResult = !call.providerExecuted && (isApproved || call.state === "input-available")
  const result = needsResult && resultOf(own)
  if (!result) return decided
  const problem = problemOfResult(call, browserTools)
  if (!problem) return { ...decided, ...result }
  // An honest page has the result of a server's tool if its user asks again during the continuation.
  if (call.state === "approval-responded" && !isContinuation) return call
  throw invalid(problem)
}

/**
 * @param {Part} call
 * @param {Part} own
 * @returns {Part}
 */
function withDecision(call, own) {
  const { approved, reason } = Object(own.approval)
  if (typeof approved !== "boolean") return call
  const approval = { ...call.approval, approved, ...(typeof reason === "string" && { reason }) }
  return { ...call, state: "approval-responded", approval }
}

/** @param {Part} own */
function resultOf({ state, output = null, errorText }) {
  if (state === "output-available") return { state, output }
  if (state !== "output-error") return undefined
  return { state, errorText: typeof errorText === "string" ? errorText : "" }
}

module.exports = { accepted }
