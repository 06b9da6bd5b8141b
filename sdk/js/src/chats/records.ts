// The records of a chat's log, and the state that they add up to. FORMAT.md describes them.

import type { Message } from "../answers/message.ts"
import type { Overlap } from "./deltas.ts"
import { Entry } from "./entries.ts"
import { isObject, type Members } from "./json.ts"
import type { ChatEnding, ChatFormat, TurnKind } from "./types.ts"

/** An approval or a tool result of a browser. */
export type Answer = Members

type Question = Parameters<ChatFormat<Message>["question"]>[0]

/** Members that only the package's own formats provide. Each rule has a default without them. */
export interface Extensions {
  /** Adds answers to the pending ones, although other calls remain open. It throws a refusal. */
  collect?: (message: Message, pending: Answer[], given: unknown[]) => Collected
  /** Whether an unfinished answer is worth more than the answer that it would replace. */
  hasContent?: (message: Message) => boolean
  /** The message to store for a run without output, if its metadata says why. */
  emptyAnswer?: (id: string, metadata: unknown) => Message[]
  /** Corrects an answer's marks by the facts of its run. `base` is the message that it continues. */
  markEnd?: (message: Message, how: ChatEnding, base?: Message) => Message
  /** Closes the calls whose approval no run has used. `stored` is the message without approvals. */
  closeUnstarted?: (message: Message, stored: Message, browserTools: readonly string[]) => Message
  /** Omits the parts that providers refuse, and the message if none remains. */
  forModel?: (message: Message) => Message[]
  /** The reason why a message of the application is malformed. */
  problemOf?: (message: Members) => string | undefined
  /** Also accepts the files of stored questions. */
  question: (message: Question, stored?: Message[]) => Message
  eventsAreText?: boolean
}

/** The message shows the answers. */
export type Collected = { answers: Answer[]; message: Message }
export type Format = ChatFormat<Message> & Extensions

/** Keeps the first `from` messages, and replaces the others. */
export type Change = { from: number; messages: Message[] }

type Claim = { key: string; run: string; reply: string; tab?: string }

interface TurnMembers {
  kind: TurnKind
  place: number
  tab: string
  at: number
  wait: number
  answers?: Answer[]
  /** Whether `admit` has replaced the question. */
  rewritten?: boolean
}

interface EndMembers {
  end: string
  how: ChatEnding
  reply: string
  tab: string
  count: number
  error?: string
  unknown?: unknown[]
  /** The metadata of the run, while its answer waits for the browser. */
  metadata?: unknown
  /** See `Chat`. */
  unexplained?: string[]
}

export type Turn = Change & Claim & TurnMembers
export type End = Change & EndMembers
type Extras = { claims?: Claim[]; dropped?: string[]; same?: Overlap }
export type LogRecord = Change & Partial<Turn> & Partial<End> & Extras

/** A claim with the last message before and after its turn, until a checkpoint drops them. */
export type KnownClaim = Claim & { before?: Message; pending?: Answer[]; after?: Message }

export interface Chat {
  messages: Message[]
  /** One for each message. */
  entries: Entry[]
  last: LogRecord
  /** The claims by their keys. */
  claims: Map<string, KnownClaim>
  /** The ids of all messages that the chat contains or has contained. */
  ids: Set<string>
  /** The ids of the questions whose run has ended without output, for an unknown cause. */
  unexplained: Set<string>
  /** The index from which the messages are unknown, because records are missing. */
  gap?: number
}

/** The last record of a chat without records. */
export const EMPTY: LogRecord = { from: 0, messages: [] }

/**
 * Whether a record is a turn or an end. An application's own record may also have `run` or `end`.
 * It must not receive an end, and the stream that it names must not be changed.
 */
export const namesRun = ({ run, end, reply, how }: LogRecord) =>
  typeof (run ?? end) === "string" && typeof (reply ?? how) === "string"

/** A chat has a run in progress exactly if its last record is a turn. */
export const isTurn = (record: LogRecord): record is Turn =>
  typeof record.run === "string" && typeof record.reply === "string"

/** Whether a record replaces all earlier ones. */
export const isCheckpoint = (record: LogRecord | null) =>
  record?.claims !== undefined && record.from === 0

/** The newest run at the time of a record. */
export const runOf = (record: LogRecord) => (namesRun(record) && (record.run ?? record.end)) || null

/** The id of the question that a turn answers, or of the answer that it continues. */
export const subjectOf = ({ key }: Turn) => String(key).split(" ")[1]

/** The ids of messages. Saved messages may lack one. */
export const idsOf = (messages: Message[]) =>
  messages.map((message) => message?.id).filter((id) => typeof id === "string" && id !== "")

export const lastIdOf = (messages: Message[]): string | undefined => idsOf(messages).at(-1)

/** Changes a list in place. */
export function apply<Item>(messages: Item[], change: { from: number; messages: Item[] }) {
  messages.splice(change.from)
  for (const message of change.messages) messages.push(message)
}

/**
 * Adds up records, from the start of a log or from an earlier state, which remains unchanged.
 * @param records with `null` for an erased record
 */
export function replay(records: (LogRecord | null)[], base?: Chat): Chat {
  const chat: Chat = {
    messages: [...(base?.messages ?? [])],
    entries: [...(base?.entries ?? [])],
    last: base?.last ?? EMPTY,
    claims: new Map(base?.claims),
    ids: new Set(base?.ids),
    unexplained: new Set(base?.unexplained),
    gap: base?.gap,
  }
  for (const [index, record] of records.entries()) {
    if (record === null) continue
    const before = chat.messages.at(-1)
    chat.gap = gapAfter(chat, record, records[index - 1] === null)
    apply(chat.messages, record)
    apply(chat.entries, { from: record.from, messages: record.messages.map((it) => new Entry(it)) })
    for (const id of [...(record.dropped ?? []), ...idsOf(record.messages)]) chat.ids.add(id)
    for (const id of record.unexplained ?? []) chat.unexplained.add(id)
    if (record.claims) chat.claims = new Map(record.claims.map((claim) => [claim.key, claim]))
    if (isTurn(record)) {
      const { key, run, reply, tab } = record
      const after = record.rewritten ? undefined : chat.messages.at(-1)
      const details = { before, pending: chat.last.answers, after }
      chat.claims.set(key, { key, run, reply, tab, ...details })
      if (record.place === chat.messages.length) chat.unexplained.delete(subjectOf(record))
    }
    chat.last = record
  }
  return chat
}

/**
 * A gap opens where a record builds on missing messages. It closes when a later record replaces
 * them.
 */
function gapAfter({ messages, last, gap }: Chat, record: LogRecord, followsErased: boolean) {
  const lacksTurn = followsErased && record.end && !record.claims && record.end !== runOf(last)
  // The erased turn may have edited the question.
  const known = Math.min(
    gap ?? messages.length,
    lacksTurn ? Math.max(0, record.from - 1) : Infinity,
  )
  return record.from > known ? known : undefined
}

/**
 * The messages that the model receives.
 * @param chat after the turn
 */
export function promptOf(format: Format, { entries }: Chat, turn: Turn) {
  const visible = turn.kind === "continue" ? entries : entries.slice(0, turn.place)
  return visible.flatMap((entry) => entry.prompt(format))
}

/**
 * Tells `toPrompt` which questions lack an answer for an unknown cause. An empty answer could carry
 * that mark too, but pages would show it, and providers would refuse it without `toPrompt`.
 */
export function markUnexplained(prompt: Message[], { unexplained }: Chat): Message[] {
  if (!unexplained.size) return prompt
  return prompt.map((message, index) => {
    if (!unexplained.has(message?.id) || prompt[index + 1]?.role !== "user") return message
    const metadata = message.metadata ?? {}
    if (!isObject(metadata)) return message
    return { ...message, metadata: { ...metadata, isUnexplained: true } }
  })
}

/** The message that a turn continues. */
export const baseOf = (turn: Turn) => (turn.kind === "continue" ? turn.messages.at(-1) : undefined)

/** The answer of a turn before its first event. */
export const draftOf = (format: Format, turn: Turn) => format.draft(turn.reply, baseOf(turn))
