// A TCP relay that delays both directions: node distance.js PORT TARGET_PORT ROUND_TRIP_MS.

import { connect, createServer } from "node:net"

const [port, target, roundTripMs] = process.argv.slice(2).map(Number)
const DELAY_MS = roundTripMs / 2

createServer({ noDelay: true }, (client) => {
  const server = connect({ host: "127.0.0.1", port: target, noDelay: true })
  for (const [from, to] of [
    [client, server],
    [server, client],
  ]) {
    from.on("data", (bytes) => setTimeout(() => to.write(bytes), DELAY_MS))
    from.on("close", () => setTimeout(() => to.end(), DELAY_MS))
    from.on("error", () => to.destroy())
  }
}).listen({ host: "127.0.0.1", port, backlog: 4096 })
