// Offsets: an epoch, an underscore, and the position in bytes.

/** @param {string} offset */
export const position = (offset) => BigInt(offset.split("_")[1])

/** @param {string} offset */
const epoch = (offset) => offset.split("_")[0]

/** The offsets of a stream, as far as a page has read it. Each batch must have only one epoch. */
export class Offsets {
  /** The last offset of each epoch, oldest first. */
  #ends

  /** @param {string} start */
  constructor(start) {
    this.#ends = [start]
  }

  /** The end of what has arrived. */
  get end() {
    return this.#ends.at(-1)
  }

  set end(offset) {
    if (epoch(offset) === epoch(this.end)) this.#ends.pop()
    this.#ends.push(offset)
  }

  /** Returns the offset of a position. @param {bigint} bytes */
  at(bytes) {
    const before = this.#ends.findLastIndex((end) => position(end) < bytes)
    return `${epoch(this.#ends[before + 1] ?? this.end)}_${String(bytes).padStart(16, "0")}`
  }
}

// Copies the whole offset of a message. The lists show only its position, which commands do not take.
document.addEventListener("click", async ({ target }) => {
  const button = target.closest?.("button.copy")
  if (!button) return
  try {
    await navigator.clipboard.writeText(button.value)
  } catch {
    // Pages without https have no clipboard.
    return void prompt("The offset at which this message begins", button.value)
  }
  button.textContent = "copied"
  setTimeout(() => (button.textContent = "copy"), 2000)
})
