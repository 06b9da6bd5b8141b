// The client of the applications: a chat, and the tabs that read its answers.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { request } from "node:http"
import { patiently } from "../../js/test/kit/index.mjs"

/** @import { Model } from "./provider.js" */
/** @typedef {{ url: string }} Host */

/** One request, and the events of its response. */
export class Tab {
  status = 0
  /** @type {string[]} */
  tokens = []
  lastId = ""
  /**
   * The code of the last event, `done` without one, or `broken` for a cut connection. Empty while
   * it reads.
   */
  ending = ""
  /** The text after the last event, which is the whole body of other responses. */
  rest = ""
  /** @type {import("node:http").IncomingMessage | undefined} */
  response
  #code = ""
  /** @type {import("node:http").ClientRequest | undefined} */
  #request

  /**
   * @param {string} method
   * @param {string} url
   * @param {Record<string, string>} headers
   * @param {string} [body]
   * @param {typeof fetch} [send] sends the request in place of one plain connection
   */
  constructor(method, url, headers, body, send) {
    /** @type {Promise<string>} */
    this.closed = send
      ? this.#fetch(send(url, { method, headers, body }))
      : this.#connect(method, url, headers, body)
  }

  /**
   * @param {string} method
   * @param {string} url
   * @param {Record<string, string>} headers
   * @param {string} [body]
   * @returns {Promise<string>}
   */
  #connect(method, url, headers, body) {
    const own = { ...headers, Connection: "keep-alive" }
    const sent = (this.#request = request(url, { method, headers: own, agent: false }))
    return new Promise((resolve) => {
      const end = () =>
        resolve((this.ending ||= this.#code || (this.response?.complete ? "done" : "broken")))
      sent.on("error", () => this.response ?? end())
      sent.end(body).on("response", (response) => {
        this.status = response.statusCode ?? 0
        this.response = response
          .setEncoding("utf8")
          .on("close", end)
          .on("data", (text) => this.#parse(text))
      })
    })
  }

  /** @param {Promise<Response>} sent */
  async #fetch(sent) {
    try {
      const { status, body } = await sent
      this.status = status
      for await (const text of body?.pipeThrough(new TextDecoderStream()) ?? []) this.#parse(text)
      return (this.ending = this.#code || "done")
    } catch (error) {
      const { name, code } = Object(error)
      return (this.ending = name === "ResumeError" ? code : "broken")
    }
  }

  /** @param {string} text */
  #parse(text) {
    const blocks = (this.rest + text).split("\n\n")
    this.rest = blocks.pop() ?? ""
    for (const lines of blocks.map((block) => block.split("\n"))) {
      const field = (/** @type {string} */ start) =>
        lines.find((line) => line.startsWith(start))?.slice(start.length)
      const data = field("data: ")
      if (data === undefined) continue
      this.lastId = field("id: ") ?? this.lastId
      // Anything after the last event counts as a token, and so fails the comparison.
      if (field("event: ") && !this.#code) this.#code = field(": streamkeeper ") ?? data
      else this.tokens.push(data)
    }
  }

  toString() {
    return `status ${this.status}, ${this.tokens.length} tokens, ending "${this.ending}" ${this.rest.slice(0, 300)}`
  }

  /** @param {number} count */
  async has(count) {
    await patiently(`a tab has ${count} tokens`, () => this.tokens.length >= count || this.ending)
    assert.ok(this.tokens.length >= count, `expected ${count} tokens: ${this}`)
    return this
  }

  async ended() {
    await patiently("the response ends", () => this.ending)
    return this
  }

  /**
   * Checks that the tab gets these tokens of the model, and then this ending.
   * @param {Model} model
   * @param {string} ending
   */
  async shows(model, ending, count = model.tokens.length) {
    await this.ended()
    assert.deepEqual(
      [this.status, this.ending, this.tokens.length],
      [200, ending, count],
      `expected ${count} tokens and "${ending}": ${this}`,
    )
    assertBeginning(this.tokens, model)
  }

  leave() {
    this.#request?.destroy()
  }
}

/**
 * @param {string[]} tokens
 * @param {Model} model
 */
export function assertBeginning(tokens, model) {
  const wrong = tokens.findIndex((token, n) => token !== model.tokens[n])
  assert.equal(wrong, -1, `token ${wrong} of ${model.question} is ${tokens[wrong]?.slice(0, 200)}`)
}

/**
 * Checks for the exact answer, or an exact beginning with an error.
 * @param {Pick<Tab, "tokens" | "ending">} tab
 * @param {Model} model
 */
export function assertHonest({ tokens, ending }, model) {
  assertBeginning(tokens, model)
  if (ending !== "done") assert.match(ending, /^(failed|interrupted|unavailable)$/)
  else
    assert.ok(
      model.isFinished && tokens.length === model.tokens.length,
      `${tokens.length} of ${model.tokens.length} tokens look complete`,
    )
}

export class Chat {
  /** @param {string} id */
  constructor(user = "ann", id = randomUUID()) {
    this.id = id
    this.headers = { "X-User": user }
  }

  /**
   * @param {Host} host
   * @param {Model} model
   * @param {{ earlier?: string[], saveEnd?: boolean, type?: string, send?: typeof fetch }} options
   */
  ask({ url }, model, { earlier = [], saveEnd = false, type = "text/event-stream", send } = {}) {
    const body = JSON.stringify({ messages: [...earlier, model.question], saveEnd, type })
    return new Tab(
      "POST",
      `${url}/chats/${this.id}`,
      { ...this.headers, "Content-Type": "application/json" },
      body,
      send,
    )
  }

  /** @param {Host} host */
  url({ url }) {
    return `${url}/chats/${this.id}`
  }

  /**
   * @param {Host} host
   * @param {typeof fetch} [send]
   */
  resume(host, lastId = "", send) {
    const headers = { ...this.headers, ...(lastId && { "Last-Event-ID": lastId }) }
    return new Tab("GET", this.url(host), headers, undefined, send)
  }

  /** @param {Host} host */
  async stop({ url }) {
    return (await new Tab("POST", `${url}/chats/${this.id}/stop`, this.headers).ended()).status
  }

  /**
   * @param {Host} host
   * @returns {Promise<string[]>}
   */
  async history({ url }) {
    const tab = await new Tab("GET", `${url}/chats/${this.id}/history`, this.headers).ended()
    assert.equal(tab.status, 200, `${tab}`)
    return JSON.parse(tab.rest)
  }
}
