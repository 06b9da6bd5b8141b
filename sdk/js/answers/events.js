// @ts-check
// The syntax of server-sent events. A block is the lines between two empty lines, each with its line feed.
"use strict"

/** Cuts text into blocks, wherever its pieces end and whichever line ends it has. */
class Splitter {
  #block = ""
  #line = ""
  #isAfterReturn = false

  /** Length of the block that is not complete yet. */
  get pending() {
    return this.#block.length + this.#line.length
  }

  /** Returns the blocks that this text completes. @param {string} text */
  push(text) {
    if (!text) return []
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

/** Whether a block has more than comments. @param {string} block */
const isEvent = (block) => /(^|\n)[^:]/.test(block)

/** The values of a field. @param {string} block @param {string} name */
function values(block, name) {
  const lines = block.split("\n").filter((line) => line === name || line.startsWith(`${name}:`))
  return lines.map((line) => line.slice(name.length + 1).replace(/^ /, ""))
}

/** The id that the application has given to an event. @param {string} block */
const idOf = (block) => values(block, "id").at(-1)

/**
 * The members of an event's data: none if it is no JSON object, and `undefined` if there is no data.
 *
 * @param {string} block
 * @returns {Record<string, unknown> | undefined}
 */
function dataOf(block) {
  const lines = values(block, "data")
  if (!lines.length) return undefined
  try {
    return Object(JSON.parse(lines.join("\n")))
  } catch {
    return {}
  }
}

/** @param {string | null} contentType */
const isEventStream = (contentType) => /^text\/event-stream\s*(;|$)/i.test(contentType ?? "")

module.exports = { Splitter, dataOf, idOf, isEvent, isEventStream }
