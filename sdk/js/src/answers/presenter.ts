// Turns the stored text of an answer into the text that a client gets.

import { HEARTBEAT, OPENER, UNSTORED, endingOf, parseDirective, parsed, unwrap } from "./blocks.ts"
import { asError, detect, lastBlocks, lastChunk, type Ending } from "./endings.ts"
import { Splitter, hasId, isEvent, kindOf } from "./events.ts"
import type { AnswerFormat } from "./types.ts"

/** Stands for the number in the id of a last event whose position differs between clients. */
export const END = "end"

/** The start of the first line that belongs to a complete event and is no comment. */
const FIRST_FIELD = /(?<![^\n])(?=[^:\r\n][^]*\n\r?\n)/

/** The id of an event that has none of its own. */
export const eventId = (incarnation: string | undefined, number: number | typeof END) =>
  `${incarnation}:${number}`

/** Text that keeps a connection open and that clients ignore. */
export const keepAliveOf = (exactType: string | undefined) =>
  exactType
    ? { events: `${HEARTBEAT}\n`, lines: "\n", text: "" }[kindOf(exactType) ?? "text"]
    : HEARTBEAT

export class Presenter {
  format
  #splitter = new Splitter()
  #id
  #seen
  #isIdFirst
  #isAhead
  #marksUnstored
  #ownLastEvent
  #count = 0
  /** Whether the client has received a last event in place of the stored one. */
  #hasEnded = false
  /** Whether that event is the application's, which its client understands. */
  #hasOwnEnd = false
  #openers = 0
  #exactKind: ReturnType<typeof kindOf>
  /** The last event, once it has come. */
  ending: Ending | undefined
  /** Whether the writer was asked to end the answer. */
  isEnding = false
  /** Whether an exact answer has shown nothing of its type. Its client may expect text. */
  #isUntyped

  /** @param answer with `isAhead`, `seen` may exceed the stored events */
  constructor(answer: {
    id?: string
    format?: AnswerFormat
    exact?: boolean
    exactType?: string
    seen?: number
    isIdFirst?: boolean
    isAhead?: boolean
    marksUnstored?: boolean
    lastEvent?: (ending: Ending) => string | undefined
  }) {
    const { id, format, exact, exactType, seen = 0, isIdFirst, isAhead, lastEvent } = answer
    this.#isAhead = isAhead
    this.#marksUnstored = answer.marksUnstored
    this.#ownLastEvent = lastEvent
    this.#id = id
    this.#seen = seen
    this.#isIdFirst = isIdFirst
    this.#exactKind = exactType ? kindOf(exactType) : exact ? "events" : undefined
    this.#isUntyped = Boolean(exact && !exactType && !format)
    this.format = format
  }

  get hasEvents() {
    return (this.#exactKind ?? "events") === "events"
  }

  get isExact() {
    return Boolean(this.#exactKind)
  }

  /** Whether the client has received the application's last event. */
  get hasOwnEnd() {
    return this.#hasOwnEnd
  }

  /** Whether the client may not understand a last event. */
  get mayBeText() {
    return !this.#hasOwnEnd && (!this.hasEvents || this.#isUntyped)
  }

  /** Whether the client has events that the stored text has not reached. */
  get isClientAhead() {
    return Boolean(this.#isAhead) && !this.#hasEnded && this.#count < this.#seen
  }

  push(text: string) {
    let shown = ""
    for (const block of this.#splitter.push(text)) shown += this.pushBlock(block)
    return shown
  }

  pushBlock(block: string) {
    if (this.#hasEnded) return ""
    return block[0] === ":" ? this.#commented(block) : this.#event(block)
  }

  /** The text of an ending that is not stored. It has no id. */
  end(ending: Ending) {
    return this.ending ? "" : this.#marked(this.#last(ending))
  }

  /** The last event for a client that has text which was never stored. */
  endUnstored() {
    return this.#marked(this.#last(asError(this.ending), eventId(this.#id, END)))
  }

  /**
   * An exact last event has no comment by which `resumableFetch` could recognize a repetition. The
   * mark is inside the event, so a broken connection cannot separate them.
   */
  #marked(last: string) {
    const needsMark = this.#marksUnstored && this.#exactKind === "events"
    return needsMark ? last.replace(FIRST_FIELD, UNSTORED) : last
  }

  #last(ending: Ending, id?: string) {
    const own = this.#ownLastEvent?.(ending)
    this.ending = ending
    this.#hasEnded = true
    this.#hasOwnEnd = Boolean(own)
    if (own && this.#exactKind) return own
    if (!this.hasEvents) return this.#lastLine(ending)
    const blocks = own
      ? new Splitter().push(`: streamkeeper ${ending}\n${own.trimStart()}\n\n`)
      : lastBlocks(ending, this.format)
    const text = blocks.map((block) => this.#withId(block, id)).join("")
    return this.#exactKind ? text.slice(text.indexOf("\n") + 1) : text
  }

  #lastLine(ending: Ending) {
    return this.#exactKind === "lines" ? `${JSON.stringify(lastChunk(ending))}\n` : ""
  }

  #commented(block: string) {
    // The first client may get the opener before it is stored.
    if (block === OPENER && this.#openers++) return ""
    const [word, value = ""] = parseDirective(block)
    if (word === "exact") {
      this.#exactKind = kindOf(value)
      this.#isUntyped = false
    }
    if (word === "ending") this.isEnding = true
    if (word === "exact" || word === "ending" || word === "note") return ""
    const ending = isEvent(block) ? endingOf(block) : undefined
    this.ending ??= ending
    if (ending && this.isClientAhead) return this.endUnstored()
    // This event gets the id `end`, so that a client which reconnects receives nothing more. With
    // a numbered id it could receive a second, different ending: text that ran ahead may never be
    // stored, and the application may build another last event.
    if (ending && (this.#isAhead || this.#ownLastEvent))
      return this.#marked(this.#last(ending, eventId(this.#id, END)))
    // A comment joins the next event: after an id, OpenAI's Python SDK takes the empty line of a
    // comment for an event.
    if (!this.#exactKind) return isEvent(block) ? this.#event(block) : block
    if (ending && !this.hasEvents) return this.#lastLine(ending)
    return isEvent(block) ? this.#event(ending ? block.slice(block.indexOf("\n") + 1) : block) : ""
  }

  #event(block: string) {
    if (!this.hasEvents) return this.ending ? "" : unwrap(block)
    if (!this.ending) this.#isUntyped = false
    this.format ??= detect([this.#exactKind ? parsed(block) : block])
    if (++this.#count <= this.#seen) return ""
    if (this.#exactKind) return unwrap(block)
    return this.#withId(block, eventId(this.#id, this.#count))
  }

  #withId(block: string, id: string | undefined) {
    const line = !id || this.#exactKind || hasId(block) ? "" : `id: ${id}\n`
    return this.#isIdFirst || this.format === "ag-ui" ? `${line}${block}\n` : `${block}${line}\n`
  }
}
