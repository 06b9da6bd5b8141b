// Decides which streams belong to a chat. An application may use the same names for its own data,
// and users choose the ids of chats, so a name alone never decides. FORMAT.md lists the rules.

import { isEventStream } from "../../answers/events.ts"
import { readPage } from "../../answers/pages.ts"
import { isMissing } from "../../answers/stored.ts"
import type { Stream } from "../../core/credentials.ts"
import { GONE, find, type Incarnation } from "../../core/incarnation.ts"
import { request } from "../../core/request.ts"
import { EMPTY, namesRun, replay, runOf, type LogRecord } from "../records.ts"
import { ForeignLog, isJson, readAll, readLast, readLog, unlessForbidden } from "./log.ts"
import type { Address } from "./options.ts"
import { changesOf, fold } from "./table.ts"

/**
 * An existing stream with the name of a chat's stream. It is `doubtful` if it has the right content
 * type, but nothing shows that the package has written it.
 */
export type Judged = { incarnation: Incarnation; verdict: "own" | "doubtful" | "foreign" }

/** `last` is set if its records are readable. */
type JudgedLog = Judged & { last?: LogRecord }

/** The ids that workers in JavaScript and in Python generate. */
const RUN_ID = /^([0-9a-z]{20,24}|[0-9a-f]{32})$/

/** The members of the records of a chat that has had no run. */
const PLAIN = ["from", "messages", "same", "claims", "dropped"]

const ROW_TYPES = ["chat", "title", "order"]

const judged = (incarnation: Incarnation, isOwn: boolean): Judged => ({
  incarnation,
  verdict: isOwn ? "own" : "doubtful",
})

/** @returns with the ids of the listed chats */
export async function judgeList(stream: Stream): Promise<(Judged & { ids: string[] }) | undefined> {
  const incarnation = await find(stream)
  if (!incarnation || !isJson(incarnation))
    return incarnation && { incarnation, verdict: "foreign", ids: [] }
  const changes = changesOf(await readAll(stream))
  const isOwn = changes.every((change) => change === null || ROW_TYPES.includes(change.type))
  const rows = fold(changes).filter(({ type }) => type === "chat")
  return { ...judged(incarnation, isOwn), ids: rows.map(({ key }) => key) }
}

/** The list of a chat with the name that `erase` receives may be outside the key's grants. */
export const isListed = async (chat: Address) =>
  Boolean((await unlessForbidden(judgeList(chat.list)))?.ids.includes(chat.id))

/**
 * Whether a record is one that the package writes. An application's own may also have `from` and
 * `messages`.
 */
const isTypical = (record: LogRecord | null) =>
  record !== null && (namesRun(record) || Object.keys(record).every((name) => PLAIN.includes(name)))

export async function judgeLog(chat: Address): Promise<JudgedLog | undefined> {
  const incarnation = await find(chat.log)
  if (!incarnation || !isJson(incarnation))
    return incarnation && { incarnation, verdict: "foreign" }
  try {
    const end = await readLast(chat.log)
    const log = end && !namesRun(end.last) ? await readLog(chat.log) : end
    if (!log) return undefined
    const isOwn =
      log.records.some(isTypical) ||
      (await isListed(chat)) ||
      (log.last === EMPTY && (await judgeKept(chat, false))?.verdict === "own")
    return { ...judged(log.incarnation, isOwn), last: log.last }
  } catch (error) {
    if (error instanceof ForeignLog) return judged(incarnation, false)
    throw error
  }
}

/**
 * Judges a stream of events by its start and its TTL.
 * @param isOwn `isWritten` means that a writer of the package has begun it. An erased stream is
 *   blank
 */
async function judgeEvents(
  stream: Stream,
  isOwn: (facts: { isWritten: boolean; isBlank: boolean; ttl?: number }) => boolean,
): Promise<(Judged & { ttl?: number }) | undefined> {
  const incarnation = await find(stream)
  if (!incarnation || !isEventStream(incarnation.contentType))
    return incarnation && { incarnation, verdict: "foreign" }
  try {
    const [{ text }, ttl] = await Promise.all([readPage(stream, "-1"), ttlOf(stream)])
    const facts = { isWritten: /^: streamkeeper\s/.test(text), isBlank: !text.trim(), ttl }
    return { ...judged(incarnation, isOwn(facts)), ttl }
  } catch (error) {
    if (isMissing(error)) return undefined
    throw error
  }
}

async function ttlOf(stream: Stream) {
  const { headers } = await request(stream, { method: "HEAD", accept: GONE })
  return Number(headers.get("stream-ttl")) || undefined
}

/**
 * The last answer of `keep`, for a name that is known to be a chat's.
 * @param mayBeBlank whether the log is known to be the chat's
 */
export const judgeKept = (chat: Address, mayBeBlank: boolean) =>
  judgeEvents(
    chat.kept,
    ({ isWritten, isBlank, ttl }) => isWritten || (mayBeBlank && isBlank && !!ttl),
  )

/**
 * Judges a stream of any name as an answer of `keep`. An answer lacks its beginning before its first
 * append and after a trim, but it always has a TTL.
 */
export async function judgeAnswer(stream: Stream): Promise<Judged | undefined> {
  const found = await judgeEvents(stream, ({ isWritten }) => isWritten)
  return found?.verdict === "doubtful" && !found.ttl ? { ...found, verdict: "foreign" } : found
}

/**
 * A run that no record names, because its claimant has died. Answers of `keep` may have such names
 * too, but they have a TTL of their own. Some stored runs have none.
 */
const judgeUnnamedRun = (chat: Address, id: string, hasLog: boolean) =>
  judgeEvents(chat.run(id), ({ isWritten, isBlank, ttl }) => {
    if (!RUN_ID.test(id)) return false
    if (isBlank) return hasLog || ttl === chat.runTtl
    return isWritten && (ttl === undefined || ttl === chat.runTtl)
  })

/** The runs that a log names. Only the newest should exist, so the log is seldom read. */
async function namedRuns(chat: Address, last: LogRecord, listed: string[]) {
  const newest = runOf(last)
  if (listed.every((id) => id === newest)) return [newest]
  try {
    const records = (await readLog(chat.log))?.records ?? []
    const claims = [...replay(records).claims.values()]
    return [newest, ...claims.map(({ run }) => run)]
  } catch (error) {
    if (error instanceof ForeignLog) return [newest]
    throw error
  }
}

/**
 * Judges the log of a chat, and its `answers`: the runs and the last answer of `keep`.
 * @param listed the ids of the streams that have the name of a run
 * @param options `isNamed` means that the application has named the chat, which then owns an answer
 *   of `keep` even without a log
 */
export async function judgeChat(
  chat: Address,
  listed: string[],
  { isNamed = false }: { isNamed?: boolean } = {},
) {
  const log = await judgeLog(chat)
  const last = log?.verdict === "own" ? log.last : undefined
  const named = last ? await namedRuns(chat, last, listed) : []
  const isChat = Boolean(last) || (isNamed && !log)
  const kept = isChat ? judgeKept(chat, Boolean(last)) : judgeEvents(chat.kept, () => false)
  const answers = [await kept]
  for (const id of new Set([last && runOf(last), ...listed])) {
    if (!id) continue
    const incarnation = named.includes(id) && (await find(chat.run(id)))
    answers.push(
      incarnation ? judged(incarnation, true) : await judgeUnnamedRun(chat, id, Boolean(last)),
    )
  }
  return { log, answers: answers.filter((answer) => answer !== undefined) }
}

/** Whether a name below `runs` can be the id of a run. Other names belong to nested chats. */
export const isRunName = (name: string) => /^\w+$/.test(name) && name !== "history"
