// Some models number their calls anew in each step, so an id is unique only within its step. The
// SDK's `addToolOutput` assumes more. It gives the result to all calls with that id, in the first
// message that has one, and in the answer that is streaming. That is no edit of the user.

import type { Message, Part } from "../../answers/message.ts"
import { isCall, needsResult, partsOf } from "../formats/ai-sdk-calls.ts"
import { isEqual } from "../json.ts"

/** A call as the page shows it, and as the chat has stored it. */
type Call = { part: Part; stored?: Part }

/** The result as it arrives at the route. */
function resultOf({ state, output = null, errorText }: Part) {
  const result = state === "output-error" ? { state, errorText } : { state, output }
  return JSON.parse(JSON.stringify(result))
}

/**
 * Whether `addToolOutput` has written a part. It sets the unused member to `undefined`, which no
 * stored part has. So this also finds a result that equals the stored one.
 */
function isWrittenBySdk(part: Part) {
  if (part.state === "output-error") return "output" in part && part.output === undefined
  return part.state === "output-available" && "errorText" in part && part.errorText === undefined
}

/** The calls of the page's list by their id, oldest first. */
function callsById(stored: Message[], local: Message[]) {
  const storedById = new Map(stored.map((message) => [message?.id, message]))
  const byId = new Map<string, (Call & { message: Message })[]>()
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
 */
export function withResultsInPlace(stored: Message[], local: Message[]): Message[] {
  const corrections = new Map<Part, Part>()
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
