// Adds a page's request, and later its answer, to the stored history. The page may be outdated, so
// its list can add messages, but a message that the list lacks does not count as removed. The page
// names its removals in `removed`. Python's merge.py has the same rules. No I/O.

import { accepted } from "./accept.ts"
import { AnswerError } from "./error.ts"
import type { Message } from "./message.ts"
import { isSame, partsOf, withShown } from "./unsaved.ts"
import { checkedTools, isUnverified } from "./untrusted.ts"

/** The body of a request of `useChat`. */
export interface QuestionBody<Message> {
  /** The page's list. Each message has an `id`, a `role`, and `parts` or `content`. */
  messages: readonly Message[]
  /** With `regenerate-message`, the stored question remains, even if the page has an older text. */
  trigger?: string | null
  /**
   * The ids that the page showed before this request. Without them, any edit is accepted, but only
   * the last answer can be regenerated.
   */
  seen?: readonly string[] | null
  /**
   * The ids of stored messages that the page has removed or edited. Each is replaced by its copy in
   * `messages`, or dropped if there is none. The request is refused unless the page has `seen` all
   * later messages.
   */
  removed?: readonly string[] | null
}

/** The body of a page that sends only its last message. */
export interface LastMessageBody<Message> extends Omit<QuestionBody<Message>, "messages"> {
  message: Message
}

/** Options of {@link mergeQuestion}. */
export interface QuestionOptions {
  /** The names of the tools whose results the page may send. Default: none. */
  browserTools?: readonly string[]
}

type Body = Partial<QuestionBody<Message>> & { message?: Message }

const isAnswer = (message?: Message) => message?.role === "assistant"

const invalid = (message: string) => new AnswerError("invalid_option", message)

/** An application may use `removed` for something else, so only an array counts. */
const removedIn = ({ removed }: Body) => (Array.isArray(removed) ? removed : [])

/**
 * Merges a page's request into the history. Returns `null` if the page is too outdated for that.
 *
 * The messages of `removed` are changed first. Then the page's last message decides:
 *
 * - A new question follows the stored messages. If the last of those has no answer, the page's copy
 *   of that answer is added first.
 * - A stored question is edited, or regenerated. This removes the later messages, and is refused
 *   unless the page has `seen` them.
 * - An answer adds its approvals and tool results to the stored one. It is refused if the chat has
 *   continued, or if the route has not saved that answer.
 *
 * A page writes only in its user's name:
 *
 * - A question has text as its `content`, or `parts` with text, data, and files whose URLs begin
 *   with `data:`, `http:` or `https:`. Beside these, only its `id`, `role` and `metadata` are stored.
 * - Of an answer that the history lacks, or whose text the page has changed, only the text is
 *   stored, with `metadata.isUnverified`. `toPrompt` quotes it as the user's words.
 * - Of any other answer, only approvals and the results of `browserTools` are stored.
 * - `removed` does not drop a system message.
 *
 * @throws an `AnswerError` with the code `invalid_option` if the page sends a new or changed system
 *   message, any other part of a question, or the result of another tool. Respond with 400 then
 */
export function mergeQuestion<Message extends { id: string; role: string }>(
  stored: readonly Message[],
  body: QuestionBody<Message> | LastMessageBody<Message>,
  options?: QuestionOptions,
): Message[] | null
export function mergeQuestion(stored: readonly Message[], body: Body, options?: QuestionOptions) {
  const browserTools = checkedTools(options?.browserTools)
  const sent = checked(body?.messages ?? (body?.message && [body.message]))
  if (!Array.isArray(body.seen ?? []))
    throw invalid("`seen` must be an array of the ids of messages")
  const isContinuation = isAnswer(sent[sent.length - 1])
  const context = { stored, browserTools, isContinuation }
  const trusted = new Set(stored)
  const merged = requested(stored, sent, body)?.map((message) =>
    trusted.has(message) ? message : accepted(message, context),
  )
  // The model's next words would share the mark of an unverified answer.
  return !merged || (isContinuation && isUnverified(merged[merged.length - 1])) ? null : merged
}

/** The history that the page asks for, with its messages as it has sent them. */
function requested(stored: readonly Message[], sent: readonly Message[], body: Body) {
  if (!stored.length) return [...sent]
  const kept = withRemovals(stored, sent, body)
  if (!kept || !sent.length) return kept
  const last = sent[sent.length - 1]
  if (isAnswer(last)) return kept.length ? continued(kept, sent) : null
  const at = kept.findIndex(({ id }) => id === last.id)
  if (at >= 0) return rewritten(kept, at, last, body)
  const hasRemoved = stored.some(({ id }) => removedIn(body).includes(id))
  return appended(kept, sent, hasRemoved ? body.seen : undefined)
}

/**
 * Replaces each message of `removed` by the page's copy, or drops it if there is none. A system
 * message is never dropped. Returns `null` unless the page has seen all that follows.
 */
function withRemovals(stored: readonly Message[], sent: readonly Message[], body: Body) {
  const isRemoved = ({ id }: Message) => removedIn(body).includes(id)
  const first = stored.findIndex(isRemoved)
  const affected = first < 0 ? [] : stored.slice(first)
  if (!affected.every((it) => isRemoved(it) || body.seen?.includes(it.id))) return null
  return stored.flatMap((message) => {
    if (!isRemoved(message)) return [message]
    return sent.find(({ id }) => id === message.id) ?? (message.role === "system" ? [message] : [])
  })
}

/**
 * Appends a new question, and the new messages directly before it. If the page has an answer that
 * the history lacks, another device has usually removed it. So that answer counts as new only if
 * the page has put it in place of removed messages.
 * @param seen given only if the page has removed messages
 */
function appended(stored: readonly Message[], sent: readonly Message[], seen: Body["seen"]) {
  const merged = withShown(stored, sent)
  function isNew(message: Message) {
    if (merged.some(({ id }) => id === message.id)) return false
    return !isAnswer(message) || (seen && !seen.includes(message.id))
  }
  let start = sent.length - 1
  while (start > 0 && isNew(sent[start - 1])) start--
  return [...merged, ...sent.slice(start)]
}

/** An approval or a tool's result, after which the model continues the last answer. */
function continued(stored: readonly Message[], sent: readonly Message[]) {
  const merged = withShown(stored, sent)
  const answer = merged[merged.length - 1]
  const copy = sent[sent.length - 1]
  const isBehind = partsOf(copy).length < partsOf(answer).length
  const addsNothing = isSame(answer, stored[stored.length - 1])
  return answer.id !== copy.id || (isBehind && addsNothing) ? null : merged
}

/**
 * An edit or a regeneration, which removes the messages after its question.
 * @param at the place of the question
 * @param question the page's copy
 */
function rewritten(
  stored: readonly Message[],
  at: number,
  question: Message,
  { trigger, seen }: Body,
) {
  if (stored[at].role !== "user") return null
  const isEdit = trigger !== "regenerate-message" && !isSame(stored[at], question)
  const later = stored.slice(at + 1)
  const isAllowed = seen
    ? later.every(({ id }) => seen.includes(id))
    : isEdit || later.every(isAnswer)
  return isAllowed ? [...stored.slice(0, at), isEdit ? question : stored[at]] : null
}

/**
 * Returns the history with an answer after its question, and before any newer question. If the
 * question has been edited or removed meanwhile, the history is unchanged.
 *
 * Throws `invalid_option` if a message of another turn has the answer's id, or if a new answer
 * comes without its question. In the AI SDK, pass `generateMessageId` and `originalMessages`.
 *
 * @param messages the result of {@link mergeQuestion}, with the answer as its last message
 */
export function mergeAnswer<Message extends { id: string; role: string }>(
  stored: readonly Message[],
  messages: readonly Message[],
): Message[] {
  const answer = checked(messages)[messages.length - 1]
  if (!answer) return [...stored]
  if (stored.some(({ id }) => id === answer.id)) {
    if (isIdTaken(stored, messages))
      throw invalid(
        "the answer was not saved, because another message has its id. Give each answer its own " +
          "id. In the AI SDK, pass the options `generateMessageId` and `originalMessages`",
      )
    return stored.map((message) => (message.id === answer.id ? answer : message))
  }
  if (messages.length === 1) {
    if (!stored.length) return [answer]
    throw invalid(
      "the answer was not saved, because `messages` lacks its question. In the AI SDK, pass the " +
        "result of `mergeQuestion` as the option `originalMessages`",
    )
  }
  const at = stored.findIndex((message) => isSame(message, messages[messages.length - 2]))
  const later = stored.slice(at + 1)
  // The question was edited or removed, or the chat has continued from another answer to it.
  if (at < 0 || (isAnswer(later[0]) && later.length > 1)) return [...stored]
  return [...stored.slice(0, at + 1), answer, ...(isAnswer(later[0]) ? [] : later)]
}

/**
 * Whether the stored message with the answer's id belongs to another question. A list that lacks
 * the answer's question cannot show that, so it is checked only if the answer's id is empty.
 */
function isIdTaken(stored: readonly Message[], messages: readonly Message[]) {
  const { id } = messages[messages.length - 1]
  const question = questionBefore(messages, messages.length - 1)
  return [stored, messages].some((list) => {
    const ids: (string | undefined)[] = list.map((message) => message.id)
    return (!id || ids.includes(question)) && questionBefore(list, ids.indexOf(id)) !== question
  })
}

/** The id of the last question before a place. */
function questionBefore(messages: readonly Message[], at: number) {
  const questions = messages.slice(0, at).filter(({ role }) => role === "user")
  return questions.pop()?.id
}

function checked(messages: readonly Message[] | undefined) {
  if (Array.isArray(messages) && messages.every((it) => typeof it?.id === "string")) return messages
  throw invalid("`messages` must be an array of objects with a string `id`")
}
