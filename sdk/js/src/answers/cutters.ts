// Cuts the body of an application into the blocks that are stored. A reader never gets half an
// event or half a line.

import { byteLength, newDecoder } from "../core/text.ts"
import { wrap } from "./blocks.ts"
import { AnswerError } from "./error.ts"
import { Splitter, kindOf } from "./events.ts"

/** Bytes of one event. It is held in memory until it is complete. */
const LARGEST_EVENT = 8 << 20

/** The end of the unit that is stored whole. */
const UNIT_ENDS = { events: /(?:\r\n|\r(?!\n)|\n){2}/g, lines: /\n/g, text: /[^]{1,65536}/gu }

/** Like `Splitter`, but its blocks stand for the unchanged text. */
class ExactSplitter {
  #kind
  #held = ""
  /** The last held character, which may begin the end of an event. */
  #last = ""

  constructor(kind: keyof typeof UNIT_ENDS) {
    this.#kind = kind
  }

  get pending() {
    return this.#held.length + this.#last.length
  }

  push(piece: string) {
    const text = this.#last + piece
    const blocks = []
    let start = 0
    for (const found of text.matchAll(UNIT_ENDS[this.#kind])) {
      const unit = this.#held + text.slice(start, (start = found.index + found[0].length))
      const isPlain = this.#kind === "events" && !/^(:|\n|\ufeff|event: streamkeeper)|\r/.test(unit)
      blocks.push(isPlain ? unit.slice(0, -1) : wrap(unit))
      this.#held = ""
    }
    this.#held += text.slice(start, -1)
    this.#last = text.slice(start).slice(-1)
    return blocks
  }

  end() {
    return this.pending ? [wrap(this.#held + this.#last)] : []
  }
}

export class Cutter {
  #decoder = newDecoder()
  #splitter
  #dropsMark
  #hasBlock = false

  /** @param exactType the content type of an exact answer */
  constructor(exactType?: string) {
    const kind = exactType && kindOf(exactType)
    this.#splitter = kind ? new ExactSplitter(kind) : new Splitter()
    this.#dropsMark = !kind
  }

  /** Whether all text so far is held back. */
  get isUnframed() {
    return !this.#hasBlock && this.#splitter.pending > 0
  }

  push(piece: Uint8Array | string, emit: (block: string) => void) {
    const bytes = typeof piece === "string" ? new TextEncoder().encode(piece) : piece
    let text = this.#decoder.decode(bytes, { stream: true })
    if (this.#dropsMark && text) [text, this.#dropsMark] = [text.replace(/^\ufeff/, ""), false]
    const blocks = this.#splitter.push(text)
    // An event that is too large has its own error.
    this.#hasBlock ||= blocks.length > 0 || this.#splitter.pending > LARGEST_EVENT
    for (const block of blocks) emit(checked(block))
    checkLength(this.#splitter.pending)
  }

  end(emit: (block: string) => void) {
    this.push(this.#decoder.decode(), emit)
    const isCut = this.#splitter instanceof Splitter && this.#splitter.isCut
    this.#hasBlock = true
    const blocks = this.#splitter.end().map(checked)
    if (isCut)
      throw new AnswerError(
        "not_event_stream",
        "the body has ended inside a `data` line. That event was dropped",
      )
    for (const block of blocks) emit(block)
  }
}

function checkLength(length: number) {
  if (length > LARGEST_EVENT)
    throw new AnswerError("event_too_large", `an event has more than ${LARGEST_EVENT} bytes`)
}

/** Checks the size of a block. Each of its code units has at most three bytes. */
function checked(block: string) {
  if (3 * block.length > LARGEST_EVENT) checkLength(byteLength(block))
  return block
}
