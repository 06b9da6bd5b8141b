// A model provider over HTTP. The test decides on each token, and sees when the application hangs
// up.

import { randomUUID } from "node:crypto"
import { createServer } from "node:http"
import { text } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import { listen, patiently } from "../../js/test/kit/index.mjs"

/** @type {Map<string, Model>} */
const models = new Map()

const server = createServer(async (request, response) => {
  const body = await text(request).catch(() => "")
  const model = body && models.get(JSON.parse(body).at(-1))
  if (model) model.accept(response)
  else response.destroy()
})
server.unref()
export const MODEL_URL = `http://127.0.0.1:${await listen(server)}`

/** The reply to one question. */
export class Model {
  question = randomUUID()
  /**
   * The data of each event so far. No other answer has the same.
   * @type {string[]}
   */
  tokens = []
  calls = 0
  isFinished = false
  isAborted = false
  /** @type {import("node:http").ServerResponse | undefined} */
  #response

  constructor() {
    models.set(this.question, this)
  }

  /** @param {import("node:http").ServerResponse} response */
  accept(response) {
    this.calls++
    this.#response = response.on("close", () => (this.isAborted = !this.isFinished))
    response
      .writeHead(200, { "Content-Type": "text/event-stream", Connection: "close" })
      .flushHeaders()
  }

  /**
   * Sends tokens, each with `padding` more characters and after `pauseMs`.
   * @param {number} count
   */
  async say(count, { padding = 0, pauseMs = 0 } = {}) {
    await patiently("the model is called", () => this.calls)
    for (let n = 0; n < count && !this.isAborted; n++) {
      if (pauseMs) await sleep(pauseMs)
      const token = JSON.stringify({
        question: this.question,
        n: this.tokens.length,
        text: `é\u2028🙂"${"x".repeat(padding)}`,
      })
      this.tokens.push(token)
      this.#response?.write(`data: ${token}\n\n`)
      await patiently("the application reads the model", () => !this.#response?.writableNeedDrain)
    }
  }

  finish() {
    this.isFinished = !this.isAborted
    this.#response?.end()
  }

  /** Breaks the connection, so that the application's client throws. */
  fail() {
    // An invalid chunk, because a client may take a mere close after `Connection: close` for the end.
    this.#response?.socket?.end("?\r\n")
  }
}
