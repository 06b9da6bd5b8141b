// Splits a stream of type text/event-stream into its events.

const LF = 10, CR = 13

/** Finds the events in bytes that arrive in pieces. Keeps at most `keep` bytes of each event. */
export class Events {
  #keep
  #decoder = new TextDecoder()
  #text = ""
  #length = 0
  #isLineEmpty = true
  #isAfterCr = false

  constructor(keep) {
    this.#keep = keep
  }

  /**
   * The events that end in this piece, as `{ name, data, comments, start, cut }`. `start` is the event's position, counted
   * from the beginning of the piece, so it may be negative. `cut` is the number of bytes that were not kept.
   */
  *feed(piece) {
    let begin = 0
    for (let at = 0; at < piece.length; at++) {
      const byte = piece[at]
      const endsCrLf = byte === LF && this.#isAfterCr
      this.#isAfterCr = byte === CR
      if (endsCrLf) {
        // The last byte of the previous event.
        if (begin === at && this.#length === 0) begin++
      } else if (byte !== LF && byte !== CR) {
        this.#isLineEmpty = false
      } else if (!this.#isLineEmpty) {
        this.#isLineEmpty = true
      } else {
        this.#take(piece.subarray(begin, at + 1))
        begin = at + 1
        yield { ...fields(this.#text + this.#decoder.decode()), start: begin - this.#length, cut: this.#length - this.#keep }
        this.#text = ""
        this.#length = 0
      }
    }
    this.#take(piece.subarray(begin))
  }

  #take(bytes) {
    this.#text += this.#decoder.decode(bytes.subarray(0, Math.max(0, this.#keep - this.#length)), { stream: true })
    this.#length += bytes.length
  }
}

/** The fields of one event. `data` is undefined if it has none. */
function fields(text) {
  const values = { event: [], data: [], "": [] }
  for (const [, field, value] of text.matchAll(/^(event|data|): ?([^\r\n]*)/gm)) values[field].push(value)
  return { name: values.event.at(-1), data: values.data.length > 0 ? values.data.join("\n") : undefined, comments: values[""] }
}
