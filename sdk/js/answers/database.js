// @ts-check
// The history of a chat in the application's database, behind the option `history`.
"use strict"

const { AnswerError } = require("../client/error.js")
const { changedTexts, textsOf } = require("./history.js")
const { isSame } = require("./unsaved.js")

/** @typedef {import("../answers").HistoryStore} HistoryStore */
/** @typedef {import("../answers").AnswerName} AnswerName */

/** @param {string} message */
const invalid = (message) => new AnswerError("invalid_option", message)

/** @param {any[]} stored */
function checked(stored) {
  if (stored.every((it) => it && typeof it === "object" && !Array.isArray(it))) return stored
  throw invalid("`history` must return each message as an object. If you store JSON text, parse it")
}

/**
 * Returns an error if the store has altered the question that was written last. `mergeAnswer` would
 * take that for an edit. If the store has no question at that index, the chat may have been
 * cleared, which is no error.
 *
 * @param {readonly any[]} stored
 * @param {readonly any[]} written the result of the same answer's previous `update`
 */
function alterationIn(stored, written) {
  const at = written.length - 1
  if (written[at]?.role !== "user" || stored[at]?.role !== "user") return undefined
  if (stored.some((message) => isSame(message, written[at]))) return undefined
  return invalid(
    "the stored question was altered, so `mergeAnswer` drops its answer. Unless it has just been " +
      "edited, make `history` return each message's `id`, `role`, `parts` and `metadata` unchanged",
  )
}

/**
 * @param {HistoryStore} store
 * @param {AnswerName} name
 */
async function loadFrom(store, name) {
  const messages = await store.load(name)
  if (Array.isArray(messages)) return checked(messages)
  throw invalid("`history.load` must return an array of messages, also for a new chat")
}

/**
 * Changes the history by a function. Returns the messages as the store receives them, or `null`.
 *
 * `isCurrent` is checked while the application holds its lock. So a late save of a replaced answer
 * either comes before those of the next answer, or is dropped.
 *
 * @param {HistoryStore} store
 * @param {AnswerName} name
 * @param {(stored: any[]) => readonly unknown[] | null} change
 * @param {() => Promise<boolean>} isCurrent
 * @param {(stored: any[]) => void} [inspect] called before `change`
 */
async function updateIn(store, name, change, isCurrent, inspect) {
  // This check waits out an outage of the server, so that no transaction has to.
  if (!(await isCurrent())) return null
  /** @type {any[] | null | undefined} */
  let messages
  await store.update(name, async (stored) => {
    if (!Array.isArray(stored))
      throw invalid("`history.update` must pass an array of messages to `change`")
    if (!(await isCurrent())) return (messages = null)
    inspect?.(checked(stored))
    messages = changedTexts(change, stored)?.map((text) => JSON.parse(text)) ?? null
    return messages
  })
  if (messages !== undefined) return messages
  throw invalid("`history.update` must await `change(stored)`, and must not catch its errors")
}

/**
 * Like `save` of history.js, it copies the messages now, and returns the function that stores them.
 *
 * @param {HistoryStore} store
 * @param {AnswerName} name
 * @param {readonly unknown[]} messages
 * @param {() => Promise<boolean>} isCurrent
 */
function saveIn(store, name, messages, isCurrent) {
  const copy = textsOf(messages).map((text) => JSON.parse(text))
  return async () => void (await updateIn(store, name, () => copy, isCurrent))
}

/**
 * Removes all messages, whichever answer is current.
 * @param {HistoryStore} store
 * @param {AnswerName} name
 */
async function clearIn(store, name) {
  await store.update(name, async () => [])
}

module.exports = { alterationIn, clearIn, loadFrom, saveIn, updateIn }
