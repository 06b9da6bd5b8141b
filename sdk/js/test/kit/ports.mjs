// Ports and servers on the loopback address.

import { randomInt } from "node:crypto"
import { createServer as createHttpServer } from "node:http"
import { connect, createServer } from "node:net"

/**
 * Listens on the loopback address, and returns the port.
 * @param {import("node:net").Server} server
 * @returns {Promise<number>}
 */
export const listen = (server, port = 0) =>
  new Promise((resolve, reject) => {
    server.once("error", reject).listen({ port, host: "127.0.0.1", backlog: 4096 }, () => {
      resolve(/** @type {import("node:net").AddressInfo} */ (server.address()).port)
    })
  })

/**
 * Serves HTTP until a test ends, if one is given. Idle connections stay open. Returns the origin.
 * @param {import("node:http").RequestListener} handler
 * @param {Pick<import("node:test").TestContext, "after">} [context]
 */
export async function serveHttp(handler, context) {
  const server = createHttpServer({ keepAliveTimeout: 0 }, handler)
  if (context) context.after(() => server.close().closeAllConnections())
  else server.unref()
  return `http://127.0.0.1:${await listen(server)}`
}

// Above the ports that Rust's tests reach. Below the ephemeral range, so that no connection takes a
// port while its program restarts.
const FIRST_PORT = 20_000
const PORTS = 5_000

/**
 * Returns a server that listens at this port, unless the port is in use.
 * @param {number} port
 */
async function occupy(port) {
  const server = createServer().unref()
  try {
    await listen(server, port)
    return server
  } catch (error) {
    if (/** @type {NodeJS.ErrnoException} */ (error).code !== "EADDRINUSE") throw error
  }
}

/** Reserves a free port until this process ends. No other test receives it, in any process. */
export async function freePort() {
  for (;;) {
    const port = FIRST_PORT + randomInt(PORTS)
    // Node.js has no file locks, so a listener at another port is the lock.
    if (!(await occupy(port + PORTS))) continue
    const probe = await occupy(port)
    if (!probe) continue
    await new Promise((resolve) => probe.close(resolve))
    return port
  }
}

/**
 * @param {number} port
 * @returns {Promise<boolean>}
 */
export const accepts = (port) =>
  new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1", () => resolve(Boolean(socket.destroy())))
    socket.on("error", () => resolve(false))
  })
