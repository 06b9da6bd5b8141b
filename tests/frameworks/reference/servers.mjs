// The reference server and our binary, until the tests end. Both exports are the URLs of their streams.

import { after } from "node:test"
import { DurableStreamTestServer as Reference } from "@durable-streams/server"
import { DurableStreamTestServer as Streamkeeper } from "streamkeeper"

async function start(Server) {
  const server = new Server({ host: "127.0.0.1", port: 0 })
  const url = await server.start()
  after(() => server.stop())
  return `${url}/v1/stream`
}

export const reference = await start(Reference)
export const ours = await start(Streamkeeper)
