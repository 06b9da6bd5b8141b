// A scripted model for AI SDK 6 and for TanStack AI.

import { MockLanguageModelV3, simulateReadableStream } from "ai/test"
import { checkPrompt } from "../chats/kit/strict.mjs"

export const ANSWER = "Each word of this answer is stored before you read it again. 🌊"
const words = ANSWER.match(/\S+\s*/g)

/** Milliseconds between two words. */
const PACE = 100

const usage = { inputTokens: { total: 0 }, outputTokens: { total: 0 } }

const chunks = [
  { type: "text-start", id: "1" },
  ...words.map((delta) => ({ type: "text-delta", id: "1", delta })),
  { type: "text-end", id: "1" },
  { type: "finish", finishReason: { unified: "stop" }, usage },
]

export const model = new MockLanguageModelV3({
  async doStream({ prompt }) {
    checkPrompt(prompt)
    return { stream: simulateReadableStream({ chunkDelayInMs: PACE, chunks }) }
  },
})

/** Stands for a provider's adapter, such as `openaiText("gpt-5-mini")` of `@tanstack/ai-openai`. */
export const adapter = {
  kind: "text",
  name: "scripted",
  model: "scripted",
  async *chatStream({ runId, threadId }) {
    const messageId = crypto.randomUUID()
    yield { type: "RUN_STARTED", runId, threadId }
    yield { type: "TEXT_MESSAGE_START", messageId, role: "assistant" }
    for (const delta of words) {
      await new Promise((resolve) => setTimeout(resolve, PACE))
      yield { type: "TEXT_MESSAGE_CONTENT", messageId, delta }
    }
    yield { type: "TEXT_MESSAGE_END", messageId }
    yield { type: "RUN_FINISHED", runId, threadId, finishReason: "stop" }
  },
}
