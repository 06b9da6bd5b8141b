// @ts-check
// The names of answers, and the names that the package derives from them.
//
// This file lists all derived names. A caller's name is refused only if it really is one of them:
//
//   NAME/.next       the marker of a waiting question   always refused
//   OWNER/.chats     the list of an owner's chats       always refused
//   .chats/spare     a copy of that list                always refused
//   NAME/history     saved messages, or a chat's log    refused while NAME is in use
//   NAME/runs/RUN    one answer of a chat               refused if that run exists
//
// `history` and `runs` are ordinary words, so `["agents", agent, "runs", id]` remains a valid name.
"use strict"

const { AnswerError } = require("../client/error.js")
const { GONE } = require("../client/lives.js")
const { request } = require("../client/request.js")
const { byteLength } = require("../client/text.js")
const { isEventStream } = require("./events.js")

/** @typedef {import("../client/request.js").Stream} Stream */
/** @typedef {import("../answers").AnswerName} Name */
/** @typedef {Pick<Stream, "url" | "headers" | "whyNoKey" | "isRoute"> & { startMs: number }} Server */

const MARKER = ".next"
const CHAT_LIST = ".chats"
const SPARE = "spare"
const HISTORY = "history"
const RUNS = "runs"

/** Bytes of a name that the server accepts. */
const LONGEST_NAME = 1024

/**
 * @param {Stream} stream
 * @param {string} path
 * @returns {Stream}
 */
const below = (stream, path) => ({ ...stream, url: `${stream.url}/${path}` })

/**
 * The stream that stands for a question while the previous answer still occupies the name.
 * @param {Stream} answer
 */
const markerOf = (answer) => below(answer, MARKER)

/**
 * The stream with the messages of an answer or a chat.
 * @param {Stream} answer
 */
const historyOf = (answer) => below(answer, HISTORY)

/**
 * The stream with the events of one run of a chat.
 * @param {Stream} chat
 * @param {string} run
 */
const runStreamOf = (chat, run) => below(chat, `${RUNS}/${encodeURIComponent(run)}`)

/**
 * The stream that lists the chats of an owner.
 * @param {Server} server
 * @param {readonly string[]} owner
 */
const chatListOf = (server, owner) => locate(server, [...owner, CHAT_LIST])

/**
 * The stream that holds the rows of a list while a full list is rewritten.
 * @param {Stream} list
 */
const spareOf = (list) => below(list, SPARE)

/**
 * The stream of a name, for the first requests of a call.
 *
 * @param {Server} server
 * @param {Name} name
 * @returns {Stream}
 */
function locate({ url, headers, whyNoKey, startMs, isRoute }, name) {
  const parts = typeof name === "string" ? name.split("/") : [name].flat()
  if (!parts.length || !parts.every(isPart)) {
    const rule =
      'a part must be text without "/" and control characters, and not empty, "." or ".."'
    throw invalid(name, rule)
  }
  if (byteLength(parts.join("/")) > LONGEST_NAME)
    throw invalid(name, `it is longer than ${LONGEST_NAME} bytes`)
  const path = parts.map(encodeURIComponent).join("/")
  return { url: `${url}/${path}`, headers, whyNoKey, retryMs: startMs, isRoute }
}

/**
 * The stream of an answer. Also refuses the names that are always derived.
 * @param {Server} server
 * @param {Name} name
 */
function locateAnswer(server, name) {
  const stream = locate(server, name)
  const parts = partsOf(server, stream)
  const last = parts.at(-1)
  const isSpare = last === SPARE && parts.at(-2) === CHAT_LIST
  if (last === CHAT_LIST || isSpare || (last === MARKER && parts.length > 1))
    throw invalid(name, `the last part "${last}" is reserved`)
  return stream
}

/**
 * Rejects if another name uses this stream. Most names need no request.
 * @param {Server} server
 * @param {Stream} answer
 */
async function refuseDerived(server, answer) {
  const parts = partsOf(server, answer)
  let owner
  if (parts.length > 1 && parts.at(-1) === HISTORY) {
    owner = ancestor(answer, 1)
    if ((await kindOf(answer)) !== "other" && (await kindOf(owner)) !== "answer") return
  } else if (parts.length > 2 && parts.at(-2) === RUNS) {
    owner = ancestor(answer, 2)
    if (!(await kindOf(answer)) || !(await isNewestRun(owner, parts[parts.length - 1]))) return
  } else {
    return
  }
  const message = `${answer.url} is reserved for ${owner.url}. Choose another name`
  throw new AnswerError("invalid_name", message)
}

/**
 * Whether the last record of a chat's log names a run. The earlier runs are deleted.
 * @param {Stream} chat
 * @param {string} run
 */
async function isNewestRun(chat, run) {
  const init = { method: "GET", query: { offset: "now-1" }, accept: [400, 403, ...GONE] }
  const { text } = await request(historyOf(chat), init)
  return text.includes(`"run":"${run}"`) || text.includes(`"end":"${run}"`)
}

/**
 * The caller's key may not cover the stream.
 * @param {Stream} stream
 */
async function kindOf(stream) {
  const { ok, headers } = await request(stream, { method: "HEAD", accept: [403, ...GONE] })
  if (!ok) return undefined
  return isEventStream(headers.get("content-type") ?? "") ? "answer" : "other"
}

/**
 * @param {Server} server
 * @param {Stream} stream
 */
const partsOf = (server, stream) => stream.url.slice(server.url.length + 1).split("/")

/**
 * @param {Stream} stream
 * @param {number} levels
 */
const ancestor = (stream, levels) => ({
  ...stream,
  url: stream.url.split("/").slice(0, -levels).join("/"),
})

/** @param {unknown} part */
const isPart = (part) =>
  Number.isSafeInteger(part) ||
  (typeof part === "string" && !/^\.{0,2}$|[/\p{Cc}\p{Surrogate}]/u.test(part))

/**
 * @param {unknown} name
 * @param {string} reason
 */
const invalid = (name, reason) =>
  new AnswerError("invalid_name", `invalid name ${JSON.stringify(name)?.slice(0, 200)}: ${reason}`)

module.exports = {
  chatListOf,
  historyOf,
  locate,
  locateAnswer,
  markerOf,
  refuseDerived,
  runStreamOf,
  spareOf,
}
