// The order of an owner's chats, as pure functions of the rows of their table. FORMAT.md describes
// the rows.

import type { ChatPage } from "./server/types.ts"

/** Without `value` it is a deletion. */
export type Row = {
  type: string
  key: string
  value?: object
  /** Added by the server when it folds a table. */
  headers?: { offset?: string }
}

/** The value of a row of the type `chat`. One of the type `title` has only that member. */
export type Listing = { title: string; at: number }

/** The value of the row that begins a sorted table. Positions are message numbers. */
export interface Order {
  /** The position of this row. */
  first: number
  /** The position of the newest chat. */
  chats: number
  /** The position after the oldest chat. */
  end: number
  /** The number of chats between two `cursors`. */
  stride: number
  /** The cursors of the newest chat, and of one chat after each stride. */
  cursors: string[]
  /** The cursor of the oldest chat. */
  oldest: string
}

/** A table with fewer rows needs no order, because it is read whole. */
export const STRIDE = 64

/** @param row of a chat */
export const cursorOf = ({ key, value }: Row) =>
  `${String((value as Listing).at).padStart(15, "0")} ${key}`

/** A chat's id in a filter. Without quotes it also matches a key that is stored as a number. */
export const filterValueOf = (id: string) =>
  /^(0|-?[1-9]\d{0,15})$/.test(id) ? id : JSON.stringify(id)

/** The rows of chats after a cursor, newest first. */
export const chatsAfter = (rows: Row[], after?: string | null) =>
  rows
    .filter(({ type }) => type === "chat")
    .map((row) => ({ row, cursor: cursorOf(row) }))
    .filter(({ cursor }) => !after || cursor < after)
    .sort((a, b) => (a.cursor < b.cursor ? 1 : -1))
    .map(({ row }) => row)

/**
 * The rows as a compaction writes them: the order, the titles, and then the chats.
 * @param rows without an order
 * @param first the message number that the first row will have
 */
export function sortedRows(rows: Row[], first: number, stride = STRIDE): Row[] {
  const chats = chatsAfter(rows)
  if (rows.length < stride || !chats.length) return rows
  const others = rows.filter(({ type }) => type !== "chat")
  const value: Order = {
    first,
    chats: first + 1 + others.length,
    end: first + 1 + rows.length,
    stride,
    cursors: chats.filter((_, index) => index % stride === 0).map(cursorOf),
    oldest: cursorOf(chats[chats.length - 1]),
  }
  return [{ type: "order", key: ".", value }, ...others, ...chats]
}

/** The message number from which to read the chats after a cursor. */
export function startOf({ chats, stride, cursors }: Order, after?: string | null) {
  const passed = after ? cursors.filter((cursor) => cursor >= after).length : 0
  return chats + stride * Math.max(0, passed - 1)
}

export function pageOf(rows: Row[], limit: number, after?: string | null): ChatPage {
  const titles = new Map(
    rows
      .filter(({ type }) => type === "title")
      .map(({ key, value }) => [key, (value as Listing).title]),
  )
  const chats = chatsAfter(rows, after)
  return {
    chats: chats.slice(0, limit).map(({ key: id, value }) => {
      const { title, at } = value as Listing
      return { id, title: titles.get(id) ?? title, at }
    }),
    next: chats.length > limit ? cursorOf(chats[limit - 1]) : null,
  }
}
