// The table of an owner's chats. Limits and quotas count each change that was ever written to a
// table, so the current rows are written again from time to time, and the rest is trimmed.
//
// A table at its size limit has no room for that copy. Its rows are then saved in a spare stream
// before the trim. Readers add the spare rows, so a worker that dies midway loses none.

import { spareOf } from "../../answers/names.ts"
import type { Stream } from "../../core/credentials.ts"
import { hasProblem, hasStatus } from "../../core/failure.ts"
import { GONE } from "../../core/incarnation.ts"
import { request } from "../../core/request.ts"
import { byteLength, toJson } from "../../core/text.ts"
import { sortedRows, type Row } from "../order.ts"
import { JSON_TYPE, readAll, trim, untilDecided } from "./log.ts"

/** `next` is a message number. */
export type Size = { bytes: number; count: number; next: number }

/** A table with fewer changes is checked at each deletion. */
const SMALL = 64

/** Least number of changes between two checks. */
const LEAST_STRIDE = 16

const idOf = ({ type, key }: Row) => `${type} ${key}`

const bodyOf = (rows: Row[]) =>
  toJson(
    rows.map(({ type, key, value }) => ({
      type,
      key,
      value,
      headers: { operation: value ? "upsert" : "delete" },
    })),
  )

/**
 * The rows that remain after these changes, in the order of their last change. The row `order` is
 * omitted, because each compaction replaces it. Keys that are stored as numbers become text.
 */
export function fold(changes: (Row | null)[]) {
  const rows = new Map<string, Row>()
  for (const change of changes) {
    if (typeof change?.type !== "string" || change.type === "order") continue
    const id = idOf(change)
    rows.delete(id)
    if (change.value) rows.set(id, { ...change, key: String(change.key) })
  }
  return [...rows.values()]
}

export const changesOf = (read: { texts: string[] } | undefined): (Row | null)[] =>
  (read?.texts ?? []).flatMap((text) => JSON.parse(text || "[]"))

export async function readTable(table: Stream) {
  const [spare, stored] = await Promise.all([readAll(spareOf(table)), readAll(table)])
  const saved = changesOf(spare)
  return { rows: fold([...saved, ...changesOf(stored)]), stored, spare, saved }
}

/** Appends changes, and creates the stream for them if it is missing. */
async function appendRows(stream: Stream, rows: Row[]) {
  const init = { method: "POST", headers: JSON_TYPE, body: bodyOf(rows) }
  if ((await request(stream, { ...init, accept: GONE })).ok) return
  if (!rows.some((row) => row.value)) return
  const headers = { ...JSON_TYPE, "Stream-Fold": "key" }
  const created = await request(stream, { ...init, method: "PUT", headers })
  if (created.status !== 201) await request(stream, init)
}

/** Stores changes. If they do not fit, it first drops outdated changes. */
export async function changeRows(table: Stream, changes: Row[]) {
  try {
    await appendRows(table, changes)
  } catch (error) {
    if (isAtLimit(error)) {
      if (!(await compact(table, changes))) throw error
      return
    }
    if (!hasStatus(error, 507) || !(await trimOutdated(table))) throw error
    await appendRows(table, changes)
  }
}

/**
 * Trims the changes before the oldest current row. Unlike a compaction, this needs no room in a
 * quota. Resolves to whether there were any.
 */
export async function trimOutdated(table: Stream) {
  const before = await measure(table)
  const { rows, stored, spare } = await readTable(table)
  // A deletion must remain while the spare stream may contain its row.
  if (!stored || spare) return false
  // Reads omit outdated changes, so only its offset locates a row. The server may not report it.
  const ends = rows.map((row) => row.headers?.offset).sort()
  if (!ends.every(Boolean)) return false
  await trim(stored.incarnation, ends.length ? `${ends[0]}-1` : stored.offset)
  const after = await measure(table)
  return after.next - after.count > before.next - before.count
}

/** The changes that turn the saved rows into these rows. */
function replacing(saved: (Row | null)[], rows: Row[]) {
  const current = new Set(rows.map(idOf))
  const deleted = fold(saved).filter((row) => !current.has(idOf(row)))
  return [...deleted.map(({ type, key }) => ({ type, key })), ...rows]
}

const isAtLimit = (error: unknown) =>
  hasStatus(error, 507) && hasProblem(error, "stream_limit_reached")

export async function measure(table: Stream): Promise<Size> {
  const { headers } = await request(table, { method: "HEAD", accept: GONE })
  return {
    bytes: Number(headers.get("stream-bytes")),
    count: Number(headers.get("stream-message-count")),
    next: Number(headers.get("stream-next-message")),
  }
}

/**
 * Compacts the table if most of its changes are outdated, or if a worker has left a spare stream.
 * The check reads all rows, so a larger table is checked less often.
 */
export async function dropOutdated(
  table: Stream,
  { count, next }: Size,
  { isAfterDeletion }: { isAfterDeletion: boolean },
) {
  const stride = Math.max(LEAST_STRIDE, 2 ** Math.floor(Math.log2(count / 8)))
  // One call writes up to two changes.
  const isDue = next % stride < 2 || (isAfterDeletion && count < SMALL)
  if (!count || !isDue) return
  const [{ rows, spare }, now] = await Promise.all([readTable(table), measure(table)])
  if (spare || now.count > 2 * rows.length) await compact(table, [])
}

/**
 * Replaces all changes by the current rows, with these changes. Resolves to false if they may not
 * fit.
 */
export const compact = (table: Stream, changes: Row[]): Promise<boolean> =>
  untilDecided(table, () => tryCompaction(table, changes))

/** One attempt of `compact`. Resolves to undefined if another one is needed. */
export async function tryCompaction(table: Stream, changes: Row[]): Promise<boolean | undefined> {
  const { rows: old, stored, spare, saved } = await readTable(table)
  if (!stored) return false
  // If the table has changed since it was read, the append fails and this size is not used.
  const size = await measure(table)
  const rows = fold([...old, ...changes])
  const sorted = sortedRows(rows, size.next)
  const headers = { ...JSON_TYPE, "If-Match": stored.offset }
  const init = { method: "POST", headers, body: bodyOf(sorted), accept: GONE }
  try {
    if (rows.length && !(await stored.incarnation.write(init)).ok) return undefined
  } catch (error) {
    if (!isAtLimit(error)) throw error
    // The limit is unknown, but the present size fits. Commas and brackets are not stored.
    if (byteLength(init.body) - sorted.length - 1 > size.bytes) return false
    await appendRows(spareOf(table), replacing(saved, rows))
    await trim(stored.incarnation, stored.offset)
    // The rows must return at once, because the spare stream may have no room for another copy.
    return compact(table, changes)
  }
  await spare?.incarnation.delete()
  await trim(stored.incarnation, stored.offset)
  return true
}
