// Keeps a page of a long list cheap. A compaction writes the rows in the order of the list, after a
// row that locates them. A page then needs only a part of these rows, and the changes since.
// Writers compact the table again before those changes cost more than a page.
//
// The order only shortens reads. A table without it is read whole.

import type { Stream } from "../../core/credentials.ts"
import { GONE } from "../../core/incarnation.ts"
import { request } from "../../core/request.ts"
import { canShare } from "../../core/runtime.ts"
import { byteLength } from "../../core/text.ts"
import {
  STRIDE,
  chatsAfter,
  cursorOf,
  filterValueOf,
  startOf,
  type Order,
  type Row,
} from "../order.ts"
import { fold, measure, tryCompaction, type Size } from "./table.ts"

/** Chats that may change before the table is sorted again. Each page reads their rows. */
const MAX_UNSORTED = 48

/** The sizes of the tables that writers keep sorted, in changes. A larger copy costs too much. */
const SORTED_SIZES = { least: 2 * STRIDE, most: 32_768 }

/** Attempts to sort while other workers write. Each one sends the whole table. */
const ROUNDS = 4

/** Time for which a process leaves a table unsorted after a failure. */
const PAUSE_MS = 60_000

/** Bytes of a filter that the server accepts. */
const MAX_FILTER_BYTES = 1024

/** The page size for a filter that selects few rows of the whole table. */
const SEARCH_BYTES = 16 << 20

/** The fewest rows that one read asks for. */
const LEAST_ROWS = 8

/** The sorts in progress, by the URL of the table. */
const sorts = new Map<string, Promise<boolean>>()

/** The end of each pause, by the URL of the table. */
const pauses = new Map<string, number>()

/** One page of changes, unless a compaction has trimmed them. */
async function readChanges(table: Stream, offset: string, bytes: number, where?: string) {
  const query = {
    offset,
    "page-size": String(bytes),
    "message-offsets": "false",
    ...(where && { where }),
  }
  const init = { method: "GET", query, accept: GONE }
  const { ok, text, headers } = await request(table, init)
  if (!ok) return undefined
  const changes: Row[] = JSON.parse(text || "[]")
  const next = headers.has("stream-up-to-date") ? null : headers.get("stream-next-offset")
  return { changes, next }
}

const fitsFilter = (filter: string) => byteLength(filter) <= MAX_FILTER_BYTES

/** All changes after an offset that match a filter, unless they are trimmed. */
async function search(table: Stream, start: string, where?: string) {
  let changes: Row[] = []
  let offset: string | null = start
  while (offset) {
    const page = await readChanges(table, offset, SEARCH_BYTES, where)
    if (!page) return undefined
    changes = changes.concat(page.changes)
    offset = page.next
  }
  return changes
}

/** A proxy may have dropped the filter, and a page would then list chats twice. */
const ofType = (type: string, changes: Row[]) => changes.filter((change) => change?.type === type)

/** The current rows of one chat. It may miss rows while the table is rewritten. */
export async function readRowsOfChat(table: Stream, id: string) {
  const where = `key=${filterValueOf(id)}`
  const changes = await search(table, "-1", fitsFilter(where) ? where : undefined)
  return fold(changes ?? []).filter(({ key }) => key === id)
}

/**
 * The order of a table, and the later changes of its chats. Undefined if the table has no order.
 */
async function readOrder(table: Stream, { count, next }: Size) {
  const first = next - count
  const row = (await readChanges(table, `message:${first}`, 1))?.changes[0]
  if (row?.type !== "order" || (row.value as Order | undefined)?.first !== first) return undefined
  const order = row.value as Order
  const unsorted = await search(table, `message:${order.end}`, "type=chat")
  return unsorted && { order, unsorted: ofType("chat", unsorted) }
}

/** The rows that one page needs. Undefined if the caller must read the whole table. */
export async function readRowsOfPage(table: Stream, limit: number, after?: string | null) {
  const size = await measure(table)
  const sorted = size.count > Math.max(STRIDE, 2 * limit) && (await readOrder(table, size))
  if (!sorted) return undefined
  const { order, unsorted } = sorted
  const changed = new Set(unsorted.map(({ key }) => String(key)))
  const at = /^(\d{15,16}) /.exec(after ?? "")?.[1]
  const where = at ? `type=chat,value.at<=${Number(at)}` : "type=chat"

  const unchanged: Row[] = []
  let offset: string | null = `message:${startOf(order, after)}`
  // One more row shows that there is a next page.
  while (offset && unchanged.length <= limit) {
    const wanted = Math.max(LEAST_ROWS, limit + 1 - unchanged.length)
    const bytes = Math.ceil((wanted * size.bytes) / size.count)
    const page = await readChanges(table, offset, bytes, where)
    if (!page) return undefined
    const rows = chatsAfter(fold(page.changes), after)
    unchanged.push(...rows.filter(({ key }) => !changed.has(key)))
    offset = rows.some((row) => cursorOf(row) <= order.oldest) ? null : page.next
  }
  const chats = chatsAfter(fold([...unchanged, ...unsorted]), after).slice(0, limit + 1)
  const titles = await readTitles(table, order, chats.slice(0, limit))
  return titles && [...chats, ...titles]
}

/** The titles that were set for these chats, unless the table is trimmed meanwhile. */
async function readTitles(table: Stream, order: Order, chats: Row[]) {
  let changes: Row[] = []
  for (const where of titleFilters(chats)) {
    const found = await search(table, `message:${order.first}`, where)
    if (!found) return undefined
    changes = changes.concat(ofType("title", found))
  }
  return fold(changes)
}

/** As few filters as fit the server's limit. */
function titleFilters(chats: Row[]) {
  const filters: string[] = []
  for (const { key } of chats) {
    const own = `type=title,key=${filterValueOf(key)}`
    if (!fitsFilter(own)) return ["type=title"]
    const longer = filters.length ? `${filters.at(-1)}|${filterValueOf(key)}` : undefined
    if (longer && fitsFilter(longer)) filters[filters.length - 1] = longer
    else filters.push(own)
  }
  return filters
}

async function needsSorting(table: Stream, size: Size) {
  if (size.count < SORTED_SIZES.least || size.count > SORTED_SIZES.most) return false
  const sorted = await readOrder(table, size)
  return !sorted || new Set(sorted.unsorted.map(({ key }) => key)).size > MAX_UNSORTED
}

/**
 * Sorts a table if too many of its chats have changed. The writers of one process wait for the
 * same sort, because their next changes would make it fail.
 */
export async function keepSorted(table: Stream, size: Size) {
  const { url } = table
  if (isPaused(url) || !(await needsSorting(table, size))) return
  // Only the writer that has begun the sort reports its failure.
  if (sorts.has(url)) return void (await sorts.get(url)?.catch(() => {}))
  const sorting = sort(table)
  if (canShare) sorts.set(url, sorting)
  let isSorted = false
  try {
    isSorted = await sorting
  } finally {
    sorts.delete(url)
    if (!isSorted) pause(url)
  }
}

/** Resolves to whether the table is sorted afterwards. */
async function sort(table: Stream) {
  for (let round = 0; round < ROUNDS; round++) {
    if (!(await needsSorting(table, await measure(table)))) return true
    const isCompacted = await tryCompaction(table, [])
    if (isCompacted !== undefined) return isCompacted
  }
  return false
}

const isPaused = (url: string) => performance.now() < (pauses.get(url) ?? 0)

function pause(url: string) {
  for (const other of pauses.keys()) if (!isPaused(other)) pauses.delete(other)
  pauses.set(url, performance.now() + PAUSE_MS)
}
