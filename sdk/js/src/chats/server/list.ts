// The list of an owner's chats. A row is written after the turn that it describes, so the list
// shows only stored turns, and a refused row blocks no turn.

import type { Message } from "../../answers/message.ts"
import { spareOf } from "../../answers/names.ts"
import type { Stream } from "../../core/credentials.ts"
import { hasStatus } from "../../core/failure.ts"
import { find } from "../../core/incarnation.ts"
import { filterValueOf, pageOf, type Listing } from "../order.ts"
import { titleOf } from "../rules.ts"
import { eraseBefore, eraseDeleted } from "./log.ts"
import { invalidOption, type Address } from "./options.ts"
import { keepSorted, readRowsOfChat, readRowsOfPage } from "./sorted.ts"
import { changeRows, compact, dropOutdated, measure, readTable, trimOutdated } from "./table.ts"
import type { ChatPage, ListOptions } from "./types.ts"

const PAGE = { usual: 50, largest: 1000 }

const rowOf = ({ id, format }: Address, messages: Message[], at: number) => ({
  type: "chat",
  key: id,
  value: { title: titleOf(format, messages), at },
})

/** Selects all changes of a chat's row. */
const selectionOf = ({ id }: Address) => ({ where: `key=${filterValueOf(id)}` })

/** Compacts the table after a change, if that is due. A failure only goes to `onError`. */
async function tidy({ list, answers }: Address, occasion: { isAfterDeletion: boolean }) {
  try {
    const size = await measure(list)
    await keepSorted(list, size)
    await dropOutdated(list, size, occasion)
  } catch (error) {
    answers.onError(error)
  }
}

export async function writeRow(chat: Address, messages: Message[], at: number) {
  await changeRows(chat.list, [rowOf(chat, messages, at)])
  const [log] = await Promise.all([find(chat.log), tidy(chat, { isAfterDeletion: false })])
  // A deletion of the chat may have overtaken the row.
  if (!log) await deleteRow(chat)
}

/**
 * A title that was set is a row of its own, so no turn overwrites it.
 * @param title null returns to the start of the first question
 */
export async function writeTitle(chat: Address, title: string | null) {
  const value = title === null ? undefined : { title }
  await changeRows(chat.list, [{ type: "title", key: chat.id, value }])
  // A deletion of the chat may have overtaken the row.
  if (!(await find(chat.log))) await deleteRow(chat)
}

/** The types of the rows that a chat has. */
export const storedRowTypes = async ({ list, id }: Address) =>
  (await readRowsOfChat(list, id)).map(({ type }) => type)

async function eraseSpareRows(chat: Address) {
  const incarnation = await find(spareOf(chat.list))
  if (incarnation) await eraseBefore({ incarnation, offset: incarnation.offset }, selectionOf(chat))
}

export async function deleteRow(chat: Address) {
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

/** Erases all titles that a chat has had. Its current rows are written again first. */
export async function eraseTitles(chat: Address, messages: Message[]) {
  const { rows, stored, spare } = await readTable(chat.list)
  if (!stored) return
  const changes = rows
    .filter(({ key }) => key === chat.id)
    .map((row) => (row.type === "chat" ? rowOf(chat, messages, (row.value as Listing).at) : row))
  const isCompacted = spare && (await compact(chat.list, changes))
  if (!isCompacted && changes.length) await changeRows(chat.list, changes)
  if (spare && !isCompacted) await eraseSpareRows(chat)
  await Promise.all([eraseBefore(stored, selectionOf(chat)), eraseDeleted(spareOf(chat.list))])
}

export async function readList(
  list: Stream,
  { limit = PAGE.usual, after }: ListOptions,
): Promise<ChatPage> {
  if (!Number.isInteger(limit) || limit < 1 || limit > PAGE.largest)
    throw invalidOption(`\`limit\` must be a whole number from 1 to ${PAGE.largest}, not ${limit}`)
  const rows = (await readRowsOfPage(list, limit, after)) ?? (await readTable(list)).rows
  return pageOf(rows, limit, after)
}
