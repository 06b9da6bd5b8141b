// A chat in a browser: one `fetch`, no framework. `page.js` is the looks; this is what you would copy.

/** A stream that is read as it was written, from its start, through every loss of the connection. */
class Reader {
  #url
  #read = 0
  #decoder = new TextDecoder()

  constructor(stream) {
    this.#url = `/v1/stream/${stream}?offset=-1&live=raw`
  }

  /**
   * Reads until the stream is closed or `show` returns true. Another call continues there. Only text and bytes report
   * their close, because JSON has no ranges.
   */
  async follow(show, report) {
    for (;;) {
      const connection = new AbortController()
      const { signal } = connection
      const before = this.#read
      let hasEnded = false
      const response = await fetch(this.#url, { signal, headers: { Range: `bytes=${this.#read}-` } }).catch(() => null)
      // Closed, and there is no more. The end of a body does not prove that: Safari also ends a broken one normally.
      if (response?.status === 416) return
      if (response?.ok) {
        report("connected", this.#read)
        // JSON has no ranges, so its lines come again.
        let known = response.status === 206 ? 0 : this.#read
        const body = response.body.getReader()
        for (let piece; (piece = await body.read().catch(() => null)); ) {
          hasEnded = piece.done
          if (hasEnded) break
          const fresh = piece.value.subarray(known)
          known = Math.max(0, known - piece.value.length)
          this.#read += fresh.length
          if (show(this.#decoder.decode(fresh, { stream: true }), this.#read)) return connection.abort()
        }
      }
      if (hasEnded && this.#read > before) continue
      if (!hasEnded) report("disconnected")
      await new Promise((resolve) => setTimeout(resolve, 500))
    }
  }
}

/**
 * Shows a chat as it is and as it becomes. One connection is enough: the chat says that an answer begins, the answer is
 * followed to its end, and then the chat again.
 */
export async function followChat(chat, { user, assistant, report }) {
  const turns = new Reader(chat)
  let text = ""
  for (;;) {
    await turns.follow((piece) => (text += piece).includes("\n"), report)
    const lines = text.split("\n")
    text = lines.pop()
    for (const turn of lines.map((line) => JSON.parse(line))) {
      if (turn.role === "user") user(turn.text)
      else {
        const answer = assistant(turn)
        await new Reader(turn.stream).follow((text, bytes) => answer.add(text, bytes), report)
        answer.end()
      }
    }
  }
}

export async function post(path, body) {
  const response = await fetch(path, { method: "POST", body })
  if (!response.ok) throw new Error(await response.text())
  return response.status === 204 ? null : response.json()
}
