// Errors inside a provider's stream, with the real `streamText`, OpenAI's package and a stored chat.

import assert from "node:assert/strict"
import { json } from "node:stream/consumers"
import { after, test } from "node:test"
import { createOpenAI } from "@ai-sdk/openai"
import { convertToModelMessages, streamText, toUIMessageStream } from "ai"
import { createChats } from "streamkeeper/chats"
import { markEnding, toPrompt } from "streamkeeper/prompt"
import { Program, eventually, serveHttp } from "../../../sdk/js/test/kit/index.mjs"
import { ask } from "../kit/app.mjs"

after(() => Program.endAll())
const server = await Program.server().start()

/** Asks A to D. Each prompt with A fails with `error`. Returns the questions of each prompt. */
async function promptsWith(name, error) {
  const prompts = []
  const baseURL = await serveHttp(async (request, response) => {
    const { messages } = await json(request)
    prompts.push(JSON.stringify(messages).replace(/[^A-D]/g, ""))
    const choices = [{ index: 0, delta: { content: "fine" }, finish_reason: "stop" }]
    const event = prompts.at(-1).includes("A") ? { error } : { choices }
    response.writeHead(200, { "Content-Type": "text/event-stream" })
    response.end(`data: ${JSON.stringify(event)}\n\n`)
  })
  const model = createOpenAI({ baseURL, apiKey: "none" }).chat("mock")
  async function answer({ messages }) {
    const prompt = await convertToModelMessages(toPrompt(messages))
    const { stream } = streamText({ model, prompt, maxRetries: 0, onError() {} })
    return toUIMessageStream({ stream, ...markEnding() })
  }
  let ends = 0
  const chats = createChats({ url: `${new URL(server.url).origin}/v1/stream`, onEnd: () => ends++ })
  const headers = { "content-type": "application/json" }
  for (const [at, text] of [..."ABCD"].entries()) {
    const body = { ...ask(text, text), tab: "t" }
    await chats.handle(["ada", name], { method: "POST", headers, body }, answer)
    await eventually("the end", () => ends > at)
  }
  // Only a recognized refusal adds an empty answer, which pages show.
  const empty = (await chats.load(["ada", name])).filter(({ parts }) => !parts.length)
  assert.equal(empty.length, error.code === 400 ? 1 : 0)
  return prompts
}

for (const [name, members, expected] of [
  ["the code 400 drops its question at once", { code: 400 }, ["A", "B", "BC", "BCD"]],
  ["no code drops its question after two failures", {}, ["A", "AB", "BC", "BCD"]],
  ["the code 429 drops nothing", { code: 429 }, ["A", "AB", "ABC", "ABCD"]],
  ["the type `server_error` drops nothing", { type: "server_error" }, ["A", "AB", "ABC", "ABCD"]],
]) {
  test(`an error event with ${name}`, async () => {
    assert.deepEqual(await promptsWith(name, { message: "No.", ...members }), expected)
  })
}
