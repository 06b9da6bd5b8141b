// Offsets: an epoch, an underscore, and the position in bytes.

/** @param {string} offset */
export const position = (offset) => BigInt(offset.split("_")[1])

/**
 * Returns the offset of an earlier position. The server accepts a later epoch for a position, but not an earlier one.
 * @param {string} offset @param {bigint} bytes
 */
export const at = (offset, bytes) => `${offset.split("_")[0]}_${String(bytes).padStart(16, "0")}`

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
