// A proxy that hands each whole request to a trial, behind connections that may break at any byte.

import { createServer as createHttpServer, request as httpRequest } from "node:http"
import { connect, createServer } from "node:net"
import { hideProxy, isLiveBatch, listen, serveLines } from "../kit/index.mjs"

/** A request that waits for the trial's decision. */
class Request {
  #incoming
  #response
  #server
  /** Set if the response must show a direct connection. */
  #clientPort
  /** The server's response, after `forward`. Nothing if the server is down. */
  #answer

  constructor(incoming, body, response, server, clientPort) {
    this.#incoming = incoming
    this.#response = response
    this.#server = server
    this.#clientPort = clientPort
    this.method = incoming.method
    this.headers = incoming.headers
    this.body = body
  }

  /** Sends the request to the server, and holds the response. */
  async forward() {
    const { method, url: path, headers } = this.#incoming
    const target = { host: "127.0.0.1", port: this.#server.port, agent: false }
    this.#answer = await new Promise((resolve, reject) => {
      httpRequest({ ...target, method, path, headers }, resolve)
        .on("error", reject)
        .end(this.body)
    })
      .then(async (answer) => ({
        status: answer.statusCode,
        headers: answer.headers,
        body: Buffer.concat(await answer.toArray()),
      }))
      .catch(() => undefined)
    if (this.#answer && this.#clientPort) hideProxy(this.#answer.headers, this.#clientPort)
  }

  /** Sends the held response, or another one. */
  reply(answer = this.#answer) {
    if (answer) this.#response.writeHead(answer.status, answer.headers).end(answer.body)
    else this.cut()
  }

  async pass() {
    await this.forward()
    this.reply()
  }

  cut() {
    this.#incoming.socket.resetAndDestroy()
  }
}

export class Network {
  requests = 0
  /** The connections that have broken at their budget. */
  cuts = 0
  /** Whether each line of a live batch is a request. Otherwise the packages open none. */
  passesLines = false
  /** Decides what becomes of each request. */
  route = (request) => request.pass()
  /** Returns the bytes after which a new connection breaks, for each direction. */
  budget = () => ({})
  #proxy = createHttpServer((incoming, response) => this.#receive(incoming, response))
  #front = createServer({ noDelay: true }, (client) => this.#accept(client))
  #server
  /** The clients' ports, by those of the relayed connections. */
  #clientPorts = new Map()

  async start(server) {
    this.#server = server
    await listen(this.#proxy)
    this.url = `http://127.0.0.1:${await listen(this.#front)}`
    return this
  }

  stop() {
    this.#front.close()
    this.#proxy.close()
    this.#proxy.closeAllConnections()
  }

  #accept(client) {
    const proxy = connect({ port: this.#proxy.address().port, host: "127.0.0.1", noDelay: true })
    const { remotePort } = client
    proxy.on("connect", () => this.#clientPorts.set(proxy.localPort, remotePort))
    const { request = Infinity, response = Infinity } = this.budget()
    this.#relay(client, proxy, request)
    this.#relay(proxy, client, response)
  }

  #relay(from, to, budget) {
    from.on("error", () => to.resetAndDestroy())
    from.on("close", () => to.end())
    from.on("data", (bytes) => {
      to.write(bytes.subarray(0, budget))
      budget -= bytes.length
      if (budget >= 0) return
      this.cuts++
      from.destroy()
    })
  }

  async #receive(incoming, response) {
    const clientPort = this.passesLines && this.#clientPorts.get(incoming.socket.remotePort)
    if (this.passesLines && isLiveBatch(incoming))
      return serveLines(incoming, response, this.#proxy.address().port, clientPort)
    const pieces = await incoming.toArray().catch(() => undefined)
    if (!pieces) return
    this.requests++
    const body = Buffer.concat(pieces)
    await this.route(new Request(incoming, body, response, this.#server, clientPort))
  }
}
