import { createOpenAICompatible } from "@ai-sdk/openai-compatible"
import { MockLanguageModelV4, simulateReadableStream } from "ai/test"

const ANSWER =
  "A script writes this, word by word, because no model is set. Each word is stored while you read it: reload the page, " +
  "open a second tab, or close this one and come back. The answer continues where it is, and nothing is shown twice. " +
  "Leaving does not stop it. The button does, for every tab."

const chunks = [
  { type: "text-start", id: "1" },
  ...ANSWER.match(/\S+\s*/g).map((delta) => ({ type: "text-delta", id: "1", delta })),
  { type: "text-end", id: "1" },
  { type: "finish", finishReason: { unified: "stop" }, usage: { inputTokens: {}, outputTokens: {} } },
]
const chunkDelayInMs = Number(process.env.PACE ?? 100)

async function doStream({ prompt }) {
  // The script is as strict as a real model.
  if (prompt.some(({ role, content }, at) => !content.length || role === prompt[at - 1]?.role))
    throw new Error("Roles must alternate, and no message may be empty.")
  return { stream: simulateReadableStream({ chunks, chunkDelayInMs }) }
}

function selectModel({ MODEL, OPENAI_BASE_URL: baseURL, OPENAI_API_KEY: apiKey }) {
  if (!MODEL) return new MockLanguageModelV4({ doStream })
  if (baseURL) return createOpenAICompatible({ name: "provider", baseURL, apiKey })(MODEL)
  // A name at the AI Gateway, such as "anthropic/claude-sonnet-4.5". It needs AI_GATEWAY_API_KEY.
  return MODEL
}

export const model = selectModel(process.env)
