// @ts-check
// Unfinished answers of the AI SDK. The stored message keeps all that the user has seen. The model
// receives a copy without the parts that providers refuse.
"use strict"

const { isObject, omit } = require("../json.js")
const { isApproved, isCall, needsApproval } = require("./ai-sdk-calls.js")
const { parsePartialObject } = require("./partial-json.js")

/** @typedef {import("../json.js").Members} Part */

const DID_NOT_RUN = "The call was interrupted. The tool did not run."
const MAY_HAVE_RUN = "The call was interrupted. The tool may have run."
const NOT_APPROVED = "The call was not approved."

/** Members by which a request refers to an item that the provider has stored. */
const REFERENCES = ["itemId", "reasoningEncryptedContent"]

/** Marks the last preliminary output of a tool. The SDK's schemas allow no member of our own. */
const INTERRUPTED = { streamkeeper: { interrupted: true } }

/**
 * Whether the provider has not completed a part.
 * @param {Part} part
 */
const isUnfinished = ({ state, providerExecuted }) =>
  state === "streaming" ||
  state === "input-streaming" ||
  (state === "input-available" && Boolean(providerExecuted))

/**
 * Closes an open part, because models refuse a history with open calls.
 * @param {Part} part
 * @returns {Part}
 */
function closePart(part) {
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
 * Whether `closePart` has given a call an error in place of its result.
 * @param {Part} part
 */
const lacksResult = (part) => part.state === "output-error" && part.errorText === MAY_HAVE_RUN

/** @param {Part} call */
function inputSoFar({ rawInput, inputEncoding, input }) {
  if (typeof rawInput !== "string") return input ?? {}
  return inputEncoding === "text" ? rawInput : parsePartialObject(rawInput)
}

/** @param {Part} part */
function withoutReferences(part) {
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
 * @param {Part[]} parts
 */
function repairParts(parts) {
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

/**
 * Whether a part is a result for the user, and not only the preparation of one.
 * @param {Part} part
 */
function isContent(part) {
  if (part.type === "text") return /\S/.test(part.text)
  if (!isCall(part)) return part.type === "file"
  return !part.providerExecuted && (part.state !== "input-streaming" || Boolean(part.rawInput))
}

/**
 * Providers accept neither a result that they have not written for a tool of their own, nor a step
 * that ends with reasoning or blank text.
 * @param {Part[]} parts of an answer
 */
function partsForModel(parts) {
  /** @type {Part[]} */
  const kept = []
  let isStepEnd = true
  for (const part of [...parts].reverse()) {
    if (part.providerExecuted && [DID_NOT_RUN, MAY_HAVE_RUN].includes(part.errorText)) continue
    if (part.type === "step-start") isStepEnd = true
    else if (isStepEnd && (part.type === "reasoning" || isBlank(part))) continue
    else if (part.type === "text" || part.type === "file" || isCall(part)) isStepEnd = false
    kept.push(part.resultProviderMetadata?.streamkeeper?.interrupted ? asFailure(part) : part)
  }
  const isEmpty = kept.every(({ type }) => type === "step-start" || type === "custom")
  return isEmpty ? [] : kept.reverse()
}

/**
 * Google sends the signature of its reasoning in an empty text.
 * @param {Part} part
 */
const isBlank = (part) =>
  part.type === "text" &&
  !/\S/.test(part.text) &&
  !Object.values(part.providerMetadata ?? {}).some((members) => members?.thoughtSignature)

/**
 * The model must not take a preliminary output for the result.
 * @param {Part} call
 */
const asFailure = (call) => ({
  ...omit(call, "output", "resultProviderMetadata"),
  state: "output-error",
  errorText: `${MAY_HAVE_RUN} Its last output was: ${JSON.stringify(call.output)}`,
})

module.exports = {
  NOT_APPROVED,
  closePart,
  isBlank,
  isContent,
  lacksResult,
  partsForModel,
  repairParts,
}
