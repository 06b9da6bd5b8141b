// @ts-check
// The order of an owner's chats, as pure functions of the rows of their table. FORMAT.md describes
// the rows.
"use strict"

/** @typedef {{ type: string, key: string, value?: any }} Row Without `value` it is a deletion. */

/**
 * The value of the row that begins a sorted table. Positions are message numbers.
 *
 * @typedef {object} Order
 * @property {number} first the position of this row
 * @property {number} chats the position of the newest chat
 * @property {number} end the position after the oldest chat
 * @property {number} stride the number of chats between two `cursors`
 * @property {string[]} cursors of the newest chat, and of one chat after each stride
 * @property {string} oldest the cursor of the oldest chat
 */

/** A table with fewer rows needs no order, because it is read whole. */
const STRIDE = 64

/** @param {Row} row of a chat */
const cursorOf = ({ key, value }) => `${String(value.at).padStart(15, "0")} ${key}`

/**
 * A chat's id in a filter. Without quotes it also matches a key that is stored as a number.
 * @param {string} id
 */
const filterValueOf = (id) => (/^(0|-?[1-9]\d{0,15})$/.test(id) ? id : JSON.stringify(id))

/**
 * The rows of chats after a cursor, newest first.
 * @param {Row[]} rows
 * @param {string | null} [after]
 */
const chatsAfter = (rows, after) =>
  rows
    .filter(({ type }) => type === "chat")
    .map((row) => ({ row, cursor: cursorOf(row) }))
    .filter(({ cursor }) => !after || cursor < after)
    .sort((a, b) => (a.cursor < b.cursor ? 1 : -1))
    .map(({ row }) => row)

/**
 * The rows as a compaction writes them: the order, the titles, and then the chats.
 * @param {Row[]} rows without an order
 * @param {number} first the message number that the first row will have
 * @returns {Row[]}
 */
function sortedRows(rows, first, stride = STRIDE) {
  const chats = chatsAfter(rows)
  if (rows.length < stride || !chats.length) return rows
  const others = rows.filter(({ type }) => type !== "chat")
  /** @type {Order} */
  const value = {
    first,
    chats: first + 1 + others.length,
    end: first + 1 + rows.length,
    stride,
    cursors: chats.filter((_, index) => index % stride === 0).map(cursorOf),
    oldest: cursorOf(chats[chats.length - 1]),
  }
  return [{ type: "order", key: ".", value }, ...others, ...chats]
}

/**
 * The message number from which to read the chats after a cursor.
 * @param {Order} order
 * @param {string | null} [after]
 */
function startOf({ chats, stride, cursors }, after) {
  const passed = after ? cursors.filter((cursor) => cursor >= after).length : 0
  return chats + stride * Math.max(0, passed - 1)
}

/**
 * @param {Row[]} rows
 * @param {number} limit
 * @param {string | null} [after]
 * @returns {import("./index").ChatPage}
 */
function pageOf(rows, limit, after) {
  const titles = new Map(
    rows.filter(({ type }) => type === "title").map(({ key, value }) => [key, value.title]),
  )
  const chats = chatsAfter(rows, after)
  return {
    chats: chats
      .slice(0, limit)
      .map(({ key: id, value }) => ({ id, title: titles.get(id) ?? value.title, at: value.at })),
    next: chats.length > limit ? cursorOf(chats[limit - 1]) : null,
  }
}

module.exports = { STRIDE, chatsAfter, cursorOf, filterValueOf, pageOf, sortedRows, startOf }
