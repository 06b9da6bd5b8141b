// Checks the body of a POST and the query of a GET. The browser is not trusted, so only known
// members are copied.

import type { Message } from "../answers/message.ts"
import { invalid } from "./error.ts"
import { isDeeper, isObject } from "./json.ts"
import type { Format } from "./records.ts"

type Common = {
  id: string
  tab: string
  seen: string | null
  lastSeen: string | null
  body: Record<string, unknown>
}
type Ask = Common & { kind: "ask"; message: Message; answers: unknown[] }
type Edit = Common & { kind: "edit"; message: Message; replaces?: string }
type Continue = Common & { kind: "continue"; answers: unknown[] }
export type TurnRequest = Ask | Edit | Continue | (Common & { kind: "regenerate" })
export type AnswersRequest = Common & { kind: "answer"; answers: unknown[] }

const KINDS: unknown[] = ["ask", "edit", "continue", "regenerate", "answer"]
const ROLES: unknown[] = ["system", "user", "assistant"]

const MAX_DEPTH = 64
const MAX_TITLE_LENGTH = 200

/** The server's limit, less the two levels that a record adds around a message. */
const MAX_STORED_DEPTH = 124

function identifier(value: unknown, name: string) {
  if (typeof value === "string" && /^[!-~]{1,128}$/.test(value)) return value
  throw invalid(`\`${name}\` must have 1 to 128 visible ASCII characters`)
}

/** @param stored the chat's messages, whose files an edit may keep */
export function parseRequest(
  format: Format,
  json: unknown,
  stored?: Message[],
): TurnRequest | AnswersRequest | { kind: "stop"; id: string } {
  if (!isObject(json)) throw invalid("the body must be a JSON object")
  if (isDeeper(json, MAX_DEPTH)) throw invalid(`the body has more than ${MAX_DEPTH} levels`)
  const { kind, message, answers, seen = null, lastSeen = null, body = {} } = json
  if (kind === "stop") return { kind, id: identifier(json.id, "id") }
  if (!KINDS.includes(kind))
    throw invalid("`kind` must be ask, edit, continue, regenerate, answer or stop")
  if (!isObject(body)) throw invalid("`body` must be an object")
  // The application chooses the ids of its own messages, so this one may be any text.
  if (lastSeen !== null && typeof lastSeen !== "string") throw invalid("`lastSeen` must be text")
  const common = {
    tab: identifier(json.tab, "tab"),
    seen: seen === null ? null : identifier(seen, "seen"),
    lastSeen,
    body,
  }
  if (kind === "regenerate") return { ...common, kind, id: identifier(json.id, "id") }
  if (kind === "continue" || kind === "answer")
    return { ...common, kind, id: identifier(json.id, "id"), answers: list(answers) }
  if (!isObject(message) || message.role !== "user")
    throw invalid("`message` must have the role `user`")
  const id = identifier(message.id, "message.id")
  const given = { ...message, id, role: "user" as const }
  const question = { ...common, id, message: format.question(given, stored) }
  if (kind === "ask") return { ...question, kind, answers: list(answers ?? []) }
  const replaces = json.replaces ?? undefined
  return {
    ...question,
    kind: "edit",
    replaces: replaces === undefined ? undefined : identifier(replaces, "replaces"),
  }
}

function list(answers: unknown) {
  if (Array.isArray(answers)) return answers
  throw invalid("`answers` must be an array")
}

/** Checks the messages that the application adds. They are trusted, so all their members remain. */
export function parseMessages(format: Format, json: unknown): Message[] {
  if (!Array.isArray(json)) throw invalid("`messages` must be an array")
  const ids = new Set<unknown>()
  for (const [index, message] of json.entries()) {
    const problem = problemOf(format, message, ids)
    if (problem) throw invalid(`\`messages[${index}]\` ${problem}`)
    if (message.id) ids.add(message.id)
  }
  if (json.length && !ids.size) throw invalid("at least one message must have an `id`")
  return json.map((message) => format.repair(message))
}

/**
 * The reason why a message of the application cannot be stored, if there is one.
 * @param ids of the earlier messages
 */
function problemOf(format: Format, message: unknown, ids: Set<unknown>) {
  if (!isObject(message) || !ROLES.includes(message.role))
    return "must have the role `system`, `user` or `assistant`"
  if (typeof (message.id ?? "") !== "string") return "must have text as its `id`"
  if (ids.has(message.id)) return "has the `id` of an earlier message"
  if (isDeeper(message, MAX_STORED_DEPTH)) return `has more than ${MAX_STORED_DEPTH} levels`
  return format.problemOf?.(message)
}

/** A title in one line. */
export function parseTitle(title: unknown) {
  const line =
    typeof title === "string" ? title.replace(/[ \p{Cc}]+/gu, " ").replace(/^ | $/g, "") : ""
  if (line && [...line].length <= MAX_TITLE_LENGTH) return line
  throw invalid(`a title must be text of 1 to ${MAX_TITLE_LENGTH} characters`)
}

export type Position = ReturnType<typeof parsePosition>

export function parsePosition(query: URLSearchParams) {
  const offset = query.get("offset") ?? undefined
  if (offset !== undefined && !/^(-1|\d{16}_\d{16})$/.test(offset))
    throw invalid("`offset` must be the offset of a frame")
  function count(name: string) {
    const text = query.get(name)
    if (text === null) return undefined
    if (!/^\d{1,9}$/.test(text)) throw invalid(`\`${name}\` must be a whole number`)
    return Number(text)
  }
  const newest = count("newest")
  return {
    tab: query.get("tab") ?? undefined,
    offset,
    events: count("events"),
    newest: newest === undefined ? undefined : Math.max(newest, 1),
    before: count("before"),
    isLive: query.get("live") !== "false",
    takesDeltas: query.get("deltas") === "true",
  }
}
