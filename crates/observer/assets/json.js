// JSON as it was sent: values are found and indented by their bytes, because JSON.parse would round large numbers.

export const COMMA = 44
const QUOTE = 34, BACKSLASH = 92
const opens = (byte) => byte === 91 || byte === 123
const closes = (byte) => byte === 93 || byte === 125

/** Finds the values, each followed by a comma, in bytes that arrive in pieces. Keeps at most `keep` bytes of each value. */
export class Values {
  #keep
  #depth = 0
  #inString = false
  #escaped = false
  #kept = []
  #room = 0
  #length = 0

  constructor(keep) {
    this.#keep = this.#room = keep
  }

  /** The values that end in this piece, as `{ bytes, length }`, where `bytes` is the beginning of the value. */
  *feed(piece) {
    let begin = 0
    for (let at = 0; at < piece.length; at++) {
      const byte = piece[at]
      if (this.#inString) {
        if (this.#escaped) this.#escaped = false
        else if (byte === BACKSLASH) this.#escaped = true
        else if (byte === QUOTE) this.#inString = false
      } else if (byte === QUOTE) {
        this.#inString = true
      } else if (opens(byte)) {
        this.#depth++
      } else if (closes(byte)) {
        this.#depth--
      } else if (byte === COMMA && this.#depth === 0) {
        this.#take(piece.subarray(begin, at))
        yield this.#value()
        begin = at + 1
      }
    }
    this.#take(piece.subarray(begin))
  }

  #take(bytes) {
    this.#length += bytes.length
    if (this.#room === 0 || bytes.length === 0) return
    const kept = bytes.slice(0, this.#room)
    this.#room -= kept.length
    this.#kept.push(kept)
  }

  #value() {
    const bytes = new Uint8Array(this.#keep - this.#room)
    let at = 0
    for (const kept of this.#kept) {
      bytes.set(kept, at)
      at += kept.length
    }
    const value = { bytes, length: this.#length }
    this.#kept = []
    this.#room = this.#keep
    this.#length = 0
    return value
  }
}

const TOKENS = /"(?:[^"\\]|\\.)*"?|[[\]{},:]|[^\s"[\]{},:]+/gs

/** A value, or the beginning of one, with a line for each member. Its numbers and strings stay as they are. */
export function pretty(text) {
  let out = ""
  let depth = 0
  let before = ""
  const line = () => "\n" + "  ".repeat(depth)
  for (const token of text.match(TOKENS) ?? []) {
    const ends = token === "}" || token === "]"
    const opened = before === "{" || before === "["
    if (ends) depth--
    // A line begins with a member, and with the end of an object or array that has members.
    if (ends ? !opened : opened || before === ",") out += line()
    out += token === ":" ? ": " : token
    if (token === "{" || token === "[") depth++
    before = token
  }
  return out
}

/** JSON text with an element for each key, string, number and literal. The text itself does not change. */
export function coloured(text) {
  const out = document.createDocumentFragment()
  let end = 0
  for (const { 0: token, index } of text.matchAll(TOKENS)) {
    if ("[]{},:".includes(token)) continue
    const part = document.createElement("span")
    part.textContent = token
    if (token[0] !== '"') part.className = /[\d-]/.test(token[0]) ? "number" : "literal"
    else part.className = /^\s*:/.test(text.slice(index + token.length, index + token.length + 20)) ? "key" : "string"
    out.append(text.slice(end, index), part)
    end = index + token.length
  }
  out.append(text.slice(end))
  return out
}
