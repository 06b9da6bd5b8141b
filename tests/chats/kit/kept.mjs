// The routes of `keep` and `resume`, as a client uses them.

import { eventually } from "../../../sdk/js/test/kit/index.mjs"

/** Only a failing case has a response that lasts this long. */
const TIMEOUT_MS = 40_000

/** The body for a model that sends these words. It waits for `release` at each `null`. */
export const words = (...list) => ({ raw: list.map((word) => word && `data: ${word}\n\n`) })

/** The words of a body, and the code of its last event in brackets. */
export const wordsIn = (text) =>
  [...text.matchAll(/^data: (\w+)$|^: streamkeeper (\w+)$/gm)]
    .map(([, word, ending]) => word ?? `[${ending}]`)
    .join(" ")

/**
 * `sees` waits for a text, or for the end of the response. `done` resolves with its words, or with
 * its status. `worker` is a program, or the number of one of the application's.
 */
function client(chat, worker, init) {
  let hasEnded = false
  const sees = (word) => eventually(word, () => hasEnded || self.text.includes(word))
  const self = { text: "", sees }
  async function read() {
    const url = `${(worker.url ? worker : chat.app.workers[worker]).url}/answers/${chat.path}`
    const response = await fetch(url, { ...init, signal: AbortSignal.timeout(TIMEOUT_MS) })
    if (response.status !== 200) return `${response.status} ${await response.text()}`.trim()
    for await (const text of response.body.pipeThrough(new TextDecoderStream())) self.text += text
    return wordsIn(self.text)
  }
  self.done = read()
    .catch((error) => `broken after "${wordsIn(self.text)}": ${error.message}`)
    .finally(() => (hasEnded = true))
  return self
}

export const keep = (chat, worker, question, headers) =>
  client(chat, worker, { method: "POST", headers, body: JSON.stringify(question) })

export const resume = (chat, worker, headers) => client(chat, worker, { headers })

/** Gives the name a finished answer. */
export const answered = (chat, options) => keep(chat, 1, { body: words("old"), ...options }).done

/** Gives the name an answer whose model waits. Returns its client. */
export async function running(chat, options) {
  const first = keep(chat, 1, { body: words("old", null, "end"), ...options })
  await first.sees("data: old")
  return first
}
