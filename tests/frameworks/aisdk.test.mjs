// The AI SDK with the functions of `streamkeeper/resumable-stream`: an answer is resumed whole, and stopped for every
// reader.

import assert from "node:assert/strict"
import { createRequire } from "node:module"
import { after, test } from "node:test"
import { DurableStreamTestServer } from "streamkeeper"
import { lastMessage, serve, textOf } from "./kit.mjs"

const example = new URL("answers/apps/minimal/", import.meta.url)
// The client uses the same AI SDK as the example's routes.
const { DefaultChatTransport, readUIMessageStream } = await import(createRequire(example).resolve("ai"))

const server = new DurableStreamTestServer({ port: 0 })
process.env.STREAM_URL = `${await server.start()}/v1/stream`
process.env.PACE = "50"
after(() => server.stop())

const { resume, send, stop } = await import(new URL("resumable-stream.js", example))
const origin = await serve((request, { pathname }) => {
  const [, , , chat, what] = pathname.split("/")
  if (!chat) return send(request)
  return what === "stop" ? stop(chat) : resume(chat)
})
const transport = new DefaultChatTransport({ api: `${origin}/api/chat` })
const last = (stream, length) => lastMessage(readUIMessageStream({ stream }), length)
const messages = [{ id: "1", role: "user", parts: [{ type: "text", text: "Hello" }] }]

test("an answer is resumed from its start, by several readers, until it has ended", async () => {
  assert.equal(await transport.reconnectToStream({ chatId: "a" }), null)
  const first = await last(await transport.sendMessages({ chatId: "a", messages, trigger: "submit-message" }), 10)
  const resumed = await Promise.all([1, 2].map(async () => last(await transport.reconnectToStream({ chatId: "a" }))))
  for (const message of resumed) {
    assert.match(textOf(message), /^A script writes this.* for every tab\.$/)
    assert.equal(message.id, first.id)
  }
  assert.equal(await transport.reconnectToStream({ chatId: "a" }), null)
})

test("the stop of an application ends the answer for every reader", async () => {
  await last(await transport.sendMessages({ chatId: "b", messages, trigger: "submit-message" }), 10)
  const resumed = await transport.reconnectToStream({ chatId: "b" })
  await fetch(`${origin}/api/chat/b/stop`, { method: "POST" })
  assert.doesNotMatch(textOf(await last(resumed)), /every tab/)
})
