// The syntax of server-sent events. A block is the lines between two empty lines, each with its
// line feed.

import { parseObject } from "../core/text.ts"

/**
 * No data, or the start of JSON. Words such as `END`, `[DONE]` or `[ERROR] no credit` count as
 * whole.
 */
const UNFINISHED = /^(?:$|\{|\[(?![\w ]+\])|"[^"]*$)/

/** Cuts text into blocks, wherever its pieces end and whichever line ends it has. */
export class Splitter {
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

  /** Returns the blocks that this text completes. */
  push(text: string) {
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

/** Whether a block has more than comments. */
export const isEvent = (block: string) => /(^|\n)[^:]/.test(block)

/** The values of a field. */
export function values(block: string, name: string) {
  const lines = block.split("\n").filter((line) => line === name || line.startsWith(`${name}:`))
  return lines.map((line) => line.slice(name.length + 1).replace(/^ /, ""))
}

export const hasId = (block: string) => /(^|\n)id[:\n]/.test(block)

/** The id that the application has given to an event. */
export const idOf = (block: string) => values(block, "id").at(-1)

/**
 * The members of an event's data: none if it is no JSON object, and `undefined` if there is no
 * data.
 */
export function dataOf(block: string): Record<string, unknown> | undefined {
  const lines = values(block, "data")
  return lines.length ? (parseObject(lines.join("\n")) ?? {}) : undefined
}

export const isEventStream = (contentType: string | null) =>
  /^text\/event-stream\s*(;|$)/i.test(contentType ?? "")

/** The kind of a body, if it can be kept. */
export function kindOf(contentType: string | null) {
  if (isEventStream(contentType)) return "events"
  if (!contentType || /charset=(?!"?(utf-?8|us-ascii))/i.test(contentType)) return undefined
  if (/^application\/(x-)?(ndjson|jsonl|jsonlines)\s*(;|$)/i.test(contentType)) return "lines"
  return /^text\/plain\s*(;|$)/i.test(contentType) ? "text" : undefined
}
