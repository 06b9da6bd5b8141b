// The messages that the history is known to contain, so that a request with the option
// `onlyChanges` can leave them out. No I/O.
//
// A response does not say whether the route has saved its answer. So the next request repeats a
// small turn, and after a large one the page loads the history to find out.

import type { Message } from "./message.ts"
import { partsOf } from "./unsaved.ts"

type Members = { messages: Message[]; seen: string[]; removed: string[] }

/** In characters of JSON. It is well below Express's default limit of 100 kB for a body. */
const SMALL_TURN = 16_000

/** The states of a message's tool calls, which change with each approval or result. */
const callsOf = (message: Message) =>
  partsOf(message)
    .flatMap((part) => (part?.toolCallId ? [part.state] : []))
    .join()

export class SavedMessages {
  /** The result of `callsOf` for each saved message, by id. */
  #calls
  /** The id of the page's own answer, if it was completed after these messages. */
  #completed = ""

  constructor(messages: readonly Message[]) {
    this.#calls = new Map(messages.map((message) => [message.id, callsOf(message)]))
  }

  onCompleted(id: string) {
    this.#completed = id
  }

  /** Whether the page's completed answer and its question are too large to be repeated. */
  hasLargeTurn(shown: readonly Message[]) {
    const at = shown.findIndex(({ id }) => id === this.#completed)
    return at > 0 && JSON.stringify([shown[at - 1], shown[at]]).length > SMALL_TURN
  }

  /** Reduces the members of a request to those that `mergeQuestion` needs. */
  changesIn({ messages, seen, removed }: Members): Members {
    const start = this.#startOfUnsaved(messages)
    const changes = messages.filter(({ id }, at) => at >= start || removed.includes(id))
    const affected = new Set([...removed, ...changes.map(({ id }) => id)])
    const first = seen.findIndex((id) => affected.has(id))
    return { messages: changes, seen: first < 0 ? [] : seen.slice(first), removed }
  }

  #startOfUnsaved(messages: readonly Message[]) {
    const presumed = this.hasLargeTurn(messages) ? this.#completed : undefined
    const isSaved = (message: Message) =>
      message.id === presumed || this.#calls.get(message.id) === callsOf(message)
    let start = messages.length - 1
    while (start > 0 && !isSaved(messages[start - 1])) start--
    // The route adds an answer only if it comes with its question.
    const first = messages[start]
    return first?.role === "assistant" && !this.#calls.has(first.id) ? start - 1 : start
  }
}
