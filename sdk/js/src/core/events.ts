// Splits a response into server-sent events.

import { newDecoder } from "./text.ts"

export type ServerEvent = { name: string; data: string; id: string }

export const hasEvents = (headers: Pick<Headers, "get">) =>
  Boolean(headers.get("content-type")?.startsWith("text/event-stream"))

export class EventParser {
  #decoder = newDecoder()
  #partialLine = ""
  #name = ""
  #id = ""
  #data: string[] = []

  /** Whether the bytes so far end in the middle of an event. */
  get isInsideEvent() {
    return Boolean(this.#partialLine || this.#name || this.#data.length)
  }

  /** Returns the events that end in these bytes. */
  push(bytes: Uint8Array) {
    const lines = this.#decoder.decode(bytes, { stream: true }).split("\n")
    lines[0] = this.#partialLine + lines[0]
    this.#partialLine = lines.pop() ?? ""
    const events: ServerEvent[] = []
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

function valueOf(line: string) {
  const start = line.indexOf(":") + 1
  return line.slice(line[start] === " " ? start + 1 : start)
}
