// @ts-check
// A tab's copy of a chat: the fold of the frames that it has received.
"use strict"

const { expand } = require("../deltas.js")
const { withAnswers } = require("../pending.js")
const { EMPTY, apply, draftOf, isTurn } = require("../records.js")

/** @typedef {import("../records.js").Message} Message */
/** @typedef {{ events?: unknown[], skips?: true, problem?: import("../error.js").Problem }} FrameMembers */
/** @typedef {import("../records.js").LogRecord & FrameMembers} LogRecord */

/**
 * @typedef {object} Frame
 * @property {LogRecord[]} [records]
 * @property {string} [offset]
 * @property {unknown[]} [events]
 * @property {LogRecord} [unsaved] the end of the run, which the server has refused to store
 * @property {number} [heartbeat]
 */

/**
 * @typedef {object} Run
 * @property {import("../records.js").Turn} turn
 * @property {Message[]} earlier the messages before its answer
 * @property {unknown[]} events
 * @property {import("../types").ChatDraft<Message>} draft
 */

/**
 * The messages after the last one that the tab has not loaded.
 * @param {any[]} messages
 * @returns {Message[]}
 */
const loaded = (messages) => messages.slice(messages.lastIndexOf(undefined) + 1)

class View {
  #format
  /**
   * With `undefined` for each message that the tab has not loaded.
   * @type {any[]}
   */
  #stored = []
  /** @type {LogRecord} */
  #last = EMPTY
  /** @type {LogRecord | undefined} */
  #unsaved
  /**
   * Undefined until the first frame.
   * @type {string | undefined}
   */
  offset
  /**
   * The newest run whose turn this tab has seen. It may have ended.
   * @type {Run | undefined}
   */
  run

  /** @param {import("../records.js").Format} format */
  constructor(format) {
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

  /**
   * Inserts messages that were loaded later. They must have been read at the current offset.
   * @param {import("../records.js").Change} earlier
   */
  fill({ from, messages }) {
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

  /** @param {Frame} frame */
  push({ records = [], offset = this.offset, events = [], unsaved }) {
    if (records.length || events.length || unsaved) this.#unsaved = unsaved
    for (const record of records) this.#add(expand(record, this.#stored))
    this.offset = offset
    for (const event of events) {
      this.running?.events.push(event)
      this.running?.draft.push(event)
    }
  }

  /** @param {LogRecord} record */
  #add(record) {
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

exports.View = View
