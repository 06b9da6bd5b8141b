// Responses without a finish reason, read by the AI SDK's real provider packages.

import assert from "node:assert/strict"
import { test } from "node:test"
import { createGoogleGenerativeAI } from "@ai-sdk/google"
import { createOpenAI } from "@ai-sdk/openai"
import { streamText, toUIMessageStream } from "ai"
import { markEnding } from "streamkeeper/prompt"

function responding(...events) {
  const body = events.map((event) => `data: ${JSON.stringify(event)}\n\n`).join("")
  const headers = { "content-type": "text/event-stream" }
  return { apiKey: "none", fetch: async () => new Response(body, { headers }) }
}

const openai = (...events) => createOpenAI(responding(...events)).chat("mock")
const gemini = (...events) => createGoogleGenerativeAI(responding(...events))("mock")

const text = { choices: [{ index: 0, delta: { content: "Half a sen" } }] }
const usage = { choices: [], usage: { prompt_tokens: 5, completion_tokens: 3 } }
const textWithTotal = {
  candidates: [{ content: { role: "model", parts: [{ text: "Half a sen" }] } }],
  usageMetadata: { promptTokenCount: 5, candidatesTokenCount: 3 },
}

for (const [name, model, isPartial] of [
  ["a response that breaks off is partial", openai(text), true],
  ["final usage completes a response", openai(text, usage), false],
  ["Gemini's running total does not complete a response", gemini(textWithTotal), true],
]) {
  test(name, async () => {
    const { stream } = streamText({ model, prompt: "Hi" })
    let last
    for await (const chunk of toUIMessageStream({ stream, ...markEnding() })) last = chunk
    assert.equal(last.messageMetadata.isPartial, isPartial)
  })
}
