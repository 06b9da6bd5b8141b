// @ts-check
// The functions by which the application reads and changes a chat without a turn.
"use strict"

const { isEventStream } = require("../../answers/events.js")
const { hasStatus } = require("../../client/error.js")
const { find } = require("../../client/lives.js")
const { withOverlap } = require("../deltas.js")
const { withAnswers } = require("../pending.js")
const { draftOf, isTurn, replay, runOf } = require("../records.js")
const { decideAddition, decidePartialRemoval, decideRemoval } = require("../rules.js")
const { commit } = require("./history.js")
const { deleteRow, eraseTitles, storedRowTypes, writeRow, writeTitle } = require("./list.js")
const {
  allOf,
  append,
  createLog,
  eraseAll,
  eraseBefore,
  eraseDeleted,
  readLast,
  readLog,
  trim,
  untilDecided,
} = require("./log.js")
const { announce } = require("./new-chats.js")
const { deleteRun } = require("./runs.js")
const { readSettled } = require("./settle.js")
const { namesBelow } = require("./streams.js")

/** @typedef {import("./options.js").Address} Address */

/**
 * The messages as a tab shows them now. The cache shares them, so they must not be changed.
 * @param {Address} chat
 */
async function load(chat) {
  const { history, events = [], unsaved } = await readSettled(chat)
  const { messages, last } = replay(unsaved ? [unsaved.record] : [], history)
  if (!isTurn(last)) return withAnswers(chat.format, messages, last.answers)
  const draft = draftOf(chat.format, last)
  for (const event of events) draft.push(event)
  return [...messages.slice(0, last.place), ...draft.messages()]
}

/**
 * Enters a chat into its owner's list. Resolves to whether it has messages.
 * @param {Address} chat
 * @param {number} at
 */
async function touch(chat, at) {
  const messages = await load(chat)
  if (messages.length) await writeRow(chat, messages, at)
  return messages.length > 0
}

/**
 * Sets the title. Resolves to whether the chat exists.
 * @param {Address} chat
 * @param {string | null} title
 */
async function rename(chat, title) {
  if (!(await find(chat.log))) return false
  await writeTitle(chat, title)
  return true
}

/**
 * Adds messages without a turn. Resolves to the number of those that were new.
 * @param {Address} chat
 * @param {import("../records.js").Message[]} messages checked
 * @param {{ title?: string, at: number }} row
 */
async function add(chat, messages, { title, at }) {
  const { state, count } = await untilDecided(chat.log, async () => {
    const { history, unsaved } = await readSettled(chat)
    if (unsaved) throw unsaved.refusal
    const before = history ?? replay([])
    const record = decideAddition(chat.format, before, messages)
    if (!record) return { state: before, count: 0 }
    if (!(await (history ? commit(chat, history, record) : createLog(chat.log, record))))
      return undefined
    if (!history) announce(chat.log)
    const state = replay([record], before)
    return { state, count: state.messages.length - before.messages.length }
  })
  if (!state.messages.length) return 0
  // A repetition completes a call that has failed, but undoes no later turn or `rename`.
  const stored = count ? [] : await storedRowTypes(chat)
  if (title !== undefined && !stored.includes("title")) await writeTitle(chat, title)
  if (!stored.includes("chat")) await writeRow(chat, state.messages, at)
  return count
}

/**
 * The last answer of `keep`. Any other stream of that name is not the chat's.
 * @param {Address} chat
 */
async function findKept({ kept }) {
  const life = await find(kept)
  return life && isEventStream(life.contentType) ? life : undefined
}

/** @param {Address} chat */
const deleteKept = async (chat) => (await findKept(chat))?.delete()

/**
 * The runs that exist. A worker that dies during a claim leaves one that no record names.
 * @param {Address} chat
 */
async function listedRuns({ answers, kept }) {
  const names = await namesBelow(answers.url, { ...kept, url: `${kept.url}/runs` })
  // Other names belong to chats whose name continues this one.
  return (names ?? []).filter((name) => /^\w+$/.test(name) && name !== "history")
}

/**
 * Each stream is deleted before the one that names it, so a call that has failed can be repeated.
 * @param {Address} chat
 */
async function deleteChat(chat) {
  const [log, listed] = await Promise.all([readLast(chat.log), listedRuns(chat)])
  const runs = new Set([log ? runOf(log.last) : null, ...listed])
  await allOf([...[...runs].map((run) => deleteRun(chat, run)), deleteKept(chat)])
  await log?.life.delete()
  chat.cache.delete(chat.log.url)
  await deleteRow(chat)
  // A new question may have created the chat again, and written its row before that deletion.
  if (await find(chat.log)) await touch(chat, Date.now())
}

/**
 * Removes a message, and erases its copies. A repetition completes a call that has failed.
 * @param {Address} chat
 * @param {string} id
 */
function remove(chat, id) {
  let wasFound = false
  return untilDecided(chat.log, async () => {
    const { history, unsaved } = await readSettled(chat)
    if (unsaved) throw unsaved.refusal
    if (!history) return false
    const record = decideRemoval(history, id)
    wasFound ||= record.messages.length < history.messages.length
    const eraseRecords = await appendRemoval(chat, history, record, id)
    if (!eraseRecords) return undefined
    chat.cache.delete(chat.log.url)

    // A cluster cannot erase a stream after its deletion.
    const kept = await findKept(chat)
    const isNewest = record.end && record.reply === id
    await allOf([isNewest && eraseAll(chat.run(record.end ?? "")), kept && eraseAll(chat.kept)])
    await allOf([deleteRun(chat, runOf(record)), kept?.delete()])
    const runs = [...history.claims.values()]
      .filter(({ reply }) => reply === id)
      .map(({ run }) => chat.run(run))
    await allOf([
      eraseRecords(),
      eraseTitles(chat, record.messages),
      ...[chat.kept, ...runs].map(eraseDeleted),
    ])
    return wasFound
  })
}

/**
 * Stores a removal. Returns the function that erases the records which it replaces, or nothing if
 * the log has changed.
 *
 * @param {Address} chat
 * @param {import("./history.js").History} history
 * @param {import("../records.js").LogRecord} checkpoint
 * @param {string} id
 * @returns {Promise<(() => Promise<unknown>) | undefined>}
 */
async function appendRemoval(chat, history, checkpoint, id) {
  const known = { from: 0, messages: history.messages }
  try {
    // A cluster cannot erase what is trimmed, so the erasure comes first.
    const erase = () => eraseBefore(history).then(() => trim(history.life, history.offset))
    return (await append(history, withOverlap(checkpoint, known))) && erase
  } catch (error) {
    if (!hasStatus(error, 413)) throw error
  }
  const log = await readLog(chat.log)
  if (log?.offset !== history.offset) return undefined
  const { record, count } = decidePartialRemoval(log.records, id)
  const eraseNewest = async () => count && eraseBefore(history, { count })
  return (await append(history, withOverlap(record, known))) && eraseNewest
}

module.exports = { add, deleteChat, load, remove, rename, touch }
