// A proxy for bytes that watches live batches, and lets a test change what passes.

import { connect, createServer } from "node:net"
import { listen } from "./ports.mjs"

/**
 * @typedef {object} Link
 * @property {string} sent the bytes from the client, as Latin-1
 * @property {boolean} isLive whether the connection carries a live batch
 * @property {boolean} isClosed
 * @property {() => void} cut closes both sides, after the bytes that pass now
 * @typedef {(bytes: Buffer, link: Link) => Buffer | undefined} Filter returns the bytes that pass
 */

/** @param {number | undefined} port */
const portLine = (port) => `\r\nstream-peer-port: ${port}\r\n`

export class Tap {
  url = ""
  /** Receives new connections. */
  target = { port: 0 }
  /** Whether responses name the client's port in place of the tap's, as without a proxy. */
  isHidden = true
  /** The requests that have asked for their port. */
  questions = 0
  /** @type {Link[]} */
  links = []
  /** @type {Filter} */
  onRequest = (bytes) => bytes
  /** @type {Filter} */
  onResponse = (bytes) => bytes

  /** The connections with a live batch. Only they are filtered. */
  get live() {
    return this.links.filter(({ isLive }) => isLive)
  }

  /** The number of lines with entries that clients have sent. */
  get lines() {
    return this.live.reduce((sum, { sent }) => sum + sent.split(/[\r\n]\{"id":/).length - 1, 0)
  }

  /** @param {{ port: number }} target */
  async start(target) {
    this.target = target
    const listener = createServer({ noDelay: true }, (client) => this.#accept(client))
    this.url = `http://127.0.0.1:${await listen(listener.unref())}`
    return this
  }

  /** @param {import("node:net").Socket} client */
  #accept(client) {
    const server = connect({ port: this.target.port, host: "127.0.0.1", noDelay: true })
    const cut = () => queueMicrotask(() => [client, server].forEach((side) => side.destroySoon()))
    /** @type {Link} */
    const link = { sent: "", isLive: false, isClosed: false, cut }
    this.links.push(link)
    client.on("data", (/** @type {Buffer} */ bytes) => {
      const text = bytes.toString("latin1")
      if (/^stream-batch: live\r$/im.test(text)) this.questions++
      link.isLive ||= /^stream-append: live\r$/im.test(text)
      if (link.isLive) link.sent += text
      server.write((link.isLive ? this.onRequest(bytes, link) : bytes) ?? "")
    })
    server.on("data", (/** @type {Buffer} */ received) => {
      const port = this.isHidden ? client.remotePort : server.localPort
      const text = received.toString("latin1").replace(portLine(server.localPort), portLine(port))
      const bytes = Buffer.from(text, "latin1")
      client.write((link.isLive ? this.onResponse(bytes, link) : bytes) ?? "")
    })
    for (const side of [client, server]) side.unref().on("error", cut).on("close", cut)
    client.on("close", () => (link.isClosed = true))
  }
}

/**
 * A filter that breaks a connection inside the next line with an id, a number of times.
 * @param {(below: number) => number} random
 */
export function cutInsideLines(random, times = 1) {
  /** @type {Filter & { left: number }} */
  const filter = (bytes, link) => {
    const start = bytes.indexOf('{"id":')
    if (start < 0 || !filter.left) return bytes
    filter.left--
    link.cut()
    return bytes.subarray(0, start + 1 + random(Math.max(1, bytes.indexOf("\n", start) - start)))
  }
  filter.left = times
  return filter
}
