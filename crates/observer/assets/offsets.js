// Offsets: an epoch, an underscore, and the position in bytes.

/** @param {string} offset */
export const position = (offset) => BigInt(offset.split("_")[1])

/** @param {string} offset */
const epoch = (offset) => offset.split("_")[0]

/** The offsets of a stream, as far as a page has read it. */
export class Offsets {
  /** The last offset of each earlier epoch, oldest first. */
  #earlier = []

  /** @param {string} end The end of what has arrived. */
  constructor(end) {
    this.end = end
  }

  /** Moves the end. The epoch changes after a restart, and only the server knows where. @param {string} end @param {string} stream */
  async advance(end, stream) {
    if (epoch(end) !== epoch(this.end)) {
      const address = new URL(stream, location.href)
      address.searchParams.set("offset", "now")
      address.searchParams.set("epochs", "true")
      try {
        const response = await fetch(address, { signal: AbortSignal.timeout(5000) })
        if (response.ok) this.#earlier = await response.json()
      } catch {
        // The server also accepts a later epoch for a position, and the reader reports an outage.
      }
    }
    this.end = end
  }

  /** Returns the offset of an earlier position. @param {bigint} bytes */
  at(bytes) {
    const later = this.#earlier.find((end) => end < this.end && position(end) >= bytes) ?? this.end
    return `${epoch(later)}_${String(bytes).padStart(16, "0")}`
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
