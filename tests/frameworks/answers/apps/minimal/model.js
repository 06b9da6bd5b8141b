import { MockLanguageModelV4, simulateReadableStream } from "ai/test"

const ANSWER =
  "A script writes this, word by word, because no model is set. Each word is stored before you see it: reload the page, " +
  "open a second tab, or close this one and come back. The answer continues where it is, and nothing is shown twice. " +
  "Leaving does not stop it. The button does, for every tab."

const chunks = [
  { type: "text-start", id: "1" },
  ...ANSWER.match(/\S+\s*/g).map((delta) => ({ type: "text-delta", id: "1", delta })),
  { type: "text-end", id: "1" },
  { type: "finish", finishReason: { unified: "stop" }, usage: { inputTokens: {}, outputTokens: {} } },
]
const chunkDelayInMs = Number(process.env.PACE ?? 100)
const doStream = async () => ({ stream: simulateReadableStream({ chunks, chunkDelayInMs }) })

// MODEL is a name at the AI Gateway, such as "anthropic/claude-sonnet-4.5". It needs AI_GATEWAY_API_KEY.
export const model = process.env.MODEL ?? new MockLanguageModelV4({ doStream })
