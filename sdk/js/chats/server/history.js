// @ts-check
// The state of a chat at the end of its log. A cache keeps reads short, and checkpoints keep the
// log at about twice the size of its messages.
"use strict"

const { AnswerError, hasStatus } = require("../../client/error.js")
const { byteLength } = require("../../client/text.js")
const { withOverlap } = require("../deltas.js")
const { isCheckpoint, replay } = require("../records.js")
const { checkpointOf } = require("../rules.js")
const { readLog, store, trim } = require("./log.js")

/** @typedef {import("./options.js").Address} Address */
/** @typedef {import("./log.js").Tail} Tail */
/** @typedef {import("../records.js").LogRecord} LogRecord */

/**
 * The cache shares these objects, so they are never changed. `bytes` is the size of the log, and
 * `readAt` the time at which it was last read from its start.
 * @typedef {import("../records.js").Chat & Tail & { bytes: number, readAt: number }} History
 */

/** Bytes by which a log may exceed twice its messages. Short chats need no checkpoint. */
const SLACK = 32_000

/** Factor by which a log grows between two measurements of its messages. */
const GROWTH = 17 / 16

class HistoryGap extends AnswerError {
  /**
   * @param {string} url
   * @param {number} index
   */
  constructor(url, index) {
    super(
      "refused",
      `${url} has a gap: the records of message ${index + 1} were trimmed or erased. ` +
        "Restore the stream from a backup, or delete the chat. It was not changed",
    )
  }
}

/**
 * The history, unless the chat has no log. Rejects with a `HistoryGap` if records are missing.
 * @param {Address} chat
 */
async function readHistory({ cache, log }) {
  const cached = cache.get(log.url)
  const history = (cached && (await readRest(log, cached))) ?? (await readWhole(log))
  if (history && history.gap === undefined) cache.set(log.url, history)
  else cache.delete(log.url)
  if (history?.gap !== undefined) throw new HistoryGap(log.url, history.gap)
  return history
}

/**
 * @param {import("./log.js").Stream} stream
 * @returns {Promise<History | undefined>}
 */
async function readWhole(stream) {
  const log = await readLog(stream)
  if (!log) return undefined
  const { incarnation, offset, bytes } = log
  return { ...replay(log.records), incarnation, offset, bytes, readAt: performance.now() }
}

/**
 * Adds the newer records to a history, unless its end is gone.
 * @param {import("./log.js").Stream} stream
 * @param {History} known
 * @returns {Promise<History | undefined>}
 */
async function readRest(stream, known) {
  const log = await readLog(stream, known.offset)
  if (!log || (!log.records.length && log.offset !== known.offset)) return undefined
  const { incarnation, offset, records } = log
  if (!records.length) return { ...known, incarnation }
  const bytes = log.bytes + (records.some(isCheckpoint) ? 0 : known.bytes)
  return { ...known, ...replay(records, known), incarnation, offset, bytes }
}

/** @param {LogRecord} record */
const sizeOf = (record) => byteLength(JSON.stringify(record))

/** @param {number} bytes */
const stepOf = (bytes) => Math.floor(Math.log(Math.max(bytes, 1)) / Math.log(GROWTH))

/**
 * @param {number} logBytes
 * @param {number} checkpointBytes
 */
const isTooLong = (logBytes, checkpointBytes) => logBytes > 2 * checkpointBytes + SLACK

/**
 * The bytes of the messages that a record leaves in place. Its checkpoint is larger.
 * @param {History} history
 * @param {LogRecord} record
 */
const keptSize = ({ entries }, record) =>
  entries.slice(0, record.from).reduce((sum, entry) => sum + entry.size(), 0)

/**
 * Measuring may serialize the whole chat, so it needs growth, or a turn that drops messages.
 * @param {History} history
 * @param {number} bytes the size of the log with the next record
 */
function isWorthMeasuring({ last, bytes: before }, bytes) {
  if (bytes <= SLACK) return false
  if (last.kind === "edit" || last.kind === "regenerate") return true
  // Nothing is measured when a turn is stored, so its growth counts here.
  return stepOf(bytes) > stepOf(before - sizeOf(last))
}

/**
 * Appends a record that is no turn, as a checkpoint if the log has grown too long. Returns whether
 * the log still ended at `log`.
 *
 * @param {Address} chat
 * @param {History | import("./log.js").LogEnd} log only a history can have a checkpoint
 * @param {LogRecord} record
 */
async function commit(chat, log, record) {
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
      if (!(error instanceof AnswerError)) throw error
      if (hasStatus(error, 413)) chat.cache.refusedBytes = size
    }
  }
  return store(log, withOverlap(record, known))
}

/**
 * @param {Address} chat
 * @param {Tail} tail
 * @param {LogRecord} checkpoint
 */
async function appendCheckpoint(chat, tail, checkpoint) {
  if (!(await store(tail, checkpoint))) return false
  // The turn remains, so that the tab which has asked still finds its run. If the trim fails, the
  // next checkpoint covers it.
  await trim(tail.incarnation, `${tail.offset}-1`).catch(chat.answers.onError)
  return true
}

module.exports = { HistoryGap, commit, readHistory }
