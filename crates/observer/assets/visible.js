// Follows a stream only while the tab is visible. Over HTTP/1.1, all tabs of a browser share six connections to a server.

const nextChange = () => new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }))

/**
 * Runs `read` until it ends by itself. Its signal aborts when the tab is hidden, and it starts again when the tab is shown.
 * @param {(signal: AbortSignal) => Promise<unknown>} read
 */
export async function whileVisible(read) {
  for (;;) {
    while (document.hidden) await nextChange()
    const hidden = new AbortController()
    nextChange().then(() => hidden.abort())
    try {
      return await read(hidden.signal)
    } catch (error) {
      if (error !== hidden.signal.reason) throw error
    }
  }
}
