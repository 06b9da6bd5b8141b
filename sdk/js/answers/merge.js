// @ts-check
// Adds a page's request, and later its answer, to the stored history. The page may be outdated, so
// its list can add messages, but a message that the list lacks does not count as removed. The page
// names its removals in `removed`. Python's merge.py has the same rules. No I/O.
"use strict"

const { AnswerError } = require("../client/error.js")
const { accepted } = require("./accept.js")
const { isSame, partsOf, withUnsaved } = require("./unsaved.js")
const { checkedTools, isUnverified } = require("./untrusted.js")

/** @typedef {import("./unsaved.js").Message} Message */
/** @typedef {Partial<import("../answers").QuestionBody<Message>> & { message?: Message }} Body */

/** @param {Message} [message] */
const isAnswer = (message) => message?.role === "assistant"

/** @param {string} message */
const invalid = (message) => new AnswerError("invalid_option", message)

/**
 * An application may use `removed` for something else, so only an array counts.
 * @param {Body} body
 */
const removedIn = ({ removed }) => (Array.isArray(removed) ? removed : [])

/**
 * @param {readonly Message[]} stored
 * @param {Body} body
 * @param {import("../answers").QuestionOptions} [options]
 */
function mergeQuestion(stored, body, options) {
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

/**
 * The history that the page asks for, with its messages as it has sent them.
 * @param {readonly Message[]} stored
 * @param {readonly Message[]} sent
 * @param {Body} body
 */
function requested(stored, sent, body) {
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
 *
 * @param {readonly Message[]} stored
 * @param {readonly Message[]} sent
 * @param {Body} body
 */
function withRemovals(stored, sent, body) {
  /** @param {Message} message */
  const isRemoved = ({ id }) => removedIn(body).includes(id)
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
 *
 * @param {readonly Message[]} stored
 * @param {readonly Message[]} sent
 * @param {Body["seen"]} seen given only if the page has removed messages
 */
function appended(stored, sent, seen) {
  const merged = withUnsaved(stored, sent)
  /** @param {Message} message */
  function isNew(message) {
    if (merged.some(({ id }) => id === message.id)) return false
    return !isAnswer(message) || (seen && !seen.includes(message.id))
  }
  let start = sent.length - 1
  while (start > 0 && isNew(sent[start - 1])) start--
  return [...merged, ...sent.slice(start)]
}

/**
 * An approval or a tool's result, after which the model continues the last answer.
 * @param {readonly Message[]} stored
 * @param {readonly Message[]} sent
 */
function continued(stored, sent) {
  const merged = withUnsaved(stored, sent)
  const answer = merged[merged.length - 1]
  const copy = sent[sent.length - 1]
  const isBehind = partsOf(copy).length < partsOf(answer).length
  const addsNothing = isSame(answer, stored[stored.length - 1])
  return answer.id !== copy.id || (isBehind && addsNothing) ? null : merged
}

/**
 * An edit or a regeneration, which removes the messages after its question.
 * @param {readonly Message[]} stored
 * @param {number} at the place of the question
 * @param {Message} question the page's copy
 * @param {Body} body
 */
function rewritten(stored, at, question, { trigger, seen }) {
  if (stored[at].role !== "user") return null
  const isEdit = trigger !== "regenerate-message" && !isSame(stored[at], question)
  const later = stored.slice(at + 1)
  const isAllowed = seen
    ? later.every(({ id }) => seen.includes(id))
    : isEdit || later.every(isAnswer)
  return isAllowed ? [...stored.slice(0, at), isEdit ? question : stored[at]] : null
}

/**
 * @param {readonly Message[]} stored
 * @param {readonly Message[]} messages
 */
function mergeAnswer(stored, messages) {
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
 *
 * @param {readonly Message[]} stored
 * @param {readonly Message[]} messages
 */
function isIdTaken(stored, messages) {
  const { id } = messages[messages.length - 1]
  const question = questionBefore(messages, messages.length - 1)
  return [stored, messages].some((list) => {
    const ids = list.map((message) => message.id)
    return (!id || ids.includes(question)) && questionBefore(list, ids.indexOf(id)) !== question
  })
}

/**
 * The id of the last question before a place.
 * @param {readonly Message[]} messages
 * @param {number} at
 */
function questionBefore(messages, at) {
  const questions = messages.slice(0, at).filter(({ role }) => role === "user")
  return questions.pop()?.id
}

/** @param {readonly Message[] | undefined} messages */
function checked(messages) {
  if (Array.isArray(messages) && messages.every((it) => typeof it?.id === "string")) return messages
  throw invalid("`messages` must be an array of objects with a string `id`")
}

module.exports = { mergeAnswer, mergeQuestion }
