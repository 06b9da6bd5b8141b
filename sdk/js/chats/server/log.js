// @ts-check
// Reads the log of a chat, and appends to it if it has not changed.
"use strict"

const { isMissing } = require("../../answers/stored.js")
const { AnswerError } = require("../../client/error.js")
const { GONE, Incarnation, create } = require("../../client/lives.js")
const { readPage, storedPages } = require("../../client/pages.js")
const { request } = require("../../client/request.js")
const { byteLength, toJson } = require("../../client/text.js")
const { isEqual } = require("../json.js")
const { EMPTY } = require("../records.js")

/** @typedef {import("../../client/request.js").Stream} Stream */
/** @typedef {import("../records.js").LogRecord} LogRecord */
/** @typedef {{ incarnation: Incarnation, offset: string }} Tail The end of a log at some time. */
/** @typedef {Tail & { last: LogRecord }} LogEnd */
/** @typedef {LogEnd & { records: (LogRecord | null)[], bytes: number }} Log `null` is erased. */
/** @typedef {{ waitMs: number, signal: AbortSignal }} Wait Makes the first read a long-poll. */

const JSON_TYPE = { "Content-Type": "application/json" }

/** @param {Incarnation} incarnation */
const isJson = ({ contentType }) =>
  contentType.split(";")[0].trim().toLowerCase() === JSON_TYPE["Content-Type"]

/** Attempts to append while other workers change the log. */
const ROUNDS = 20

/** Time for the server to rewrite the files that have an erased message. */
const ERASE_MS = 120_000

class ForeignLog extends AnswerError {
  /** @param {Stream} stream */
  constructor({ url }) {
    super("refused", `${url} is not the history of a chat. It was not changed`)
  }
}

/** @param {string} range */
const erasure = (range) => ({
  method: "PATCH",
  headers: { "Stream-Erase": range },
  result: "messages",
  waitMs: ERASE_MS,
})

/**
 * Erases the messages before a tail.
 * @param {Tail} tail
 * @param {{ where?: string, count?: number }} [selection] a filter, or a number of newest messages
 */
function eraseBefore({ incarnation, offset }, { where, count } = {}) {
  const start = count === undefined ? "-1" : `${offset}-${count}`
  const range = `${start}..${offset}`
  return incarnation.write(
    where ? { ...erasure(`${range}; filtered`), query: { where } } : erasure(range),
  )
}

/**
 * Deletes the messages before a position.
 * @param {Incarnation} incarnation
 * @param {string} position
 */
const trim = (incarnation, position) =>
  incarnation.write({
    method: "PATCH",
    headers: { "Stream-Earliest-Offset": position },
    accept: GONE,
  })

/**
 * Erases all messages of a stream, if it exists. A cluster cannot erase them after a deletion.
 * @param {Stream} stream
 */
const eraseAll = (stream) => request(stream, { ...erasure("-1..now"), accept: GONE })

/**
 * Erases the deleted streams below a name. Returns the server's status: 409 if forks keep some of
 * them, and 501 in a cluster.
 * @param {Stream} parent
 */
async function eraseFolder(parent) {
  const init = { ...erasure("deleted-below"), accept: [409, 501] }
  return (await request({ ...parent, url: `${parent.url}/` }, init)).status
}

/**
 * Erases the deleted streams of a name. JetStream cannot, and answers 501.
 * @param {Stream} stream
 */
function eraseDeleted(stream) {
  if (!stream.url.endsWith("*")) return request(stream, { ...erasure("deleted"), accept: [501] })
  // The server refuses a name that looks like a pattern. Its folder includes it.
  const folder = { ...stream, url: stream.url.replace(/[^/]+$/, "") }
  return request(folder, { ...erasure("deleted-below"), accept: [501] })
}

/**
 * All pages after an offset, unless the stream or that offset is gone.
 * @param {Stream} stream
 * @param {string} [offset]
 * @param {Wait} [wait]
 */
async function readAll(stream, offset = "-1", wait) {
  for (let round = 0; round < ROUNDS; round++) {
    /** @type {string[]} */
    const texts = []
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

/**
 * @param {Stream} stream
 * @param {string} text
 * @returns {(LogRecord | null)[]}
 */
function recordsOf(stream, text) {
  try {
    const records = JSON.parse(text || "[]")
    if (records.every((/** @type {any} */ record) => record === null || isRecord(record)))
      return records
  } catch {
    // Reported below.
  }
  throw new ForeignLog(stream)
}

/** @param {LogRecord} record */
const isRecord = ({ from, messages }) =>
  Number.isInteger(from) && from >= 0 && Array.isArray(messages)

/**
 * @param {Stream} stream
 * @param {string} [offset]
 * @param {Wait} [wait]
 * @returns {Promise<Log | undefined>}
 */
async function readLog(stream, offset = "-1", wait) {
  const stored = await readAll(stream, offset, wait)
  if (!stored) return undefined
  const records = stored.texts.flatMap((text) => recordsOf(stream, text))
  if (records.length && !isJson(stored.incarnation)) throw new ForeignLog(stream)
  const last = records.filter((record) => record !== null).at(-1) ?? EMPTY
  const bytes = stored.texts.reduce((sum, text) => sum + byteLength(text), 0)
  return { incarnation: stored.incarnation, offset: stored.offset, records, last, bytes }
}

/**
 * Reads only the last record.
 * @param {Stream} stream
 */
const readLast = (stream) => readLog(stream, "now-1")

/**
 * Creates a log with its first record. Returns its end, or nothing if the log exists.
 * @param {Stream} stream
 * @param {LogRecord} record
 */
async function createLog(stream, record) {
  const contentType = JSON_TYPE["Content-Type"]
  const incarnation = await create(stream, { contentType, body: toJson(record) })
  return incarnation && { incarnation, offset: incarnation.offset }
}

/**
 * @param {Tail} tail
 * @param {string} body
 */
const post = ({ incarnation, offset }, body) =>
  incarnation.write({
    method: "POST",
    headers: { ...JSON_TYPE, "If-Match": offset },
    body,
    accept: GONE,
  })

/**
 * Returns the new end, or nothing if the log no longer ends at `tail`.
 * @param {Tail} tail
 * @param {LogRecord} record
 * @returns {Promise<Tail | undefined>}
 */
async function append(tail, record) {
  const { ok, headers } = await post(tail, toJson(record))
  return ok
    ? { incarnation: tail.incarnation, offset: headers.get("stream-next-offset") ?? tail.offset }
    : undefined
}

/**
 * Appends a record, and returns whether it is stored, even if the response was lost.
 * @param {Tail} tail
 * @param {LogRecord} record
 */
async function store(tail, record) {
  const body = toJson(record)
  const { ok, isRepeated } = await post(tail, body)
  if (ok || !isRepeated) return ok
  return isEqual(
    (await readLog(tail.incarnation.stream, tail.offset))?.records[0],
    JSON.parse(body),
  )
}

/**
 * Repeats a step of reading, deciding and appending until it has a result.
 *
 * @template T
 * @param {Stream} stream
 * @param {() => Promise<T | undefined>} step
 */
async function untilDecided(stream, step) {
  for (let round = 0; round < ROUNDS; round++) {
    const result = await step()
    if (result !== undefined) return result
  }
  throw contended(stream)
}

/** @param {Stream} stream */
const contended = ({ url }) =>
  new AnswerError("unavailable", `${url} was changed by other requests ${ROUNDS} times in a row`)

/**
 * Waits for all requests, so that none is still in flight when the caller undoes them.
 * @param {unknown[]} requests
 */
async function allOf(requests) {
  for (const result of await Promise.allSettled(requests))
    if (result.status === "rejected") throw result.reason
}

module.exports = {
  ForeignLog,
  JSON_TYPE,
  allOf,
  append,
  createLog,
  eraseAll,
  eraseBefore,
  eraseDeleted,
  eraseFolder,
  isJson,
  readAll,
  readLast,
  readLog,
  store,
  trim,
  untilDecided,
}
