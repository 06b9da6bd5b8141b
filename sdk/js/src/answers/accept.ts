// Reduces each message that `mergeQuestion` takes from a page to what a page may write. Python's
// accept.py has the same rules. No I/O.

import { membersOf } from "../core/text.ts"
import { AnswerError } from "./error.ts"
import type { Message, Part } from "./message.ts"
import { counterparts, isSame, partsOf } from "./unsaved.ts"
import { PART_RULE, problemOfResult, questionPart } from "./untrusted.ts"

interface Context {
  stored: readonly Message[]
  browserTools: readonly string[]
  /** Whether the model will continue the last answer. */
  isContinuation: boolean
}

/** Any other member, such as `providerOptions`, could replace the role in a request to the model. */
const QUESTION_MEMBERS = ["id", "role", "metadata", "content", "parts"]

const invalid = (message: string) => new AnswerError("invalid_option", message)

/** The form in which a page's message is stored. Throws if a page must not write it. */
export function accepted(message: Message, context: Context): Message {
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

function acceptedQuestion(message: Message, stored: readonly Message[]) {
  // The blocks of a provider's own format include the results of tools.
  if (typeof (message.content ?? "") !== "string")
    throw invalid("the `content` of a question must be text. Send files as `parts`")
  const members = Object.entries(message).filter(([name]) => QUESTION_MEMBERS.includes(name))
  const question = Object.fromEntries(members) as Message
  if ((message.parts ?? null) === null) return question
  const parts = partsOf(message).map((part) => questionPart(part, stored))
  if (!Array.isArray(message.parts) || parts.includes(undefined)) throw invalid(PART_RULE)
  return { ...question, parts }
}

const textsOf = (message: Message) =>
  partsOf(message).flatMap((part) =>
    part?.type === "text" && typeof part.text === "string" ? [part.text] : [],
  )

const textOf = (message: Message) =>
  (typeof message.content === "string" ? message.content : "") + textsOf(message).join("")

/**
 * The text of an answer that the route has not saved, or that the page has changed. Pages show it,
 * and prompts quote it in the user's name.
 */
function unverified(copy: Message) {
  const { id, role, content, parts, metadata } = copy
  const isStreaming = partsOf(copy).some((part) => part?.state === "streaming")
  return {
    id,
    role,
    ...(typeof content === "string" && { content }),
    ...(Array.isArray(parts) && { parts: textsOf(copy).map((text) => ({ type: "text", text })) }),
    metadata: {
      isPartial: (membersOf(metadata).isPartial ?? isStreaming) === true,
      isUnverified: true,
    },
  }
}

/** The stored answer with the page's approvals and tool results, and nothing else of its copy. */
function withResponses(answer: Message, copy: Message, context: Context) {
  const parts = counterparts(answer, copy).map(([part, own]) =>
    own ? responded(part, own, context) : part,
  )
  return parts.length ? { ...answer, parts } : answer
}

/**
 * @param call as it is stored
 * @param own as the page shows it
 */
function responded(call: Part, own: Part, { browserTools, isContinuation }: Context) {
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

function withDecision(call: Part, own: Part): Part {
  const { approved, reason } = membersOf(own.approval)
  if (typeof approved !== "boolean") return call
  const approval = { ...call.approval, approved, ...(typeof reason === "string" && { reason }) }
  return { ...call, state: "approval-responded", approval }
}

function resultOf({ state, output = null, errorText }: Part) {
  if (state === "output-available") return { state, output }
  if (state !== "output-error") return undefined
  return { state, errorText: typeof errorText === "string" ? errorText : "" }
}
