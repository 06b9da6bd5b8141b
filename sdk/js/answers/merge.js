// @ts-check
// Adds a page's request, and later its answer, to the stored history. The page may be outdated, so
// its list only says what is new. Python's merge.py has the same rules. No I/O.
"use strict"

const { AnswerError } = require("../client/error.js")
const { isSame, partsOf, withUnsaved } = require("./unsaved.js")

/** @typedef {import("./unsaved.js").Message} Message */
/** @typedef {import("../answers").QuestionBody<Message>} Body */

/** @param {Message} [message] */
const isAnswer = (message) => message?.role === "assistant"

/**
 * @param {readonly Message[]} stored
 * @param {Body} body
 */
function mergeQuestion(stored, body) {
  const sent = checked(body?.messages)
  if (!Array.isArray(body.seen ?? []))
    throw new AnswerError("invalid_option", "`seen` must be an array of the ids of messages")
  if (!stored.length || !sent.length) return [...stored, ...sent]
  const last = sent[sent.length - 1]
  if (isAnswer(last)) return continued(stored, sent)
  const ids = stored.map(({ id }) => id)
  if (ids.includes(last.id)) return rewritten(stored, ids.indexOf(last.id), body)
  // Earlier messages that the history lacks were removed by another device.
  let start = sent.length - 1
  while (start > 0 && !isAnswer(sent[start - 1]) && !ids.includes(sent[start - 1].id)) start--
  return [...withUnsaved(stored, sent), ...sent.slice(start)]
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
 * @param {Body} body
 */
function rewritten(stored, at, { messages, trigger, seen }) {
  const question = messages[messages.length - 1]
  const isEdit = trigger !== "regenerate-message" && !isSame(stored[at], question)
  const removed = stored.slice(at + 1)
  const isAllowed = seen
    ? removed.every(({ id }) => seen.includes(id))
    : isEdit || removed.every(isAnswer)
  return isAllowed ? [...stored.slice(0, at), isEdit ? question : stored[at]] : null
}

/**
 * @param {readonly Message[]} stored
 * @param {readonly Message[]} messages
 */
function mergeAnswer(stored, messages) {
  const answer = checked(messages)[messages.length - 1]
  if (answer && stored.some(({ id }) => id === answer.id))
    return stored.map((message) => (message.id === answer.id ? answer : message))
  if (messages.length < 2) return stored.length ? [...stored] : [...messages]
  const at = stored.findIndex((message) => isSame(message, messages[messages.length - 2]))
  const later = stored.slice(at + 1)
  // The question was edited or removed, or the chat has continued from another answer to it.
  if (at < 0 || (isAnswer(later[0]) && later.length > 1)) return [...stored]
  return [...stored.slice(0, at + 1), answer, ...(isAnswer(later[0]) ? [] : later)]
}

/** @param {readonly Message[]} messages */
function checked(messages) {
  if (Array.isArray(messages) && messages.every((it) => typeof it?.id === "string")) return messages
  throw new AnswerError(
    "invalid_option",
    "`messages` must be an array of objects with a string `id`",
  )
}

module.exports = { mergeAnswer, mergeQuestion }
