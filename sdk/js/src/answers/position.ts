// The position of a client in the body of an answer. The browser and the application run the same
// code over the same body, so the application can skip what the browser has. sdk/FORMAT.md
// specifies the counting. No I/O.

/** The header that carries a position, in requests and in responses. */
export const HEADER = "streamkeeper-answer"

/** The value of that header with which an idle page asks for the id and the state of the answer. */
export const WHICH = "which"

const EVENT_END = /\n\r?\n|\r\r|\n\r(?=[^\n])/g
const LINE_END = /\n/g

/** Comments and ids differ between two responses with the same answer. */
const UNCOUNTED = /^(:|id:)/

/** Counts the whole units of a body: events, lines of NDJSON, or characters of plain text. */
export class Position {
  answer
  #unitEnd
  /** The text after the last counted unit. */
  held = ""
  count = 0
  /** The sum of the counted code points. It shows whether two bodies had the same units. */
  sum = 0

  /** @param answer the id of the answer */
  constructor(answer: string, contentType: string) {
    this.answer = answer
    if (/^text\/event-stream/i.test(contentType)) this.#unitEnd = EVENT_END
    else if (!/^text\/plain/i.test(contentType)) this.#unitEnd = LINE_END
  }

  /**
   * Returns the text of the units that this piece completes.
   * @param limit the count at which to stop
   */
  push(piece: string, limit: number = Infinity) {
    this.held += piece
    let length = 0
    if (!this.#unitEnd) length = this.#countCharacters(limit)
    // A large event is searched only when it may have ended.
    else if (/[\r\n]/.test(piece)) length = this.#countUnits(this.#unitEnd, limit)
    const whole = this.held.slice(0, length)
    this.held = this.held.slice(length)
    return whole
  }

  toString() {
    return `${this.answer}:${this.count}:${this.sum}`
  }

  #countCharacters(limit: number) {
    let length = 0
    for (const character of this.held) {
      if (this.count >= limit) break
      this.#add(character)
      length += character.length
    }
    return length
  }

  #countUnits(unitEnd: RegExp, limit: number) {
    let start = 0
    for (const found of this.held.matchAll(unitEnd)) {
      if (this.count >= limit) break
      const lines = this.held.slice(start, found.index).split(/[\r\n]/)
      const content = lines.filter((line) => !UNCOUNTED.test(line)).join("")
      if (content) this.#add(content)
      start = found.index + found[0].length
    }
    return start
  }

  #add(unit: string) {
    this.count++
    for (const character of unit) this.sum += character.codePointAt(0) ?? 0
  }
}

/** The sum of a part of a body, including an unfinished last unit. */
export function checksum(text: string, contentType: string) {
  const position = new Position("", contentType)
  position.push(text)
  if (position.held) position.push("\n\n")
  return position.sum
}
