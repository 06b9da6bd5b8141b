// A question closes the open calls before it, but their tools may still run in the browser. The SDK
// then shows a result that the chat cannot store.

import type { Message } from "../../answers/message.ts"
import { ChatError } from "../error.ts"
import { isCall, isOpenCall, partsOf } from "../formats/ai-sdk-calls.ts"
import { lacksResult } from "../formats/ai-sdk-repair.ts"

const TOO_LATE = "The result of a tool arrived after the next message. It was not stored."

export class LateResults {
  /** The ids of the calls that the page has shown as open, by the id of their message. */
  #open = new Map<string, Set<string | undefined>>()

  /**
   * Notes the open calls of the newest message. Those that a stop has closed are forgotten, because
   * the user expects no result.
   */
  watch(message: Message | undefined) {
    if (!message) return
    const calls = partsOf(message).filter(isOpenCall)
    if (calls.length) this.#open.set(message.id, new Set(calls.map((call) => call.toolCallId)))
    else this.#open.delete(message.id)
  }

  /** Whether a late result may still arrive. */
  isExpected(stored: Message[]) {
    return this.#closedCalls(stored).length > 0
  }

  /** The error for the late results in the page's list, if there are any. */
  refusalOf(stored: Message[], local: Message[]) {
    const hasLateResult = this.#closedCalls(stored).some(({ id, index }) => {
      const call = partsOf(local.find((message) => message.id === id)).filter(isCall)[index]
      return ["output-available", "output-error"].includes(call?.state ?? "") && !lacksResult(call)
    })
    return hasLateResult ? new ChatError("stale", TOO_LATE) : undefined
  }

  /**
   * The watched calls that a later message has closed: the id of their message, and their index.
   */
  #closedCalls(stored: Message[]) {
    return stored.slice(0, -1).flatMap((message) => {
      const watched = this.#open.get(message?.id)
      const calls = watched ? partsOf(message).filter(isCall) : []
      return calls.flatMap((call, index) =>
        watched?.has(call.toolCallId) && lacksResult(call) ? [{ id: message.id, index }] : [],
      )
    })
  }
}
