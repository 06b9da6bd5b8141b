// What turns derive from each earlier message. It is computed once, at its first use.

import type { Message } from "../answers/message.ts"
import { byteLength } from "../core/text.ts"
import { isEqual } from "./json.ts"
import { withQuotes } from "./quotes.ts"
import type { Format } from "./records.ts"

/**
 * A stored message and its forms. The states of a chat share it while they contain the message.
 * A chat has one format, whose methods are pure, so a form never becomes outdated.
 */
export class Entry {
  #message
  #repaired: Message | undefined
  #prompt: Message[] | undefined
  #size: number | undefined

  constructor(message: Message) {
    this.#message = message
  }

  /** The message without open parts. It is the stored object if that has none. */
  repaired(format: Format): Message {
    if (this.#repaired) return this.#repaired
    const repaired = format.repair(this.#message)
    return (this.#repaired = isEqual(repaired, this.#message) ? this.#message : repaired)
  }

  /** The message as the model receives it. Empty if nothing remains of it. */
  prompt({ forModel }: Format) {
    this.#prompt ??= withQuotes(this.#message).flatMap((it) => forModel?.(it) ?? [it])
    return this.#prompt
  }

  /** The bytes of the message in a record. */
  size() {
    this.#size ??= byteLength(JSON.stringify(this.#message))
    return this.#size
  }
}
