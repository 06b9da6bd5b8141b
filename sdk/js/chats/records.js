// @ts-check
// The records of a chat's log, and the state that they add up to. FORMAT.md describes them.
"use strict"

const { Entry } = require("./entries.js")
const { isObject } = require("./json.js")

/** @typedef {import("./types").ChatMessage} Message */
/** @typedef {import("./json.js").Members} Answer An approval or a tool result of a browser. */

/**
 * Members that only the package's own formats provide. Each rule has a default without them.
 *
 * @typedef {object} Extensions
 * @property {(message: any, pending: Answer[], given: unknown[]) => Collected} [collect] adds
 *   answers to the pending ones, although other calls remain open. It throws a refusal
 * @property {(message: any) => boolean} [hasContent] whether an unfinished answer is worth more
 *   than the answer that it would replace
 * @property {(id: string, metadata: unknown) => Message[]} [emptyAnswer] the message to store
 *   for a run without output, if its metadata says why
 * @property {(message: any) => Message[]} [forModel] omits the parts that providers refuse, and
 *   the message if none remains
 * @property {(message: any) => string | undefined} [problemOf] the reason why a message of the
 *   application is malformed
 * @property {(message: any, stored?: Message[]) => any} question also accepts the files of stored
 *   questions
 * @property {boolean} [eventsAreText]
 */

/** @typedef {{ answers: Answer[], message: Message }} Collected The message shows the answers. */
/** @typedef {import("./types").ChatFormat<any> & Extensions} Format */

/**
 * Keeps the first `from` messages, and replaces the others.
 * @typedef {{ from: number, messages: Message[] }} Change
 */

/** @typedef {{ key: string, run: string, reply: string, tab?: string }} Claim */

/**
 * @typedef {object} TurnMembers
 * @property {import("./types").TurnKind} kind
 * @property {number} place
 * @property {string} tab
 * @property {number} at
 * @property {number} wait
 * @property {Answer[]} [answers]
 * @property {boolean} [rewritten] whether `admit` has replaced the question
 */

/**
 * @typedef {object} EndMembers
 * @property {string} end
 * @property {import("./types").ChatEnding} how
 * @property {string} reply
 * @property {string} tab
 * @property {number} count
 * @property {string} [error]
 * @property {unknown[]} [unknown]
 * @property {unknown} [metadata] of the run, while its answer waits for the browser
 * @property {string[]} [unexplained] see `Chat`
 */

/** @typedef {Change & Claim & TurnMembers} Turn */
/** @typedef {Change & EndMembers} End */
/** @typedef {import("./deltas.js").Overlap} Overlap */
/** @typedef {{ claims?: Claim[], dropped?: string[], same?: Overlap }} Extras */
/** @typedef {Change & Partial<Turn> & Partial<End> & Extras} LogRecord */

/**
 * A claim with the last message before and after its turn, until a checkpoint drops them.
 * @typedef {Claim & { before?: Message, pending?: Answer[], after?: Message }} KnownClaim
 */

/**
 * @typedef {object} Chat
 * @property {Message[]} messages
 * @property {Entry[]} entries one for each message
 * @property {LogRecord} last
 * @property {Map<string, KnownClaim>} claims by key
 * @property {Set<string>} ids of all messages that the chat contains or has contained
 * @property {Set<string>} unexplained the ids of the questions whose run has ended without output,
 *   for an unknown cause
 * @property {number} [gap] the index from which the messages are unknown, because records are
 *   missing
 */

/**
 * The last record of a chat without records.
 * @type {LogRecord}
 */
const EMPTY = { from: 0, messages: [] }

/**
 * Whether a record is a turn or an end. An application's own record may also have `run` or `end`.
 * It must not receive an end, and the stream that it names must not be changed.
 * @param {LogRecord} record
 */
const namesRun = ({ run, end, reply, how }) =>
  typeof (run ?? end) === "string" && typeof (reply ?? how) === "string"

/**
 * A chat has a run in progress exactly if its last record is a turn.
 * @param {LogRecord} record
 * @returns {record is Turn}
 */
const isTurn = (record) => typeof record.run === "string" && typeof record.reply === "string"

/**
 * Whether a record replaces all earlier ones.
 * @param {LogRecord | null} record
 */
const isCheckpoint = (record) => record?.claims !== undefined && record.from === 0

/**
 * The newest run at the time of a record.
 * @param {LogRecord} record
 */
const runOf = (record) => (namesRun(record) && (record.run ?? record.end)) || null

/**
 * The id of the question that a turn answers, or of the answer that it continues.
 * @param {Turn} turn
 */
const subjectOf = ({ key }) => String(key).split(" ")[1]

/**
 * The ids of messages. Saved messages may lack one.
 * @param {Message[]} messages
 */
const idsOf = (messages) =>
  messages.map((message) => message?.id).filter((id) => typeof id === "string" && id !== "")

/**
 * Changes a list in place.
 * @template Item
 * @param {Item[]} messages
 * @param {{ from: number, messages: Item[] }} change
 */
function apply(messages, change) {
  messages.splice(change.from)
  for (const message of change.messages) messages.push(message)
}

/**
 * Adds up records, from the start of a log or from an earlier state, which remains unchanged.
 * @param {(LogRecord | null)[]} records with `null` for an erased record
 * @param {Chat} [base]
 * @returns {Chat}
 */
function replay(records, base) {
  /** @type {Chat} */
  const chat = {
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
 * @param {Chat} chat
 * @param {LogRecord} record
 * @param {boolean} followsErased
 */
function gapAfter({ messages, last, gap }, record, followsErased) {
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
 * @param {Format} format
 * @param {Chat} chat after the turn
 * @param {Turn} turn
 */
function promptOf(format, { entries }, turn) {
  const visible = turn.kind === "continue" ? entries : entries.slice(0, turn.place)
  return visible.flatMap((entry) => entry.prompt(format))
}

/**
 * Tells `toPrompt` which questions lack an answer for an unknown cause. An empty answer could carry
 * that mark too, but pages would show it, and providers would refuse it without `toPrompt`.
 * @param {any[]} prompt
 * @param {Chat} chat
 * @returns {Message[]}
 */
function markUnexplained(prompt, { unexplained }) {
  if (!unexplained.size) return prompt
  return prompt.map((message, index) => {
    if (!unexplained.has(message?.id) || prompt[index + 1]?.role !== "user") return message
    const metadata = message.metadata ?? {}
    if (!isObject(metadata)) return message
    return { ...message, metadata: { ...metadata, isUnexplained: true } }
  })
}

/**
 * The answer of a turn before its first event.
 * @param {Format} format
 * @param {Turn} turn
 */
const draftOf = (format, turn) =>
  format.draft(turn.reply, turn.kind === "continue" ? turn.messages.at(-1) : undefined)

module.exports = {
  EMPTY,
  apply,
  draftOf,
  idsOf,
  isCheckpoint,
  isTurn,
  markUnexplained,
  namesRun,
  promptOf,
  replay,
  runOf,
  subjectOf,
}
