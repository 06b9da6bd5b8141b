// Copies the whole offset of a message. The lists show only its position in bytes, which commands do not take.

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
