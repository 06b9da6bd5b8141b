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

import type { Credentials, Stream } from "../core/credentials.ts"
import { GONE } from "../core/incarnation.ts"
import { request } from "../core/request.ts"
import { byteLength } from "../core/text.ts"
import { AnswerError } from "./error.ts"
import { isEventStream } from "./events.ts"
import type { AnswerName as Name } from "./types.ts"

type Server = Credentials & Pick<Stream, "url" | "isBackground"> & { startMs: number }

const MARKER = ".next"
const CHAT_LIST = ".chats"
const SPARE = "spare"
const HISTORY = "history"
const RUNS = "runs"

/** Bytes of a name that the server accepts. */
const LONGEST_NAME = 1024

const below = (stream: Stream, path: string): Stream => ({
  ...stream,
  url: `${stream.url}/${path}`,
})

/** The stream that stands for a question while the previous answer still occupies the name. */
export const markerOf = (answer: Stream) => below(answer, MARKER)

/** The stream with the messages of an answer or a chat. */
export const historyOf = (answer: Stream) => below(answer, HISTORY)

/** The stream with the events of one run of a chat. */
export const runStreamOf = (chat: Stream, run: string) =>
  below(chat, `${RUNS}/${encodeURIComponent(run)}`)

/** The stream that lists the chats of an owner. */
export const chatListOf = (server: Server, owner: readonly string[]) =>
  locate(server, [...owner, CHAT_LIST])

/** The stream that holds the rows of a list while a full list is rewritten. */
export const spareOf = (list: Stream) => below(list, SPARE)

/** The stream of a name, for the first requests of a call. */
export function locate(server: Server, name: Name): Stream {
  const { url, headers, fetch, whyNoKey, startMs, isBackground } = server
  const parts = typeof name === "string" ? name.split("/") : [name].flat()
  if (!parts.length || !parts.every(isPart)) {
    const rule =
      'a part must be text without "/" and control characters, and not empty, "." or ".."'
    throw invalid(name, rule)
  }
  if (byteLength(parts.join("/")) > LONGEST_NAME)
    throw invalid(name, `it is longer than ${LONGEST_NAME} bytes`)
  const path = parts.map(encodeURIComponent).join("/")
  return { url: `${url}/${path}`, headers, fetch, whyNoKey, retryMs: startMs, isBackground }
}

/** The stream of an answer. Also refuses the names that are always derived. */
export function locateAnswer(server: Server, name: Name) {
  const stream = locate(server, name)
  const parts = partsOf(server, stream)
  const last = parts.at(-1)
  const isSpare = last === SPARE && parts.at(-2) === CHAT_LIST
  if (last === CHAT_LIST || isSpare || (last === MARKER && parts.length > 1))
    throw invalid(name, `the last part "${last}" is reserved`)
  return stream
}

/** Rejects if another name uses this stream. Most names need no request. */
export async function refuseDerived(server: Server, answer: Stream) {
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

/** Whether the last record of a chat's log names a run. The earlier runs are deleted. */
async function isNewestRun(chat: Stream, run: string) {
  const init = { method: "GET", query: { offset: "now-1" }, accept: [400, 403, ...GONE] }
  const { text } = await request(historyOf(chat), init)
  return text.includes(`"run":"${run}"`) || text.includes(`"end":"${run}"`)
}

/** The caller's key may not cover the stream. */
async function kindOf(stream: Stream) {
  const { ok, headers } = await request(stream, { method: "HEAD", accept: [403, ...GONE] })
  if (!ok) return undefined
  return isEventStream(headers.get("content-type") ?? "") ? "answer" : "other"
}

const partsOf = (server: Server, stream: Stream) =>
  stream.url.slice(server.url.length + 1).split("/")

const ancestor = (stream: Stream, levels: number) => ({
  ...stream,
  url: stream.url.split("/").slice(0, -levels).join("/"),
})

const isPart = (part: unknown) =>
  Number.isSafeInteger(part) ||
  (typeof part === "string" && !/^\.{0,2}$|[/\p{Cc}\p{Surrogate}]/u.test(part))

const invalid = (name: unknown, reason: string) =>
  new AnswerError("invalid_name", `invalid name ${JSON.stringify(name)?.slice(0, 200)}: ${reason}`)
