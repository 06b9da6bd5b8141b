// A scripted model for TanStack AI.

export const ANSWER = "Each word of this answer is stored before you read it again. 🌊"
const words = ANSWER.match(/\S+\s*/g)

/** Milliseconds between two words. */
const PACE = 100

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
