// A TLS proxy between package and server, which spoils the requests that a test chooses.

import { execFileSync } from "node:child_process"
import { readFileSync } from "node:fs"
import { createServer as createHttpsServer } from "node:https"
import { connect, createServer } from "node:net"
import { join } from "node:path"
import { pipeline } from "node:stream"
import { setTimeout as sleep } from "node:timers/promises"
import { listen } from "./ports.mjs"
import { newFolder } from "./programs.mjs"
import { FaultyProxy } from "./proxy.mjs"

/**
 * @import { IncomingMessage, ServerResponse } from "node:http"
 * @typedef {object} Exchange
 * @property {string} path
 * @property {import("node:net").Socket} socket the package's connection, below TLS
 * @property {ServerResponse} response
 * @property {() => Promise<IncomingMessage>} forward sends the request to the server
 * @typedef {(exchange: Exchange) => unknown} Fault
 */

const BAD_RECORD = Buffer.concat([Buffer.from([23, 3, 3, 0, 32]), Buffer.alloc(32)])

/**
 * @param {IncomingMessage} reply
 * @param {ServerResponse} response
 */
function sendHead(reply, response) {
  response.writeHead(reply.statusCode ?? 502, reply.headers).flushHeaders()
}

/**
 * @param {number} delayMs
 * @returns {Fault}
 */
const pass =
  (delayMs) =>
  async ({ forward, response }) => {
    const reply = await forward()
    await sleep(delayMs)
    sendHead(reply, response)
    pipeline(reply, response, () => {})
  }

/**
 * @param {number} status
 * @returns {Fault}
 */
const page =
  (status) =>
  ({ response }) =>
    response.writeHead(status, { "Content-Type": "text/html" }).end("<h1>Gateway</h1>\n\n")

/**
 * @param {number} status
 * @returns {Fault}
 */
const redirect =
  (status) =>
  ({ response, path }) =>
    response.writeHead(status, { Location: path }).end()

/**
 * Node.js hangs at its exit after the reset of a socket that was already ending.
 * @type {Fault}
 */
const reset = ({ socket }) => (socket.writable ? socket.resetAndDestroy() : socket.destroy())

/**
 * The same fault after the server has carried out the request.
 * @param {Fault} fault
 * @returns {Fault}
 */
const afterwards = (fault) => (exchange) =>
  exchange.forward().then((reply) => fault(exchange) && reply.destroy())

/**
 * Faults that must not cost an answer.
 * @type {Record<string, Fault>}
 */
export const TRANSIENT = {
  resets: reset,
  "lost responses": afterwards(reset),
  "broken TLS records": afterwards(({ socket }) => socket.write(BAD_RECORD)),
  "delayed responses": pass(500),
  "pages with status 502": page(502),
  "pages with status 504 for stored requests": afterwards(page(504)),
  async "requests that arrive after their repetition"(exchange) {
    reset(exchange)
    const reply = await sleep(500).then(exchange.forward)
    reply.destroy()
  },
  async "cut responses"({ forward, response }) {
    const reply = await forward()
    sendHead(reply, response)
    for await (const bytes of reply)
      return response.write(bytes.subarray(0, bytes.length >> 1), () => response.destroy())
    response.end()
  },
}

/**
 * Faults that may end an answer, but only with an error.
 * @type {Record<string, Fault>}
 */
export const MISLEADING = Object.fromEntries([
  ...[301, 308].map((status) => [`redirects with status ${status}`, redirect(status)]),
  ...[200, 403, 404].map((status) => [`pages with status ${status}`, page(status)]),
])

/** Swallows the response, and leaves the connection open. */
export const SILENCE = afterwards(() => true)

/**
 * The files of a certificate for 127.0.0.1, and the variables with which both languages trust it.
 * @param {string[]} flags further ones for `openssl req`
 */
export function newCertificate(...flags) {
  const folder = newFolder()
  const cert = join(folder, "cert.pem")
  const key = join(folder, "key.pem")
  const request =
    "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
  execFileSync("openssl", [...request.split(" "), ...flags, "-out", cert, "-keyout", key], {
    stdio: "pipe",
  })
  return { cert, key, env: { NODE_EXTRA_CA_CERTS: cert, SSL_CERT_FILE: cert } }
}

/**
 * @param {string} target
 * @param {(body: string, method?: string) => Fault | undefined} choose
 */
export async function startTlsProxy(target, choose) {
  const { cert, key, env } = newCertificate()
  /**
   * The outer connections, by the port from which they are relayed.
   * @type {Map<unknown, Exchange["socket"]>}
   */
  const sockets = new Map()

  const front = new FaultyProxy(() => target, spoil)
  front.clientPortOf = ({ socket }) => sockets.get(socket.remotePort)?.remotePort
  /** @type {import("./proxy.mjs").Intercept} */
  async function spoil({ url: path, method, body, forward }, response) {
    const socket = sockets.get(response.req.socket.remotePort)
    try {
      if (socket) await (choose(body, method) ?? pass(0))({ path, socket, response, forward })
    } catch {
      // Either side has hung up.
      response.destroy()
    }
    return true
  }
  const inner = createHttpsServer(
    { cert: readFileSync(cert), key: readFileSync(key) },
    front.handle,
  )
  const innerPort = await listen(inner)

  const outer = createServer({ noDelay: true }, (socket) => {
    const relay = connect({ port: innerPort, host: "127.0.0.1", noDelay: true }, () =>
      sockets.set(relay.localPort, socket),
    )
    pipeline(socket, relay, socket, () => relay.destroy())
  })
  for (const server of [inner, outer]) server.unref()
  return { url: `https://127.0.0.1:${await listen(outer)}`, env }
}
