// The adapters of Durable Streams for AI frameworks, as npm installs them: an answer is resumed whole, and is shown
// once.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { ChatClient } from "@tanstack/ai-client"
import { readUIMessageStream } from "ai"
import { DurableStreamTestServer } from "streamkeeper"
import { lastMessage, serve, textOf } from "./kit.mjs"
import { ANSWER } from "./model.js"

const server = new DurableStreamTestServer({ port: 0 })
process.env.STREAM_URL = `${await server.start()}/v1/stream`
after(() => server.stop())

test("@durable-streams/aisdk-transport with ai 6", async () => {
  const { resume, send } = await import("./aisdk-transport/server.js")
  const origin = await serve((request, { pathname }) =>
    request.method === "POST" ? send(request) : resume(decodeURIComponent(pathname.split("/")[3])),
  )
  globalThis.location = { origin }
  const { transport } = await import("./aisdk-transport/page.js")
  assert.equal(await transport.reconnectToStream({ chatId: "a" }), null)

  const last = (stream, length) => lastMessage(readUIMessageStream({ stream }), length)
  const messages = [{ id: "1", role: "user", parts: [{ type: "text", text: "Hello" }] }]
  const stream = await transport.sendMessages({ chatId: "a", messages, trigger: "submit-message" })
  const part = await last(stream, 10)
  assert.ok(ANSWER.startsWith(textOf(part)) && textOf(part) !== ANSWER, textOf(part))
  // After a reload, and when it has ended.
  for (let time = 0; time < 2; time++) {
    const resumed = await last(await transport.reconnectToStream({ chatId: "a" }))
    assert.equal(textOf(resumed), ANSWER)
    assert.equal(resumed.id, part.id, "it replaces the message that is there")
  }
})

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
