// @ts-check
// Some models number their calls anew in each step, so an id is unique only within its step. The
// SDK's `addToolOutput` assumes more. It gives the result to all calls with that id, in the first
// message that has one, and in the answer that is streaming. That is no edit of the user.
"use strict"

const { isCall, needsResult, partsOf } = require("../formats/ai-sdk-calls.js")
const { isEqual } = require("../json.js")

/** @typedef {import("../types").PartsMessage} Message */
/** @typedef {import("../json.js").Members} Part */

/**
 * A call as the page shows it, and as the chat has stored it.
 * @typedef {{ part: Part, stored?: Part }} Call
 */

/**
 * The result as it arrives at the route.
 * @param {Part} call
 */
function resultOf({ state, output = null, errorText }) {
  const result = state === "output-error" ? { state, errorText } : { state, output }
  return JSON.parse(JSON.stringify(result))
}

/**
 * Whether `addToolOutput` has written a part. It sets the unused member to `undefined`, which no
 * stored part has. So this also finds a result that equals the stored one.
 * @param {Part} part
 */
function isWrittenBySdk(part) {
  if (part.state === "output-error") return "output" in part && part.output === undefined
  return part.state === "output-available" && "errorText" in part && part.errorText === undefined
}

/**
 * The calls of the page's list by their id, oldest first.
 * @param {Message[]} stored
 * @param {Message[]} local
 */
function callsById(stored, local) {
  const storedById = new Map(stored.map((message) => [message?.id, message]))
  /** @type {Map<string, (Call & { message: Message })[]>} */
  const byId = new Map()
  for (const message of local) {
    const storedCalls = partsOf(storedById.get(message.id)).filter(isCall)
    for (const [index, part] of partsOf(message).filter(isCall).entries()) {
      const id = part.toolCallId
      const same = storedCalls[index]?.toolCallId === id ? storedCalls[index] : undefined
      byId.set(id, [...(byId.get(id) ?? []), { part, stored: same, message }])
    }
  }
  return byId
}

/**
 * Restores the results that the SDK has overwritten, and moves a result that has missed its call.
 * Any other change remains. Returns `local` itself if all results are in place.
 *
 * @param {Message[]} stored
 * @param {Message[]} local
 * @returns {Message[]}
 */
function withResultsInPlace(stored, local) {
  /** @type {Map<Part, Part>} */
  const corrections = new Map()
  for (const calls of callsById(stored, local).values()) {
    const newest = calls[calls.length - 1]
    for (const [index, { part, stored: original, message }] of calls.slice(0, -1).entries()) {
      if (!original || part === original) continue
      const result = resultOf(part)
      if (message !== newest.message && needsResult(newest.part) && isWrittenBySdk(part)) {
        corrections.set(newest.part, { ...newest.part, ...result })
        corrections.set(part, original)
      } else if (!isEqual(result, resultOf(original))) {
        const isCopy = calls.slice(index + 1).some((later) => isEqual(result, resultOf(later.part)))
        if (isCopy) corrections.set(part, original)
      }
    }
  }
  if (!corrections.size) return local
  return local.map((message) =>
    partsOf(message).some((part) => corrections.has(part))
      ? { ...message, parts: partsOf(message).map((part) => corrections.get(part) ?? part) }
      : message,
  )
}

module.exports = { withResultsInPlace }
