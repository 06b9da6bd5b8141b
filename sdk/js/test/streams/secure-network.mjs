// The network of the trials behind TLS, where a reader may choose HTTP/2.

import { readFileSync } from "node:fs"
import { request } from "node:http"
import { createSecureServer } from "node:http2"
import { connect, createServer } from "node:net"
import { listen } from "../kit/index.mjs"
import { Network } from "./network.mjs"

/** Time for an event to get from the plain network to the reader. */
const TRANSIT_MS = 300

const withoutHopHeaders = (headers) =>
  Object.fromEntries(
    Object.entries(headers).filter(
      ([name]) => !/^(:|connection$|keep-alive$|transfer-encoding$)/.test(name),
    ),
  )

/** A cut and a silence hit the reader's own connections. The other faults happen behind them. */
export class SecureNetwork extends Network {
  #links = new Set()
  #listensSince

  /** @param files the paths `cert` and `key` */
  constructor(files) {
    super()
    this.files = files
  }

  async start(server) {
    const plain = (await super.start(server)).url
    const cert = readFileSync(this.files.cert)
    const key = readFileSync(this.files.key)
    const front = createSecureServer({ cert, key, allowHTTP1: true }, (incoming, response) =>
      forward(plain, incoming, response),
    )
    const port = await listen(front.unref())
    const relay = createServer({ noDelay: true }, (client) => this.#accept(client, port)).unref()
    this.url = `https://127.0.0.1:${await listen(relay)}`
    return this
  }

  get isListening() {
    this.#listensSince = super.isListening ? (this.#listensSince ?? performance.now()) : undefined
    return performance.now() - this.#listensSince > TRANSIT_MS
  }

  cut() {
    this.#listensSince = undefined
    for (const { client } of this.#links) client.destroy()
    super.cut()
  }

  silence() {
    for (const link of this.#links) link.isSilent = true
  }

  #accept(client, port) {
    const link = { client }
    const front = connect({ port, host: "127.0.0.1", noDelay: true })
    this.#links.add(link)
    client.on("close", () => this.#links.delete(link))
    for (const [from, to] of [
      [client, front],
      [front, client],
    ]) {
      from.on("data", (bytes) => link.isSilent || to.write(bytes))
      from.on("error", () => {}).on("close", () => link.isSilent || to.end())
    }
  }
}

function forward(origin, { url, method, headers }, response) {
  // Without an error, HTTP/2 would end the body as if it were complete.
  const fail = () => response.destroy(new Error("the connection has broken"))
  const options = { method, headers: withoutHopHeaders(headers), agent: false }
  const outgoing = request(origin + url, options, (reply) => {
    response.writeHead(reply.statusCode, withoutHopHeaders(reply.headers)).flushHeaders()
    reply.on("error", fail).pipe(response)
  })
  outgoing.on("error", fail).end()
  response.on("error", () => {}).on("close", () => outgoing.destroy())
}
