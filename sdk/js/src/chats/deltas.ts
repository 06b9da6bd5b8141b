// Keeps records short on their way to a tab. A continuation stores its whole message. Its writer
// notes which part of the record is unchanged, so any worker can omit that part without reading the
// history.

import type { Message } from "../answers/message.ts"
import { isEqual, omit } from "./json.ts"
import type { Change, LogRecord } from "./records.ts"

/** The start of a record's messages that equals the chat before it. */
export interface Overlap {
  /** Whole messages. */
  messages: number
  /** Parts of the next message. */
  parts: number
  /** The length of the chat after the record. */
  length: number
}

const partsOf = (message?: Message): unknown[] =>
  Array.isArray(message?.parts) ? message.parts : []

const lengthAfter = (record: LogRecord) => record.from + record.messages.length

function commonLength(a: unknown[], b: unknown[]) {
  let length = 0
  while (length < a.length && length < b.length && isEqual(a[length], b[length])) length++
  return length
}

/**
 * Adds the member `same`, if the record repeats known messages or parts.
 * @param known the messages before the record, from any index on
 */
export function withOverlap(record: LogRecord, known: Change): LogRecord {
  if (record.from < known.from) return record
  const old = known.messages.slice(record.from - known.from)
  const messages = commonLength(old, record.messages)
  const next = record.messages[messages]
  const isSameMessage = next?.role === "assistant" && next.id === old[messages]?.id
  const parts = isSameMessage ? commonLength(partsOf(old[messages]), partsOf(next)) : 0
  if (!messages && !parts) return record
  return { ...record, same: { messages, parts, length: lengthAfter(record) } }
}

/** Omits the overlap, for a tab that has received all earlier records. */
function shorten(record: LogRecord): LogRecord & { kept?: Overlap } {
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
 * @param newest no limit if it is undefined
 */
export function clip(record: LogRecord, newest: number = Infinity): LogRecord & { skips?: true } {
  const skipped = record.messages.length - newest
  if (skipped <= 0) return record
  const messages = record.messages.slice(skipped)
  return { ...record, from: record.from + skipped, messages, skips: true }
}

/** A record as a tab receives it that has all earlier records. */
export function forTab(
  record: LogRecord,
  { takesDeltas, newest = Infinity }: { takesDeltas: boolean; newest?: number },
) {
  const short = takesDeltas ? shorten(record) : record
  return short.messages.length > newest ? clip(record, newest) : short
}

/**
 * Reverses `shorten`.
 * @param stored the messages before the record, with `undefined` for those that the tab has not
 *   loaded
 */
export function expand(record: LogRecord & { kept?: Overlap }, stored: Message[]): LogRecord {
  const { kept, from } = record
  if (!kept) return record
  const next = from + kept.messages
  const keptParts = partsOf(stored[next]).slice(0, kept.parts)
  const changed = [...record.messages]
  if (kept.parts && changed.length)
    changed[0] = stored[next] && { ...changed[0], parts: keptParts.concat(partsOf(changed[0])) }
  return { ...omit(record, "kept"), from, messages: stored.slice(from, next).concat(changed) }
}
