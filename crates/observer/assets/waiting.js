// Waits for a stream that does not exist, and then shows it.

/** Milliseconds between two requests. */
const PAUSE = 2000

/** Loads the page again as soon as its stream exists. A hidden page does not ask. @param {string} url */
export function reloadWhenCreated(url) {
  setTimeout(async () => {
    const response = document.hidden ? null : await fetch(url, { method: "HEAD", cache: "no-store" }).catch(() => null)
    if (response?.ok) location.reload()
    else if (response?.status !== 401 && response?.status !== 403) reloadWhenCreated(url)
  }, PAUSE)
}
