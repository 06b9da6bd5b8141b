// A proxy for HTTP/1.1 that treats bytes as bad networks do.

import { connect, createServer } from "node:net"
import { listen } from "../kit/index.mjs"

const LAST_CHUNK = "0\r\n\r\n"

export class Network {
  /** The time of each request. */
  requests = []
  /** `{ status, type, body, retryAfter }`, if the proxy responds in place of the server. */
  answer
  /** Returns the number of response bytes after which a new connection breaks. */
  budget = () => Infinity
  /**
   * The part of an SSE response that waits for its end: "all", "body", nothing, or the "rest" after
   * the beginning of the next event.
   */
  buffered
  #links = new Set()

  async start(server) {
    this.server = server
    const listener = createServer({ noDelay: true }, (client) => this.#accept(client)).unref()
    this.url = `http://127.0.0.1:${await listen(listener)}`
    return this
  }

  /** Whether a live read has reached the server. SSE must also have delivered an event. */
  get isListening() {
    return [...this.#links].some((link) => link.isListening)
  }

  cut() {
    for (const { client } of this.#links) client.resetAndDestroy()
    this.#links.clear()
  }

  /** The open connections drop all bytes, and never end. */
  silence() {
    for (const link of this.#links) link.isSilent = true
  }

  #accept(client) {
    const link = { client, budget: this.budget(), held: [] }
    const server = connect({ port: this.server.port, host: "127.0.0.1", noDelay: true })
    this.#links.add(link)
    client.on("error", () => {})
    client.on("close", () => {
      this.#links.delete(link)
      server.destroy()
    })
    client.on("data", (request) => {
      this.requests.push(performance.now())
      if (link.isSilent) return
      if (this.answer) return client.end(responseOf(this.answer))
      link.hasEvents = request.includes("live=sse")
      link.isListening = request.includes("live=long-poll")
      link.hasHead = false
      server.write(request)
    })
    server.on("data", (bytes) => link.isSilent || this.#relay(link, bytes))
    server.on("error", () => {}).on("close", () => link.isSilent || client.end())
  }

  #relay(link, bytes) {
    if (link.hasEvents && bytes.includes("upToDate")) link.isListening = true
    if (!this.buffered || !link.hasEvents) return this.#send(link, bytes)
    let passed = this.buffered === "body" && !link.hasHead ? bytes.indexOf("\r\n\r\n") + 4 : 0
    if (this.buffered === "rest" && !link.held.length) passed = bytes.indexOf("data:") + 1
    link.hasHead = true
    this.#send(link, bytes.subarray(0, passed))
    link.held.push(bytes.subarray(passed))
    if (String(bytes).endsWith(LAST_CHUNK)) this.#send(link, Buffer.concat(link.held.splice(0)))
  }

  #send(link, bytes) {
    if (link.budget < 0) return
    if (bytes.length > link.budget) link.client.end(bytes.subarray(0, link.budget))
    else link.client.write(bytes)
    link.budget -= bytes.length
  }
}

function responseOf({ status, type, body, retryAfter }) {
  const head = [`HTTP/1.1 ${status} Trial`, `content-type: ${type}`, "connection: close"]
  if (retryAfter) head.push(`retry-after: ${retryAfter}`)
  return [...head, `content-length: ${body.length}`, "", body].join("\r\n")
}
