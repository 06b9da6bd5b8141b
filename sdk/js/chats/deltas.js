// @ts-check
// Keeps records short on their way to a tab. A continuation stores its whole message. Its writer
// notes which part of the record is unchanged, so any worker can omit that part without reading the
// history.
"use strict"

const { isEqual, omit } = require("./json.js")

/** @typedef {import("./records.js").LogRecord} LogRecord */

/**
 * The start of a record's messages that equals the chat before it.
 *
 * @typedef {object} Overlap
 * @property {number} messages whole messages
 * @property {number} parts parts of the next message
 * @property {number} length of the chat after the record
 */

/**
 * @param {any} message
 * @returns {unknown[]}
 */
const partsOf = (message) => (Array.isArray(message?.parts) ? message.parts : [])

/** @param {LogRecord} record */
const lengthAfter = (record) => record.from + record.messages.length

/**
 * @param {unknown[]} a
 * @param {unknown[]} b
 */
function commonLength(a, b) {
  let length = 0
  while (length < a.length && length < b.length && isEqual(a[length], b[length])) length++
  return length
}

/**
 * Adds the member `same`, if the record repeats known messages or parts.
 * @param {LogRecord} record
 * @param {import("./records.js").Change} known the messages before the record, from any index on
 * @returns {LogRecord}
 */
function withOverlap(record, known) {
  if (record.from < known.from) return record
  const old = known.messages.slice(record.from - known.from)
  const messages = commonLength(old, record.messages)
  const next = record.messages[messages]
  const isSameMessage = next?.role === "assistant" && next.id === old[messages]?.id
  const parts = isSameMessage ? commonLength(partsOf(old[messages]), partsOf(next)) : 0
  if (!messages && !parts) return record
  return { ...record, same: { messages, parts, length: lengthAfter(record) } }
}

/**
 * Omits the overlap, for a tab that has received all earlier records.
 * @param {LogRecord} record
 * @returns {LogRecord & { kept?: Overlap }}
 */
function shorten(record) {
  const { same } = record
  // A stored removal may have the `same` of the previous record, although it shortens the chat.
  if (same?.length !== lengthAfter(record)) return record
  const messages = record.messages
    .slice(same.messages)
    .map((message, index) =>
      index === 0 && same.parts
        ? { ...message, parts: partsOf(message).slice(same.parts) }
        : message,
    )
  return { ...record, messages, kept: same }
}

/**
 * Omits all but the newest messages, for a tab that loads earlier ones on demand.
 * @param {LogRecord} record
 * @param {number} [newest] no limit if it is undefined
 * @returns {LogRecord & { skips?: true }}
 */
function clip(record, newest = Infinity) {
  const skipped = record.messages.length - newest
  if (skipped <= 0) return record
  const messages = record.messages.slice(skipped)
  return { ...record, from: record.from + skipped, messages, skips: true }
}

/**
 * A record as a tab receives it that has all earlier records.
 * @param {LogRecord} record
 * @param {{ takesDeltas: boolean, newest?: number }} tab
 */
function forTab(record, { takesDeltas, newest = Infinity }) {
  const short = takesDeltas ? shorten(record) : record
  return short.messages.length > newest ? clip(record, newest) : short
}

/**
 * Reverses `shorten`.
 * @param {LogRecord & { kept?: Overlap }} record
 * @param {import("./records.js").Message[]} stored the messages before the record, with `undefined`
 *   for those that the tab has not loaded
 * @returns {LogRecord}
 */
function expand(record, stored) {
  const { kept, from } = record
  if (!kept) return record
  const next = from + kept.messages
  const keptParts = partsOf(stored[next]).slice(0, kept.parts)
  /** @type {any[]} */
  const changed = [...record.messages]
  if (kept.parts && changed.length)
    changed[0] = stored[next] && { ...changed[0], parts: keptParts.concat(partsOf(changed[0])) }
  return { ...omit(record, "kept"), from, messages: stored.slice(from, next).concat(changed) }
}

module.exports = { clip, expand, forTab, withOverlap }
