// @ts-check
// Takes a claimed run, calls the application's model, and stores its answer.
"use strict"

const { Recording } = require("../../answers/recording.js")
const { hasStatus } = require("../../client/error.js")
const { find } = require("../../client/lives.js")
const { copyOf, isEqual } = require("../json.js")
const { metadataOf } = require("../metadata.js")
const { isTurn, markUnexplained, promptOf } = require("../records.js")
const { readHistory } = require("./history.js")
const { FULL } = require("./http.js")
const { readLog } = require("./log.js")
const { addressOf, duringRun, idsOf } = require("./options.js")
const { deleteRun, endRun, readRun } = require("./runs.js")
const { appendEnd, reportDeleted, reportEnd } = require("./settle.js")
const { sourceOf, withMetadataOf } = require("./source.js")

/** @typedef {import("./options.js").Address} Address */
/** @typedef {import("./history.js").History} History */
/** @typedef {import("../../client/lives.js").Incarnation} Incarnation */
/** @typedef {import("../records.js").Turn} Turn */
/** @typedef {import("../index").ChatAnswer<any>} Answer */

/**
 * Resolves to the ending when that is in the log, or to null if the run was taken or has ended.
 *
 * @param {Address} address
 * @param {History} history whose last record is the turn
 * @param {Incarnation} incarnation of the run
 * @param {Record<string, unknown>} body
 * @param {Answer} answer
 * @param {Promise<Incarnation | undefined>} [opening] the run, if its claim has opened it.
 *   Otherwise the model waits for the first append, which shows that no other job has taken the run
 */
async function write(address, history, incarnation, body, answer, opening) {
  const turn = /** @type {Turn} */ (history.last)
  const { retryMs } = address.answers
  const chat = duringRun(addressOf(address, address.name, retryMs), turn)
  let isFull = false
  const onError = (/** @type {unknown} */ error) => {
    isFull ||= hasStatus(error, 507)
    chat.answers.onError(error)
  }
  /** @type {ReturnType<typeof sourceOf> | undefined} */
  let source
  /** @type {unknown} */
  let metadata
  /** @param {string} given */
  function map(given) {
    const block = source?.framing?.convert(given) ?? given
    metadata = withMetadataOf(metadata, block)
    return block
  }
  const recording = new Recording({ ...chat.answers, onError }, { name: chat.name, map })
  const opened = await opening
  const stream = (opened ?? incarnation).retrying(retryMs)
  if (!(await recording.begin(stream, { isOpened: Boolean(opened) }))) return null

  // The application may change its messages.
  const prompt = promptOf(chat.format, history, turn)
  const messages = copyOf(markUnexplained(prompt, history))
  const { signal } = recording
  Promise.resolve({ kind: turn.kind, messages, body, signal, ...idsOf(chat, turn) })
    .then(answer)
    .then((result) => recording.record((source = sourceOf(result, chat.format)).response))
    .catch((error) => recording.fail(error))
  // A function that ignores its signal must not delay the end.
  const reason = await recording.ended

  const run = await readRun(chat, turn.run)
  run?.giveUp(reason === "interrupted" || reason === "unavailable" ? "interrupted" : "failed")
  const log = { ...history, incarnation: history.incarnation.retrying(retryMs) }
  const settled = await appendEnd(chat, log, run, { reason: isFull ? FULL : undefined, metadata })
  if (settled.refusal) throw settled.refusal
  if (settled.isAppended) return settled.record.how

  // The other worker has seen only the events that were stored before its stop.
  const isReported = run && isEqual(metadata, metadataOf(run.events))
  const end = isReported ? undefined : await readEnd(chat, history)
  if (end && end.how !== "done" && metadata !== undefined) await reportEnd(chat, end, metadata)
  if ((await find(chat.log))?.id !== history.incarnation.id) {
    if (!end) await reportDeleted(chat, turn, metadata)
    // The chat may have been deleted at the moment of the claim.
    await deleteRun(chat, turn.run)
  }
  return settled.record.how
}

/**
 * The end that another worker has stored for a turn, if the log still contains it.
 * @param {Address} chat
 * @param {History} history whose last record is the turn
 */
async function readEnd(chat, { offset, last }) {
  const record = (await readLog(chat.log, offset))?.records[0]
  return record?.end === last.run ? record : undefined
}

/**
 * Reports that a turn has lost its writer, and ends it at once if its run is empty. Never rejects.
 * @param {Address} address
 * @param {History} history whose last record is the turn
 * @param {unknown} error
 */
async function abandon(address, history, error) {
  const turn = /** @type {Turn} */ (history.last)
  const chat = duringRun(address, turn)
  chat.answers.onError(error)
  try {
    // A queue may have the job in spite of its error, so a run with data is left to its writer.
    const found = await readRun(chat, turn.run)
    if (!found?.isEmpty || found.hasEnded) return
    const run = await endRun(chat, turn, found, "failed")
    if (run?.hasEnded)
      await appendEnd(chat, history, run, { reason: hasStatus(error, 507) ? FULL : undefined })
  } catch (cause) {
    chat.answers.onError(cause)
  }
}

/**
 * Writes a queued run.
 * @param {Address} chat
 * @param {import("../index").ChatJob} job
 * @param {Answer} answer
 */
async function writeJob(chat, { run, body = {} }, answer) {
  const [history, incarnation] = await Promise.all([readHistory(chat), find(chat.run(run))])
  if (!incarnation || !history || !isTurn(history.last) || history.last.run !== run) return null
  return write(chat, history, incarnation, body, answer)
}

module.exports = { abandon, write, writeJob }
