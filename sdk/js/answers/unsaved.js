// @ts-check
// The parts of a chat that a page may know before the history does. Pages and routes share it. No
// I/O.
"use strict"

/** @typedef {Record<string, any>} Message */

/** The states of a tool call of the AI SDK, until it has a result. */
const PENDING = ["input-streaming", "input-available", "approval-requested", "approval-responded"]

/** @param {Record<string, any>} part */
const progressOf = ({ state }) => (PENDING.includes(state) ? PENDING.indexOf(state) : Infinity)

/**
 * @param {Message} message
 * @returns {Record<string, any>[]}
 */
const partsOf = ({ parts }) => (Array.isArray(parts) ? parts : [])

/**
 * A database may change the order of members.
 * @param {string} _
 * @param {unknown} value
 */
function sorted(_, value) {
  if (!value || typeof value !== "object") return value
  return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)))
}

/** @param {Message} message */
const contentOf = ({ parts, content }) => JSON.stringify([parts, content], sorted)

/**
 * An edit keeps the id of its question, so the content counts too.
 * @param {Message} a
 * @param {Message} b
 */
const isSame = (a, b) => a.id === b.id && contentOf(a) === contentOf(b)

/**
 * Pairs each part of an answer with the same tool call in a page's copy, if there is one. Some
 * providers use an id again in a later step, so calls with one id are paired in their order.
 * @param {Message} answer
 * @param {Message} copy
 * @returns {[Record<string, any>, Record<string, any> | undefined][]}
 */
function counterparts(answer, copy) {
  const unpaired = [...partsOf(copy)]
  return partsOf(answer).map((part) => {
    const id = part?.toolCallId
    const at = id ? unpaired.findIndex((other) => other?.toolCallId === id) : -1
    return [part, at < 0 ? undefined : unpaired.splice(at, 1)[0]]
  })
}

/**
 * The stored answer with the approvals and tool results of a page's copy.
 * @param {Message} answer
 * @param {Message} copy
 */
function withResults(answer, copy) {
  const parts = counterparts(answer, copy).map(([part, own]) =>
    own && progressOf(own) > progressOf(part) ? own : part,
  )
  return parts.length ? { ...answer, parts } : answer
}

/**
 * @param {readonly Message[]} stored
 * @param {readonly Message[]} shown
 */
function withUnsaved(stored, shown) {
  const last = stored[stored.length - 1]
  const at = shown.findIndex(({ id }) => last && id === last.id)
  if (at < 0) return [...stored]
  if (last.role === "assistant") return [...stored.slice(0, -1), withResults(last, shown[at])]
  const next = shown[at + 1]
  const isUnsaved = next?.role === "assistant" && !stored.some(({ id }) => id === next.id)
  return isUnsaved && isSame(last, shown[at]) ? [...stored, next] : [...stored]
}

module.exports = { contentOf, counterparts, isSame, partsOf, withUnsaved }
