// The last line of a terminal, in which the cursor can go back and overwrite text. Pure.

/** Characters after which the beginning of a line is final, as if the line had wrapped. */
const WIDTH = 4096

/** @typedef {{ text: string, style: object }} Run */

export class Line {
  /** @type {Run[]} */
  #runs = []
  #length = 0
  #column = 0
  /** Number of characters that the page has, and how many of them are still right. */
  #shown = 0
  #valid = 0

  get column() {
    return this.#column
  }

  set column(column) {
    this.#column = Math.max(0, Math.min(column, WIDTH))
  }

  get isFull() {
    return this.#length > WIDTH
  }

  /** Writes at the cursor, and moves it. @param {string} text @param {object} style */
  write(text, style) {
    const [start, end] = [this.#column, this.#column + text.length]
    if (start > this.#length) this.#runs.push({ text: " ".repeat(start - this.#length), style: {} })
    if (start >= this.#length) this.#runs.push({ text, style })
    else this.#runs = [...this.#slice(0, start), { text, style }, ...this.#slice(end)]
    this.#valid = Math.min(this.#valid, start)
    this.#length = Math.max(this.#length, end)
    this.#column = end
  }

  /** Erases the text from a column on. @param {number} start */
  erase(start) {
    this.#runs = this.#slice(0, start)
    this.#length = Math.min(this.#length, start)
    this.#valid = Math.min(this.#valid, start)
  }

  /** The changes since the last call: the number of characters to remove from the end, and the runs to add. */
  changes() {
    const changes = { removed: this.#shown - this.#valid, added: this.#slice(this.#valid) }
    this.#shown = this.#valid = this.#length
    return changes
  }

  /** @param {number} start */
  #slice(start, end = this.#length) {
    let at = 0
    const runs = this.#runs.map(({ text, style }) => {
      const part = text.slice(Math.max(0, start - at), Math.max(0, end - at))
      at += text.length
      // The other half of such a character is overwritten.
      return { text: part.replace(/^[\udc00-\udfff]/, " "), style }
    })
    return runs.filter(({ text }) => text)
  }
}
