// @ts-check
// The blocks that the package adds to a stored answer. sdk/FORMAT.md specifies them.
"use strict"

const { parseObject, toJson } = require("../client/text.js")
const { isEnding } = require("./endings.js")
const { Splitter } = require("./events.js")

/**
 * @typedef {{ writer?: string, key?: string | null, hook?: number, ahead?: boolean }} Note `hook`
 *   is the time limit of `onEnd`, in seconds. `ahead` is the option `runAhead`.
 */

const OPENER = ": streamkeeper\n"
const HEARTBEAT = ": heartbeat\n"
/** Precedes the application's own error event. */
const FAILURE = ": streamkeeper failed\n"
/** Marks an exact last event that is not stored. Only `resumableFetch` receives it. */
const UNSTORED = ": streamkeeper unstored\n"
/** These enclose a body with comments. Only `resumableFetch` receives them. */
const BODY_BEGINS = ": streamkeeper body begins\n"
const BODY_ENDS = ": streamkeeper body ends\n"
const WRAPPER = "event: streamkeeper\ndata: "

/**
 * @param {"note" | "exact" | "ending"} word
 * @param {string} value
 */
const directive = (word, value) => `: streamkeeper ${word} ${value}\n`

/**
 * The word and the value of a directive. A last event has its code as the word.
 * @param {string} block
 * @returns {(string | undefined)[]}
 */
const parseDirective = (block) => /^: streamkeeper (\w+) ?([^\n]*)/.exec(block)?.slice(1) ?? []

/** @param {Note} note */
const noteBlock = (note) => directive("note", toJson(note))

/**
 * @param {string} block
 * @returns {Note | undefined}
 */
function noteOf(block) {
  const [word, value = ""] = parseDirective(block)
  return word === "note" ? parseObject(value) : undefined
}

/**
 * The ending that a block stores, or asks the writer for.
 * @param {string} block
 */
function endingOf(block) {
  const [word, value] = parseDirective(block)
  const code = word === "ending" ? value : word
  return isEnding(code) ? code : undefined
}

/**
 * The block that stands for any text in an exact answer.
 * @param {string} text
 */
const wrap = (text) => `${WRAPPER}${JSON.stringify(text)}\n`

/**
 * Python stores each byte that is not UTF-8 as a lone surrogate. A position counts such bytes as a
 * browser decodes them.
 * @param {string} text
 */
const decodeEscapedBytes = (text) =>
  text.replace(/[\udc80-\udcff]+/gu, (escaped) =>
    new TextDecoder().decode(Uint8Array.from(escaped, (byte) => byte.charCodeAt(0) - 0xdc00)),
  )

/**
 * The text that a block of an exact answer stands for.
 * @param {string} block
 * @returns {string}
 */
const unwrap = (block) =>
  block.startsWith(WRAPPER)
    ? decodeEscapedBytes(JSON.parse(block.slice(WRAPPER.length)))
    : `${block}\n`

/**
 * A block of an exact answer as a client parses it.
 * @param {string} block
 */
const parsed = (block) => new Splitter().push(unwrap(block).replace(/^\ufeff/, ""))[0] ?? ""

module.exports = {
  BODY_BEGINS,
  BODY_ENDS,
  FAILURE,
  HEARTBEAT,
  OPENER,
  UNSTORED,
  directive,
  endingOf,
  noteBlock,
  noteOf,
  parseDirective,
  parsed,
  unwrap,
  wrap,
}
