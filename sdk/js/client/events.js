// @ts-check
// Splits a response into server-sent events.
"use strict"

const { newDecoder } = require("./text.js")

/** @typedef {{ name: string, data: string, id: string }} ServerEvent */

/** @param {Pick<Headers, "get">} headers */
const hasEvents = (headers) => Boolean(headers.get("content-type")?.startsWith("text/event-stream"))

class EventParser {
  #decoder = newDecoder()
  #partialLine = ""
  #name = ""
  #id = ""
  /** @type {string[]} */
  #data = []

  /** Whether the bytes so far end in the middle of an event. */
  get isInsideEvent() {
    return Boolean(this.#partialLine || this.#name || this.#data.length)
  }

  /**
   * Returns the events that end in these bytes.
   * @param {Uint8Array} bytes
   */
  push(bytes) {
    const lines = this.#decoder.decode(bytes, { stream: true }).split("\n")
    lines[0] = this.#partialLine + lines[0]
    this.#partialLine = lines.pop() ?? ""
    /** @type {ServerEvent[]} */
    const events = []
    for (const ended of lines) {
      const line = ended.endsWith("\r") ? ended.slice(0, -1) : ended
      if (line.startsWith("data:")) this.#data.push(valueOf(line))
      else if (line.startsWith("event:")) this.#name = valueOf(line)
      else if (line.startsWith("id:")) this.#id = valueOf(line)
      else if (!line) {
        const data = this.#data.join("\n")
        if (data) events.push({ name: this.#name || "message", data, id: this.#id })
        this.#name = ""
        this.#data = []
      }
    }
    return events
  }
}

/** @param {string} line */
function valueOf(line) {
  const start = line.indexOf(":") + 1
  return line.slice(line[start] === " " ? start + 1 : start)
}

module.exports = { EventParser, hasEvents }
