// The state of a chat at the end of its log. A cache keeps reads short, and checkpoints keep the
// log at about twice the size of its messages.

import type { Stream } from "../../core/credentials.ts"
import { Failure, hasStatus } from "../../core/failure.ts"
import { byteLength } from "../../core/text.ts"
import { withOverlap } from "../deltas.ts"
import { isCheckpoint, replay, type Chat, type LogRecord } from "../records.ts"
import { checkpointOf } from "../rules.ts"
import { readLog, store, trim, type LogEnd, type Tail } from "./log.ts"
import type { Address } from "./options.ts"

/**
 * The cache shares these objects, so they are never changed. `bytes` is the size of the log, and
 * `readAt` the time at which it was last read from its start.
 */
export type History = Chat & Tail & { bytes: number; readAt: number }

/** Bytes by which a log may exceed twice its messages. Short chats need no checkpoint. */
const SLACK = 32_000

/** Factor by which a log grows between two measurements of its messages. */
const GROWTH = 17 / 16

export class HistoryGap extends Failure {
  constructor(url: string, index: number) {
    super(
      "refused",
      `${url} has a gap: the records of message ${index + 1} were trimmed or erased. ` +
        "Restore the stream from a backup, or delete the chat. It was not changed",
    )
  }
}

/** The history, unless the chat has no log. Rejects with a `HistoryGap` if records are missing. */
export async function readHistory({ cache, log }: Address) {
  const cached = cache.get(log.url)
  const history = (cached && (await readRest(log, cached))) ?? (await readWhole(log))
  if (history && history.gap === undefined) cache.set(log.url, history)
  else cache.delete(log.url)
  if (history?.gap !== undefined) throw new HistoryGap(log.url, history.gap)
  return history
}

async function readWhole(stream: Stream): Promise<History | undefined> {
  const log = await readLog(stream)
  if (!log) return undefined
  const { incarnation, offset, bytes } = log
  return { ...replay(log.records), incarnation, offset, bytes, readAt: performance.now() }
}

/** Adds the newer records to a history, unless its end is gone. */
async function readRest(stream: Stream, known: History): Promise<History | undefined> {
  const log = await readLog(stream, known.offset)
  if (!log || (!log.records.length && log.offset !== known.offset)) return undefined
  const { incarnation, offset, records } = log
  if (!records.length) return { ...known, incarnation }
  const bytes = log.bytes + (records.some(isCheckpoint) ? 0 : known.bytes)
  return { ...known, ...replay(records, known), incarnation, offset, bytes }
}

const sizeOf = (record: LogRecord) => byteLength(JSON.stringify(record))

const stepOf = (bytes: number) => Math.floor(Math.log(Math.max(bytes, 1)) / Math.log(GROWTH))

const isTooLong = (logBytes: number, checkpointBytes: number) =>
  logBytes > 2 * checkpointBytes + SLACK

/** The bytes of the messages that a record leaves in place. Its checkpoint is larger. */
const keptSize = ({ entries }: History, record: LogRecord) =>
  entries.slice(0, record.from).reduce((sum, entry) => sum + entry.size(), 0)

/**
 * Measuring may serialize the whole chat, so it needs growth, or a turn that drops messages.
 * @param bytes the size of the log with the next record
 */
function isWorthMeasuring({ last, bytes: before }: History, bytes: number) {
  if (bytes <= SLACK) return false
  if (last.kind === "edit" || last.kind === "regenerate") return true
  // Nothing is measured when a turn is stored, so its growth counts here.
  return stepOf(bytes) > stepOf(before - sizeOf(last))
}

/**
 * Appends a record that is no turn, as a checkpoint if the log has grown too long. Returns whether
 * the log still ended at `log`.
 * @param log only a history can have a checkpoint
 */
export async function commit(chat: Address, log: History | LogEnd, record: LogRecord) {
  if (!("messages" in log)) return store(log, withOverlap(record, log.last))
  const known = { from: 0, messages: log.messages }
  const bytes = log.bytes + sizeOf(record)
  const mayBeDue = isWorthMeasuring(log, bytes) && isTooLong(bytes, keptSize(log, record))
  const checkpoint = mayBeDue ? checkpointOf(log, record) : undefined
  const size = checkpoint ? sizeOf(checkpoint) : Infinity
  if (checkpoint && isTooLong(bytes, size) && size < chat.cache.refusedBytes) {
    try {
      return await appendCheckpoint(chat, log, withOverlap(checkpoint, known))
    } catch (error) {
      // The record itself is smaller, so the server may still accept it.
      if (!(error instanceof Failure)) throw error
      if (hasStatus(error, 413)) chat.cache.refusedBytes = size
    }
  }
  return store(log, withOverlap(record, known))
}

async function appendCheckpoint(chat: Address, tail: Tail, checkpoint: LogRecord) {
  if (!(await store(tail, checkpoint))) return false
  // The turn remains, so that the tab which has asked still finds its run. If the trim fails, the
  // next checkpoint covers it.
  await trim(tail.incarnation, `${tail.offset}-1`).catch(chat.answers.onError)
  return true
}
