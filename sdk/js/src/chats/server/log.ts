// Reads the log of a chat, and appends to it if it has not changed.

import { readPage, storedPages } from "../../answers/pages.ts"
import { isMissing } from "../../answers/stored.ts"
import type { Stream } from "../../core/credentials.ts"
import { Failure, hasStatus } from "../../core/failure.ts"
import { GONE, Incarnation, create } from "../../core/incarnation.ts"
import { request } from "../../core/request.ts"
import { byteLength, toJson } from "../../core/text.ts"
import { isEqual } from "../json.ts"
import { EMPTY, type LogRecord } from "../records.ts"

/** The end of a log at some time. */
export type Tail = { incarnation: Incarnation; offset: string }
export type LogEnd = Tail & { last: LogRecord }
/** `null` is erased. */
type Log = LogEnd & { records: (LogRecord | null)[]; bytes: number }
/** Makes the first read a long-poll. */
export type Wait = { waitMs: number; signal: AbortSignal }

export const JSON_TYPE = { "Content-Type": "application/json" }

export const isJson = ({ contentType }: Incarnation) =>
  contentType.split(";")[0].trim().toLowerCase() === JSON_TYPE["Content-Type"]

/** Attempts to append while other workers change the log. */
const ROUNDS = 20

/** Time for the server to rewrite the files that have an erased message. */
const ERASE_MS = 120_000

export class ForeignLog extends Failure {
  constructor({ url }: Stream) {
    super("refused", `${url} is not the history of a chat. It was not changed`)
  }
}

const erasure = (range: string) => ({
  method: "PATCH",
  headers: { "Stream-Erase": range },
  result: "messages",
  waitMs: ERASE_MS,
})

/**
 * Erases the messages before a tail.
 * @param selection a filter, or a number of newest messages
 */
export function eraseBefore(
  { incarnation, offset }: Tail,
  { where, count }: { where?: string; count?: number } = {},
) {
  const start = count === undefined ? "-1" : `${offset}-${count}`
  const range = `${start}..${offset}`
  return incarnation.write(
    where ? { ...erasure(`${range}; filtered`), query: { where } } : erasure(range),
  )
}

/** Deletes the messages before a position. */
export const trim = (incarnation: Incarnation, position: string) =>
  incarnation.write({
    method: "PATCH",
    headers: { "Stream-Earliest-Offset": position },
    accept: GONE,
  })

/** Erases all messages of a stream, if it exists. A cluster cannot erase them after a deletion. */
export const eraseAll = (stream: Stream) => request(stream, { ...erasure("-1..now"), accept: GONE })

/**
 * Erases the deleted streams below a name. Returns the server's status: 409 if forks keep some of
 * them, and 501 in a cluster.
 */
export async function eraseFolder(parent: Stream) {
  const init = { ...erasure("deleted-below"), accept: [409, 501] }
  return (await request({ ...parent, url: `${parent.url}/` }, init)).status
}

/** Erases the deleted streams of a name. JetStream cannot, and answers 501. */
export const eraseDeleted = (stream: Stream) => tryEraseDeleted(stream, [])

/** `eraseDeleted` for a caller that handles these statuses itself. */
export function tryEraseDeleted(stream: Stream, refusals: number[]) {
  const accept = [501, ...refusals]
  if (!stream.url.endsWith("*")) return request(stream, { ...erasure("deleted"), accept })
  // The server refuses a name that looks like a pattern. Its folder includes it.
  const folder = { ...stream, url: stream.url.replace(/[^/]+$/, "") }
  return request(folder, { ...erasure("deleted-below"), accept })
}

/** All pages after an offset, unless the stream or that offset is gone. */
export async function readAll(stream: Stream, offset: string = "-1", wait?: Wait) {
  for (let round = 0; round < ROUNDS; round++) {
    const texts: string[] = []
    try {
      let page = await readPage(stream, offset, wait)
      const incarnation = new Incarnation(stream, page.headers)
      for await (page of storedPages(stream, page)) texts.push(page.text)
      return { incarnation, texts, offset: page.offset, isClosed: page.isClosed }
    } catch (error) {
      if (!isMissing(error)) throw error
      // After a trim or a restore between two pages, the stream still exists.
      if (!texts.length) return undefined
    }
  }
  throw contended(stream)
}

function recordsOf(stream: Stream, text: string): (LogRecord | null)[] {
  try {
    const records: (LogRecord | null)[] = JSON.parse(text || "[]")
    if (records.every((record) => record === null || isRecord(record))) return records
  } catch {
    // Reported below.
  }
  throw new ForeignLog(stream)
}

const isRecord = ({ from, messages }: LogRecord) =>
  Number.isInteger(from) && from >= 0 && Array.isArray(messages)

export async function readLog(
  stream: Stream,
  offset: string = "-1",
  wait?: Wait,
): Promise<Log | undefined> {
  const stored = await readAll(stream, offset, wait)
  if (!stored) return undefined
  const records = stored.texts.flatMap((text) => recordsOf(stream, text))
  if (records.length && !isJson(stored.incarnation)) throw new ForeignLog(stream)
  const last = records.filter((record) => record !== null).at(-1) ?? EMPTY
  const bytes = stored.texts.reduce((sum, text) => sum + byteLength(text), 0)
  return { incarnation: stored.incarnation, offset: stored.offset, records, last, bytes }
}

/** Reads only the last record. */
export const readLast = (stream: Stream) => readLog(stream, "now-1")

/** Creates a log with its first record. Returns its end, or nothing if the log exists. */
export async function createLog(stream: Stream, record: LogRecord) {
  const contentType = JSON_TYPE["Content-Type"]
  const incarnation = await create(stream, { contentType, body: toJson(record) })
  return incarnation && { incarnation, offset: incarnation.offset }
}

const post = ({ incarnation, offset }: Tail, body: string) =>
  incarnation.write({
    method: "POST",
    headers: { ...JSON_TYPE, "If-Match": offset },
    body,
    accept: GONE,
  })

/** Returns the new end, or nothing if the log no longer ends at `tail`. */
export async function append(tail: Tail, record: LogRecord): Promise<Tail | undefined> {
  const { ok, headers } = await post(tail, toJson(record))
  return ok
    ? { incarnation: tail.incarnation, offset: headers.get("stream-next-offset") ?? tail.offset }
    : undefined
}

/** Appends a record, and returns whether it is stored, even if the response was lost. */
export async function store(tail: Tail, record: LogRecord) {
  const body = toJson(record)
  const { ok, isRepeated } = await post(tail, body)
  if (ok || !isRepeated) return ok
  return isEqual(
    (await readLog(tail.incarnation.stream, tail.offset))?.records[0],
    JSON.parse(body),
  )
}

/** Repeats a step of reading, deciding and appending until it has a result. */
export async function untilDecided<T>(stream: Stream, step: () => Promise<T | undefined>) {
  for (let round = 0; round < ROUNDS; round++) {
    const result = await step()
    if (result !== undefined) return result
  }
  throw contended(stream)
}

const contended = ({ url }: Stream) =>
  new Failure("unavailable", `${url} was changed by other requests ${ROUNDS} times in a row`)

/** Resolves to undefined if the key lacks a grant for these requests. */
export async function unlessForbidden<T>(requests: Promise<T>) {
  try {
    return await requests
  } catch (error) {
    if (hasStatus(error, 403)) return undefined
    throw error
  }
}

/** Waits for all requests, so that none is still in flight when the caller undoes them. */
export async function allOf(requests: unknown[]) {
  for (const result of await Promise.allSettled(requests))
    if (result.status === "rejected") throw result.reason
}
