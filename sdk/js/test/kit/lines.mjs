// Lets a proxy that handles whole requests pose as the server, and pass live batches. Each line
// becomes an ordinary batch request to the proxy itself, so the proxy's faults hit single lines.

import http from "node:http"
import https from "node:https"
import { text } from "node:stream/consumers"
import { TLSSocket } from "node:tls"

/** @import { IncomingMessage, ServerResponse } from "node:http" */

/** Whether the proxies of all tests pass live batches. Otherwise the packages open none. */
export const PASSES_LINES = process.env.STREAMKEEPER_TRIALS_LIVE === "1"

/** With these variables, the npm package in a child process opens a live batch whenever it can. */
export const EAGER = { NODE_OPTIONS: `--import=${new URL("eager.mjs", import.meta.url)}` }

/** The server reports these in its end line. */
const END_STATUSES = [400, 401, 413]

/** The lines that the proxies of this process have received. */
export const lines = { count: 0 }

/** @param {IncomingMessage} incoming */
export const isLiveBatch = ({ url = "", headers }) =>
  url.endsWith("/__ds/batch") && headers["stream-append"] === "live"

/**
 * Makes a response of the server show a direct connection, if its request has asked for that.
 * @param {import("node:http").IncomingHttpHeaders} headers
 * @param {number | undefined} clientPort
 */
export function hideProxy(headers, clientPort) {
  if (headers["stream-peer-port"]) headers["stream-peer-port"] = String(clientPort)
}

/**
 * @param {IncomingMessage} incoming
 * @param {ServerResponse} response
 * @param {number | string} port of the proxy, on the loopback address
 * @param {number | undefined} clientPort
 */
export function serveLines(incoming, response, port, clientPort) {
  /** @type {Set<number>} */
  const running = new Set()
  let hasEnded = false
  const endIfDone = () => hasEnded && !running.size && response.end()

  /** @param {{ id: number, entries: object[] }} line */
  async function run({ id, entries }) {
    lines.count++
    running.add(id)
    const reply = await post(incoming, port, JSON.stringify({ entries })).catch(() => undefined)
    running.delete(id)
    if (response.destroyed || response.writableEnded) return
    if (reply?.status === 200 && reply.body.startsWith('{"results"')) {
      response.write(`{"id":${id},${reply.body.slice(1)}\n`)
    } else if (reply && END_STATUSES.includes(reply.status) && !hasEnded) {
      hasEnded = true
      response.write(
        `${JSON.stringify({ end: { status: reply.status }, running: [...running] })}\n`,
      )
    } else {
      return response.write(`{"id":${id},"res`, () => response.destroy())
    }
    endIfDone()
  }

  const head = { "stream-append": "live", "stream-peer-port": clientPort, connection: "close" }
  response.writeHead(200, head).flushHeaders()
  let begun = ""
  incoming.setEncoding("utf8").on("data", (piece) => {
    const complete = (begun + piece).split("\n")
    begun = complete.pop() ?? ""
    for (const line of hasEnded ? [] : complete) run(JSON.parse(line))
  })
  incoming.on("error", () => response.destroy())
  incoming.on("end", () => {
    hasEnded = true
    endIfDone()
  })
}

/**
 * @param {IncomingMessage} incoming
 * @param {number | string} port
 * @param {string} body
 * @returns {Promise<{ status: number, body: string }>}
 */
async function post({ url: path, headers: given, socket }, port, body) {
  const headers = { ...given, "content-type": "application/json" }
  for (const name of ["stream-append", "transfer-encoding"]) Reflect.deleteProperty(headers, name)
  const ca = socket instanceof TLSSocket ? socket.getX509Certificate()?.toString() : undefined
  const options = { host: "127.0.0.1", port, path, method: "POST", headers, ca, agent: false }
  /** @type {IncomingMessage} */
  const reply = await new Promise((resolve, reject) => {
    const { request } = ca ? https : http
    request(options, resolve).on("error", reject).end(body)
  })
  return { status: reply.statusCode ?? 0, body: await text(reply) }
}
