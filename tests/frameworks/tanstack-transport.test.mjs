// The transport of Durable Streams for TanStack AI, as npm installs it: an answer is resumed whole, and is shown once.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { ChatClient } from "@tanstack/ai-client"
import { DurableStreamTestServer } from "streamkeeper"
import { serve, textOf } from "./kit.mjs"
import { ANSWER } from "./model.js"

const server = new DurableStreamTestServer({ port: 0 })
process.env.STREAM_URL = `${await server.start()}/v1/stream`
after(() => server.stop())

test("@durable-streams/tanstack-ai-transport with the server and the client of TanStack AI", async () => {
  const { prepare, read, send } = await import("./tanstack-ai/server.js")
  const origin = await serve((request) => (request.method === "POST" ? send(request) : read(request)))
  globalThis.location = { origin }
  const { connection } = await import("./tanstack-ai/page.js")
  await prepare("a")

  const clients = []
  after(() => clients.forEach((client) => client.dispose()))
  const open = () => {
    const client = new ChatClient({ threadId: "a", connection: connection("a") })
    clients.push(client)
    client.attach?.()
    client.subscribe()
    return client
  }
  const texts = (client) => client.getMessages().map((message) => `${message.role}: ${textOf(message)}`)
  async function shows(client, expected) {
    const deadline = Date.now() + 20_000
    while (JSON.stringify(texts(client)) !== JSON.stringify(expected)) {
      assert.ok(Date.now() < deadline, `${texts(client)} instead of ${expected}`)
      await new Promise((resolve) => setTimeout(resolve, 20))
    }
  }
  const [first, second] = [open(), open()]
  await shows(first, [])
  first.sendMessage("Hello")
  while (!texts(second).at(-1)?.startsWith("assistant: Each")) await new Promise((resolve) => setTimeout(resolve, 5))
  const reloaded = open()
  for (const client of [first, second, reloaded, open()]) await shows(client, ["user: Hello", `assistant: ${ANSWER}`])
})
