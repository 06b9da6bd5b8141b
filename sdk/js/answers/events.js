// @ts-check
// The syntax of server-sent events. A block is the lines between two empty lines, each with its
// line feed.
"use strict"

const { parseObject } = require("../client/text.js")

/**
 * No data, or the start of JSON. Words such as `END`, `[DONE]` or `[ERROR] no credit` count as
 * whole.
 */
const UNFINISHED = /^(?:$|\{|\[(?![\w ]+\])|"[^"]*$)/

/** Cuts text into blocks, wherever its pieces end and whichever line ends it has. */
class Splitter {
  #block = ""
  #line = ""
  #isAfterReturn = false

  /** Length of the block that is not complete yet. */
  get pending() {
    return this.#block.length + this.#line.length
  }

  /** Whether the text ends inside a `data` line, and its data shows that a part is missing. */
  get isCut() {
    if (!this.#line || !"data:".startsWith(this.#line.slice(0, 5))) return false
    const data = values(this.#block + this.#line, "data").join("\n")
    return UNFINISHED.test(data.trim()) && !parseObject(data)
  }

  /**
   * Returns the blocks that this text completes.
   * @param {string} text
   */
  push(text) {
    if (!text) return []
    // Fast path: most pieces are one whole block.
    if (!this.pending && !this.#isAfterReturn && text[0] !== "\n" && !text.includes("\r")) {
      if (text.length > 2 && text.indexOf("\n\n") === text.length - 2) return [text.slice(0, -1)]
    }
    const lines = (this.#isAfterReturn ? text.replace(/^\n/, "") : text).split(/\r\n|\r|\n/)
    this.#isAfterReturn = text.endsWith("\r")
    lines[0] = this.#line + lines[0]
    this.#line = lines.pop() ?? ""
    const blocks = []
    for (const line of lines) {
      if (line) {
        this.#block += `${line}\n`
      } else if (this.#block) {
        blocks.push(this.#block)
        this.#block = ""
      }
    }
    return blocks
  }

  /** Returns the last block, if its empty line is missing. */
  end() {
    return this.push("\n\n\n")
  }
}

/**
 * Whether a block has more than comments.
 * @param {string} block
 */
const isEvent = (block) => /(^|\n)[^:]/.test(block)

/**
 * The values of a field.
 * @param {string} block
 * @param {string} name
 */
function values(block, name) {
  const lines = block.split("\n").filter((line) => line === name || line.startsWith(`${name}:`))
  return lines.map((line) => line.slice(name.length + 1).replace(/^ /, ""))
}

/** @param {string} block */
const hasId = (block) => /(^|\n)id[:\n]/.test(block)

/**
 * The id that the application has given to an event.
 * @param {string} block
 */
const idOf = (block) => values(block, "id").at(-1)

/**
 * The members of an event's data: none if it is no JSON object, and `undefined` if there is no
 * data.
 *
 * @param {string} block
 * @returns {Record<string, unknown> | undefined}
 */
function dataOf(block) {
  const lines = values(block, "data")
  return lines.length ? (parseObject(lines.join("\n")) ?? {}) : undefined
}

/** @param {string | null} contentType */
const isEventStream = (contentType) => /^text\/event-stream\s*(;|$)/i.test(contentType ?? "")

/**
 * The kind of a body, if it can be kept.
 * @param {string | null} contentType
 */
function kindOf(contentType) {
  if (isEventStream(contentType)) return "events"
  if (!contentType || /charset=(?!"?(utf-?8|us-ascii))/i.test(contentType)) return undefined
  if (/^application\/(x-)?(ndjson|jsonl|jsonlines)\s*(;|$)/i.test(contentType)) return "lines"
  return /^text\/plain\s*(;|$)/i.test(contentType) ? "text" : undefined
}

module.exports = { Splitter, dataOf, hasId, idOf, isEvent, isEventStream, kindOf, values }
