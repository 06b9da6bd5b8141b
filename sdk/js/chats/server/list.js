// @ts-check
// The list of an owner's chats. A row is written after the turn that it describes, so the list
// shows only stored turns, and a refused row blocks no turn.
"use strict"

const { spareOf } = require("../../answers/names.js")
const { hasStatus } = require("../../client/error.js")
const { find } = require("../../client/lives.js")
const { filterValueOf, pageOf } = require("../order.js")
const { titleOf } = require("../rules.js")
const { eraseBefore, eraseDeleted } = require("./log.js")
const { invalidOption } = require("./options.js")
const { keepSorted, readRowsOfChat, readRowsOfPage } = require("./sorted.js")
const {
  changeRows,
  compact,
  dropOutdated,
  measure,
  readTable,
  trimOutdated,
} = require("./table.js")

/** @typedef {import("./options.js").Address} Address */
/** @typedef {import("../records.js").Message} Message */

const PAGE = { usual: 50, largest: 1000 }

/**
 * @param {Address} chat
 * @param {Message[]} messages
 * @param {number} at
 */
const rowOf = ({ id, format }, messages, at) => ({
  type: "chat",
  key: id,
  value: { title: titleOf(format, messages), at },
})

/**
 * Selects all changes of a chat's row.
 * @param {Address} chat
 */
const selectionOf = ({ id }) => ({ where: `key=${filterValueOf(id)}` })

/**
 * Compacts the table after a change, if that is due. A failure only goes to `onError`.
 * @param {Address} chat
 * @param {{ isAfterDeletion: boolean }} occasion
 */
async function tidy({ list, answers }, occasion) {
  try {
    const size = await measure(list)
    await keepSorted(list, size)
    await dropOutdated(list, size, occasion)
  } catch (error) {
    answers.onError(error)
  }
}

/**
 * @param {Address} chat
 * @param {Message[]} messages
 * @param {number} at
 */
async function writeRow(chat, messages, at) {
  await changeRows(chat.list, [rowOf(chat, messages, at)])
  const [log] = await Promise.all([find(chat.log), tidy(chat, { isAfterDeletion: false })])
  // A deletion of the chat may have overtaken the row.
  if (!log) await deleteRow(chat)
}

/**
 * A title that was set is a row of its own, so no turn overwrites it.
 * @param {Address} chat
 * @param {string | null} title null returns to the start of the first question
 */
async function writeTitle(chat, title) {
  const value = title === null ? undefined : { title }
  await changeRows(chat.list, [{ type: "title", key: chat.id, value }])
  // A deletion of the chat may have overtaken the row.
  if (!(await find(chat.log))) await deleteRow(chat)
}

/**
 * The types of the rows that a chat has.
 * @param {Address} chat
 */
const storedRowTypes = async ({ list, id }) =>
  (await readRowsOfChat(list, id)).map(({ type }) => type)

/** @param {Address} chat */
async function eraseSpareRows(chat) {
  const incarnation = await find(spareOf(chat.list))
  if (incarnation) await eraseBefore({ incarnation, offset: incarnation.offset }, selectionOf(chat))
}

/** @param {Address} chat */
async function deleteRow(chat) {
  try {
    await changeRows(
      chat.list,
      ["chat", "title"].map((type) => ({ type, key: chat.id })),
    )
  } catch (error) {
    // An erasure also removes the row, and needs no room.
    const incarnation = hasStatus(error, 507) && (await find(chat.list))
    if (!incarnation) throw error
    await eraseSpareRows(chat)
    await eraseBefore({ incarnation, offset: incarnation.offset }, selectionOf(chat))
    // Erased changes count until they are trimmed.
    await trimOutdated(chat.list)
  }
  await tidy(chat, { isAfterDeletion: true })
}

/**
 * Erases all titles that a chat has had. Its current rows are written again first.
 * @param {Address} chat
 * @param {Message[]} messages
 */
async function eraseTitles(chat, messages) {
  const { rows, stored, spare } = await readTable(chat.list)
  if (!stored) return
  const changes = rows
    .filter(({ key }) => key === chat.id)
    .map((row) => (row.type === "chat" ? rowOf(chat, messages, row.value.at) : row))
  const isCompacted = spare && (await compact(chat.list, changes))
  if (!isCompacted && changes.length) await changeRows(chat.list, changes)
  if (spare && !isCompacted) await eraseSpareRows(chat)
  await Promise.all([eraseBefore(stored, selectionOf(chat)), eraseDeleted(spareOf(chat.list))])
}

/**
 * @param {import("../../client/request.js").Stream} list
 * @param {import("../index").ListOptions} options
 * @returns {Promise<import("../index").ChatPage>}
 */
async function readList(list, { limit = PAGE.usual, after }) {
  if (!Number.isInteger(limit) || limit < 1 || limit > PAGE.largest)
    throw invalidOption(`\`limit\` must be a whole number from 1 to ${PAGE.largest}, not ${limit}`)
  const rows = (await readRowsOfPage(list, limit, after)) ?? (await readTable(list)).rows
  return pageOf(rows, limit, after)
}

module.exports = { deleteRow, eraseTitles, readList, storedRowTypes, writeRow, writeTitle }
