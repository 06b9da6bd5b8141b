// A tab's copy of a chat: the fold of the frames that it has received.

import type { Message } from "../../answers/message.ts"
import { expand } from "../deltas.ts"
import type { Problem } from "../error.ts"
import { withAnswers } from "../pending.ts"
import {
  EMPTY,
  apply,
  draftOf,
  isTurn,
  type Change,
  type Format,
  type LogRecord as StoredRecord,
  type Turn,
} from "../records.ts"
import type { ChatDraft } from "../types.ts"

type FrameMembers = { events?: unknown[]; skips?: true; problem?: Problem }
type LogRecord = StoredRecord & FrameMembers

export interface Frame {
  records?: LogRecord[]
  offset?: string
  events?: unknown[]
  /** The end of the run, which the server has refused to store. */
  unsaved?: LogRecord
  heartbeat?: number
}

interface Run {
  turn: Turn
  /** The messages before its answer. */
  earlier: Message[]
  events: unknown[]
  draft: ChatDraft<Message>
}

/** The messages after the last one that the tab has not loaded. */
const loaded = (messages: (Message | undefined)[]) =>
  messages.slice(messages.lastIndexOf(undefined) + 1) as Message[]

export class View {
  #format
  /** With `undefined` for each message that the tab has not loaded. */
  #stored: (Message | undefined)[] = []
  #last: LogRecord = EMPTY
  #unsaved: LogRecord | undefined
  /** Undefined until the first frame. */
  offset: string | undefined
  /** The newest run whose turn this tab has seen. It may have ended. */
  run: Run | undefined

  constructor(format: Format) {
    this.#format = format
  }

  get last() {
    return this.#unsaved ?? this.#last
  }

  get running() {
    return isTurn(this.last) ? this.run : undefined
  }

  /** The answers that wait in the log for the other calls of the last message. */
  get pending() {
    return (!this.running && this.last.answers) || []
  }

  /** The messages with the pending answers. */
  messages() {
    return withAnswers(this.#format, this.messagesBeforeAnswers(), this.pending)
  }

  messagesBeforeAnswers() {
    if (this.running) return [...this.running.earlier, ...this.running.draft.messages()]
    const messages = [...this.#stored]
    if (this.#unsaved) apply(messages, this.#unsaved)
    return loaded(messages)
  }

  /** The index of the first message that the tab shows. */
  get start() {
    return this.#stored.slice(0, this.running?.turn.place).lastIndexOf(undefined) + 1
  }

  /** Inserts messages that were loaded later. They must have been read at the current offset. */
  fill({ from, messages }: Change) {
    for (const [index, message] of messages.entries()) this.#stored[from + index] ??= message
    if (this.running) this.running.earlier = loaded(this.#stored.slice(0, this.running.turn.place))
  }

  /** The parameters of a GET that continues after the last frame. */
  position() {
    return {
      ...(this.offset && { offset: this.offset }),
      ...(isTurn(this.#last) && { events: String(this.run?.events.length) }),
    }
  }

  push({ records = [], offset = this.offset, events = [], unsaved }: Frame) {
    if (records.length || events.length || unsaved) this.#unsaved = unsaved
    for (const record of records) this.#add(expand(record, this.#stored as Message[]))
    this.offset = offset
    for (const event of events) {
      this.running?.events.push(event)
      this.running?.draft.push(event)
    }
  }

  #add(record: LogRecord) {
    if (record.skips) this.#stored = Array(record.from).fill(undefined)
    apply(this.#stored, record)
    if (record.events && this.run && this.run.turn.run === record.end)
      this.run.events = record.events
    if (isTurn(record))
      this.run = {
        turn: record,
        earlier: loaded(this.#stored.slice(0, record.place)),
        events: [],
        draft: draftOf(this.#format, record),
      }
    this.#last = record
  }
}
