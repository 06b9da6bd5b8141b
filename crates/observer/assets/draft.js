// Keeps the text of the form while the page reloads for a stream that was created again.

const KEY = `draft:${location.pathname}`
const field = document.querySelector("#append textarea")

export function keepDraft() {
  try {
    if (field?.value) sessionStorage.setItem(KEY, field.value)
  } catch {
    // The browser forbids storage, or it is full.
  }
}

/** Returns whether there was a text to restore. */
export function restoreDraft() {
  try {
    const draft = field && sessionStorage.getItem(KEY)
    if (!draft) return false
    field.value = draft
    sessionStorage.removeItem(KEY)
    return true
  } catch {
    return false
  }
}
