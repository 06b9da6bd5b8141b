// An HTTP proxy that records requests, and lets a test hold, answer or break them.

import { request as send } from "node:http"
import { buffer } from "node:stream/consumers"
import { PASSES_LINES, hideProxy, isLiveBatch, serveLines } from "./lines.mjs"
import { serveHttp } from "./ports.mjs"

/**
 * @import { IncomingMessage, ServerResponse } from "node:http"
 * @typedef {Awaited<ReturnType<typeof receive>>} Received
 * @typedef {(request: Received, response: ServerResponse) => unknown} Intercept returns a false
 *   value to pass the request on, "lose" to drop its response, or another value if it has handled
 *   it. It may change the request's `url`
 */

/**
 * @param {IncomingMessage} incoming
 * @param {(path: string) => string} targetOf
 * @param {number | undefined} clientPort
 */
async function receive(incoming, targetOf, clientPort) {
  const { method, url = "", headers } = incoming
  const body = await buffer(incoming)
  /** @type {(signal?: AbortSignal) => Promise<IncomingMessage>} */
  const forward = (signal) =>
    new Promise((resolve, reject) => {
      const options = { path: request.url, method, headers, signal }
      const sent = send(targetOf(url), options, (reply) => {
        if (PASSES_LINES) hideProxy(reply.headers, clientPort)
        resolve(reply)
      })
      sent.on("error", reject).end(body)
    })
  const isBatch = url.endsWith("/__ds/batch")
  // `bytes` counts the data of the response, and `isMuted` drops it.
  const request = {
    method,
    url,
    headers,
    body: String(body),
    isBatch,
    forward,
    bytes: 0,
    isMuted: false,
  }
  return request
}

export class FaultyProxy {
  /** The latest requests. */
  requests = /** @type {Received[]} */ ([])
  /** Responses lose these headers. */
  hiddenHeaders = /** @type {string[]} */ ([])
  /** The port of the package's socket. */
  clientPortOf = (/** @type {IncomingMessage} */ { socket }) => socket.remotePort

  /**
   * @param {(path: string) => string} targetOf
   * @param {Intercept} intercept
   */
  constructor(targetOf, intercept = () => false) {
    this.targetOf = targetOf
    this.intercept = intercept
  }

  /** @type {import("node:http").RequestListener} */
  handle = async (incoming, response) => {
    const clientPort = this.clientPortOf(incoming)
    if (PASSES_LINES && isLiveBatch(incoming)) {
      const { port } = new URL(`http://${incoming.headers.host}`)
      return serveLines(incoming, response, port, clientPort)
    }
    const cut = () => void response.destroy()
    const request = await receive(incoming, this.targetOf, clientPort).catch(cut)
    if (!request) return
    if (this.requests.push(request) > 5000) this.requests.splice(0, 1000)
    const verdict = await this.intercept(request, response)
    if (verdict && verdict !== "lose") return
    const hangUp = new AbortController()
    response.on("close", () => response.writableEnded || hangUp.abort())
    const reply = await request.forward(hangUp.signal).catch(cut)
    if (!reply || verdict || response.destroyed) return (reply?.destroy(), cut())
    for (const name of this.hiddenHeaders) delete reply.headers[name]
    response.writeHead(reply.statusCode ?? 502, reply.headers)
    reply.on("data", (piece) => {
      if (request.isMuted) return
      request.bytes += piece.length
      response.write(piece)
    })
    reply.on("end", () => request.isMuted || response.end()).on("error", cut)
  }
}

/**
 * Forwards only these parameters, as some gateways do.
 * @param {string[]} names
 * @returns {Intercept}
 */
export const forwarding =
  (...names) =>
  (request) => {
    const [path, query] = request.url.split("?")
    const kept = [...new URLSearchParams(query)].filter(([name]) => names.includes(name))
    request.url = `${path}?${new URLSearchParams(kept)}`
  }

/**
 * Starts a proxy for the time of a test.
 * @param {import("node:test").TestContext} context
 * @param {{ url: string }} server
 * @param {Intercept} [intercept]
 */
export async function proxy(context, server, intercept) {
  const front = new FaultyProxy(() => server.url, intercept)
  return Object.assign(front, { url: await serveHttp(front.handle, context) })
}
