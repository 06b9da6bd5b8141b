// The rules of a chat: pure functions from the log and a request to the next record.
// sdk/cases/chats contains their cases.

import type { Message } from "../answers/message.ts"
import { isUnverified } from "../answers/untrusted.ts"
import { ChatError, busy, invalid, stale } from "./error.ts"
import { checkResults } from "./formats/ai-sdk-calls.ts"
import { isUnexplained } from "./formats/ai-sdk-marks.ts"
import { isEqual, omit, pick } from "./json.ts"
import { metadataOf } from "./metadata.ts"
import { withAnswers } from "./pending.ts"
import {
  apply,
  baseOf,
  draftOf,
  idsOf,
  isTurn,
  lastIdOf,
  replay,
  runOf,
  subjectOf,
  type Answer,
  type Chat,
  type End,
  type Format,
  type KnownClaim,
  type LogRecord,
  type Turn,
} from "./records.ts"
import type { AnswersRequest, TurnRequest } from "./requests.ts"
import type { ChatEnding } from "./types.ts"

const TITLE_LENGTH = 80

/** Newest turns whose repetition a checkpoint recognizes, even if their answers are gone. */
const RECENT_CLAIMS = 100

/**
 * The record that claims a turn, or the run that an equal request has claimed. Throws a refusal.
 * @param fresh unused ids, the time, and the time for a writer to begin
 * @param browserTools the tools whose results the request may contain
 */
export function decideTurn(
  format: Format,
  chat: Chat,
  request: TurnRequest,
  fresh: { run: string; reply: string; at: number; wait: number },
  browserTools: readonly string[] = [],
): { append: Turn } | { join: { run: string; reply: string } } {
  const { kind, id, seen, tab } = request
  const key = kind === "ask" ? `ask ${id}` : `${kind} ${id} ${seen ?? "-"}`
  const known = chat.claims.get(key)
  if (known) {
    if (!isRepetition(format, known, request)) throw stale()
    return { join: { run: known.run, reply: known.reply } }
  }
  if (kind !== "ask" && seen !== runOf(chat.last)) throw stale()
  if (isTurn(chat.last)) throw busy()
  if (dropsUnseen(chat, request)) throw stale()
  // The answers of a stale tab belong to calls that have been closed since.
  const given = "answers" in request && seen === runOf(chat.last) ? request.answers : []
  checkResults(chat.messages.at(-1), given, browserTools)
  const change =
    request.kind === "continue"
      ? continuation(format, chat, request)
      : newAnswer(format, chat, request, given, browserTools)
  return { append: { ...fresh, kind, key, tab, ...change } }
}

/**
 * Whether the application has added messages that the tab has not shown. They change no run, so
 * `seen` still matches. The tab knows of its own question, and of the answer of the run `seen`.
 */
function dropsUnseen({ messages, last }: Chat, { kind, id, lastSeen }: TurnRequest) {
  if (lastSeen === null || (kind !== "edit" && kind !== "regenerate")) return false
  return ![lastSeen, id, last.reply].includes(lastIdOf(messages))
}

function isRepetition(
  format: Format,
  { before, pending, after, tab }: KnownClaim,
  request: TurnRequest,
) {
  if (request.kind === "regenerate") return true
  // After a checkpoint or a rewrite the request is unknown. Another tab may have sent another one.
  if (!after) return tab === undefined || tab === request.tab
  if (request.kind !== "continue") return isEqual(after, request.message)
  return isEqual(after, answered(format, before as Message, pending, request.answers))
}

/** The message with the pending and the given answers, which must leave no call open. */
function answered(
  format: Format,
  message: Message,
  pending: Answer[] | undefined,
  given: unknown[],
) {
  const all = pending && format.collect ? format.collect(message, pending, given).answers : given
  return format.answer(message, all)
}

/** The index of the answer `id`, which must be the last message and must not be stopped. */
function placeToContinue({ messages, last }: Chat, id: string) {
  if (last.how === "stopped" && last.reply === id)
    throw new ChatError("stopped", "The answer was stopped.")
  const place = messages.length - 1
  if (messages[place]?.id !== id || messages[place].role !== "assistant") throw stale()
  // The model's next words would share the mark.
  if (isUnverified(messages[place])) throw invalid("an unverified answer cannot be continued")
  return place
}

function continuation(
  format: Format,
  chat: Chat,
  { id, answers }: { id: string; answers: unknown[] },
) {
  const place = placeToContinue(chat, id)
  const message = answered(format, chat.messages[place], chat.last.answers, answers)
  return { from: place, messages: [message], place, reply: id }
}

/** @param given answers for the last message */
function newAnswer(
  format: Format,
  chat: Chat,
  request: Exclude<TurnRequest, { kind: "continue" }>,
  given: unknown[],
  browserTools: readonly string[],
) {
  const { messages: old, entries, last } = chat
  const question = placeOfQuestion(old, request)
  const earlier = entries.slice(0, question).map((entry) => entry.repaired(format))
  if (question === old.length)
    earlier.splice(-1, 1, ...closedEnd(format, chat, given, browserTools))
  const changed = earlier.findIndex((message, index) => !isEqual(message, old[index]))
  const place = question + 1
  if (request.kind !== "regenerate") {
    const from = changed < 0 ? question : changed
    return { from, messages: [...earlier.slice(from), request.message], place }
  }
  // A regeneration drops nothing yet. Its end record does, if there is a new answer.
  const from = changed < 0 ? old.length : changed
  const messages = [...earlier, ...old.slice(question)].slice(from)
  return { from, messages, place, ...pick(last, "answers") }
}

/**
 * The last message, if any, with the pending and the given answers, and no open parts.
 * @param browserTools if they are unknown, any approved tool may have run in a browser
 */
function closedEnd(
  format: Format,
  { messages, last }: Chat,
  given: unknown[] = [],
  browserTools?: readonly string[],
) {
  const stored = messages.slice(-1)
  return withAnswers(format, stored, [...(last.answers ?? []), ...given]).map((message) => {
    const closed = browserTools && format.closeUnstarted?.(message, stored[0], browserTools)
    return format.repair(closed ?? message)
  })
}

function placeOfQuestion(messages: Message[], request: Exclude<TurnRequest, { kind: "continue" }>) {
  const indexOf = (id: string) => messages.findIndex((message) => message?.id === id)
  const found = indexOf(request.id)
  const replaces = request.kind === "edit" ? request.replaces : undefined
  if (request.kind !== "ask" && replaces === undefined) {
    if (messages[found]?.role !== "user") throw stale()
    return found
  }
  const place = replaces === undefined ? messages.length : indexOf(replaces)
  if (found >= 0 || place < 0) throw stale()
  return afterInstructions(messages, place)
}

/**
 * The first place from which a page may drop messages. It drops a system message only together with
 * an earlier question, so it can never remove the instructions at the start of a chat.
 */
function afterInstructions(messages: Message[], place: number) {
  const roles = [...messages.slice(place).map((message) => message?.role), "user"]
  return place + roles.lastIndexOf("system", roles.indexOf("user")) + 1
}

/** The record that stores answers without calling the model, or null if all are stored already. */
export function decideAnswers(
  format: Format,
  chat: Chat,
  { id, seen, answers: given }: AnswersRequest,
  browserTools: readonly string[] = [],
): LogRecord | null {
  if (!format.collect) throw invalid("this chat takes answers only with a continuation")
  if (seen !== runOf(chat.last)) throw stale()
  if (isTurn(chat.last)) throw busy()
  const from = placeToContinue(chat, id)
  checkResults(chat.messages[from], given, browserTools)
  const pending = chat.last.answers ?? []
  const { answers } = format.collect(chat.messages[from], pending, given)
  if (isEqual(answers, pending)) return null
  return { ...endOf(chat.last), from, messages: [chat.messages[from]], answers }
}

/**
 * The record that adds the application's messages at the end, or null if none is new. A message
 * that the user has removed or replaced is not new.
 */
export function decideAddition(format: Format, chat: Chat, given: Message[]): LogRecord | null {
  const { messages: old, last, ids } = chat
  // A message without an id is new if the one before it is. The first ones follow the first id.
  let [nearestId] = idsOf(given)
  const added = []
  for (const message of given) {
    nearestId = message.id || nearestId
    if (!ids.has(nearestId)) added.push(message)
  }
  if (!added.length) return null
  if (isTurn(last)) throw busy()
  // Only the last message can be continued, so its open calls are closed.
  const closed = closedEnd(format, chat)
  const changed = isEqual(closed, old.slice(-1)) ? [] : closed
  return { ...endOf(last), from: old.length - changed.length, messages: [...changed, ...added] }
}

/** The members that describe the newest run. Each record between two runs repeats them. */
const endOf = (last: LogRecord) =>
  pick(last, "end", "how", "reply", "tab", "count", "error", "metadata")

/** The record that ends a turn whose run has ended. */
export function decideEnd(
  format: Format,
  turn: Turn,
  events: unknown[],
  closedAs: ChatEnding,
): End {
  const draft = draftOf(format, turn)
  const unknown = events.filter((event) => !draft.push(event))
  const drafted = draft.messages()
  const isForeign = unknown.length > 0 && (unknown.length === events.length || !drafted.length)
  const error =
    draft.error ?? (isForeign ? "The answer does not have the format of this chat." : undefined)
  const how = closedAs === "done" && error !== undefined ? "failed" : closedAs
  const length = turn.from + turn.messages.length
  const replacesAnswer = turn.kind === "regenerate" && length > turn.place
  const isKept = (message: Message) => !replacesAnswer || (format.hasContent?.(message) ?? true)
  let messages = drafted
  if (!drafted.length && !replacesAnswer)
    messages = format.emptyAnswer?.(turn.reply, metadataOf(events)) ?? []
  else if (how !== "done") messages = drafted.filter(isKept).map((it) => format.repair(it))
  messages = messages.map((message) => format.markEnd?.(message, how, baseOf(turn)) ?? message)
  // A stop of a waiting answer calls `onEnd` again, when the run may be deleted.
  const isWaiting = how === "done" && messages.some((message) => format.isWaiting(message))
  const metadata = isWaiting ? metadataOf(events) : undefined
  const lacksCause = length === turn.place && isUnexplained(metadataOf(events))
  return {
    from: messages.length ? turn.place : length,
    messages,
    end: turn.run,
    how,
    reply: turn.reply,
    tab: turn.tab,
    count: events.length,
    ...(error !== undefined && { error }),
    ...(unknown.length > 0 && { unknown }),
    ...(metadata !== undefined && { metadata }),
    ...(lacksCause && { unexplained: [subjectOf(turn)] }),
    ...(!messages.length && pick(turn, "answers")),
  }
}

/**
 * The effect of a stop on the answer `id`: its run is closed, or a record prevents its
 * continuation, or there is none.
 */
export function decideStop(
  format: Format,
  last: LogRecord,
  id: string,
): { close: string } | { append: LogRecord } | { stopped: boolean } {
  if (last.reply !== id) return { stopped: false }
  if (isTurn(last)) return { close: last.run }
  const message = withAnswers(format, last.messages, last.answers).at(-1)
  if (last.how !== "done" || message?.id !== id || !format.isWaiting(message))
    return { stopped: last.how === "stopped" }
  const from = last.from + last.messages.length - 1
  return { append: { from, messages: [format.repair(message)], ...endOf(last), how: "stopped" } }
}

/** A record that has the effect of `record`, and replaces all earlier records. */
export function checkpointOf(chat: Chat, record: LogRecord): LogRecord {
  const messages = [...chat.messages]
  apply(messages, record)
  return {
    ...record,
    from: 0,
    messages,
    claims: claimsOf(chat, messages),
    ...unexplainedOf(replay([record], chat), messages),
    ...droppedOf(chat, messages),
  }
}

/**
 * The member by which a checkpoint retains the ids of messages that are gone.
 * @param messages that remain
 */
function droppedOf({ ids }: Chat, messages: Message[]) {
  const remaining = new Set(idsOf(messages))
  const dropped = [...ids].filter((id) => !remaining.has(id)).sort()
  return dropped.length ? { dropped } : {}
}

/**
 * The member by which a checkpoint retains the unexplained failures.
 * @param messages that remain
 */
function unexplainedOf(chat: Chat, messages: Message[]) {
  const unexplained = idsOf(messages).filter((id) => chat.unexplained.has(id))
  return unexplained.length ? { unexplained } : {}
}

/** The claims that a checkpoint retains. `remove` needs the runs of each remaining answer. */
function claimsOf({ claims }: Chat, messages: Message[]) {
  const ids = new Set(messages.map((message) => message?.id))
  return [...claims.values()]
    .filter(({ reply }, index) => ids.has(reply) || index >= claims.size - RECENT_CLAIMS)
    .map(({ key, run, reply, tab }) => ({
      key,
      run,
      reply,
      ...(tab !== undefined && !key.startsWith("ask ") && { tab }),
    }))
}

/** A checkpoint without one message. All records before it can be erased. */
export function decideRemoval(chat: Chat, id: string): LogRecord {
  if (isTurn(chat.last)) throw busy()
  const messages = chat.messages.filter((message) => message?.id !== id)
  return {
    ...omit(endOf(chat.last), "error", "metadata"),
    ...(idsOf(messages).includes(chat.last.reply ?? "") && pick(chat.last, "metadata")),
    ...(chat.messages.at(-1)?.id !== id && pick(chat.last, "answers")),
    from: 0,
    messages,
    claims: claimsOf(chat, chat.messages),
    ...unexplainedOf(chat, messages),
    ...droppedOf(chat, messages),
  }
}

/**
 * A removal for a chat that does not fit one append. Its record replaces only the last `count`
 * records, beginning with the first that contains the message.
 * @param records the whole log
 */
export function decidePartialRemoval(records: (LogRecord | null)[], id: string) {
  const removal = decideRemoval(replay(records), id)
  const first = records.findIndex((record) => record?.messages.some((it) => it?.id === id))
  const replaced = first < 0 ? [] : records.slice(first)
  const from = replaced.reduce(
    (least, record) => Math.min(least, record?.from ?? least),
    removal.messages.length,
  )
  const record = { ...removal, from, messages: removal.messages.slice(from) }
  return { record, count: replaced.length }
}

/** The start of the first question. It has no control characters, so an import accepts it again. */
export function titleOf(format: Format, messages: Message[]) {
  const question = messages.find((message) => message?.role === "user")
  const text = question ? format.text(question) : ""
  const line = text.replace(/[ \p{Cc}]+/gu, " ").replace(/^ | $/g, "")
  return [...line.slice(0, 2 * TITLE_LENGTH)].slice(0, TITLE_LENGTH).join("")
}
