// A model for the AI SDK that obeys its question: "TAG WORDS PACE_MS [pause=AFTER_WORDS:MS] [throw=AFTER_WORDS]".
// It writes "TAG0 TAG1 ... ", and prints "aborted TAG" or "finished TAG".

import { setTimeout as sleep } from "node:timers/promises"
import { checkPrompt } from "../../chats/kit/strict.mjs"

async function* answer(question, signal) {
  const [tag, words, pace] = question.split(" ")
  const [, pauseAfter, pause] = /pause=(\d+):(\d+)/.exec(question) ?? []
  const [, throwAfter] = /throw=(\d+)/.exec(question) ?? []
  const aborted = () => console.log(`aborted ${tag}`)
  signal.addEventListener("abort", aborted)
  yield { type: "text-start", id: "1" }
  for (let word = 0; word < Number(words); word++) {
    await sleep(Number(word === Number(pauseAfter) ? pause : pace), undefined, { signal })
    if (word === Number(throwAfter)) throw new Error("the secret reason of the model")
    yield { type: "text-delta", id: "1", delta: `${tag}${word} ` }
  }
  signal.removeEventListener("abort", aborted)
  console.log(`finished ${tag}`)
  yield { type: "text-end", id: "1" }
  yield { type: "finish", finishReason: { unified: "stop" }, usage: { inputTokens: {}, outputTokens: {} } }
}

export const model = {
  specificationVersion: "v4",
  provider: "tests",
  modelId: "script",
  supportedUrls: {},
  doStream: async ({ prompt, abortSignal }) => ({
    stream: ReadableStream.from(answer(prompt.at(-1).content.at(-1).text, abortSignal)),
  }),
}

/**
 * Like `model`, but refuses the prompts that providers refuse. apps/minimal sends those, so it uses `model`.
 */
export const strictModel = {
  ...model,
  async doStream(call) {
    checkPrompt(call.prompt)
    return model.doStream(call)
  },
}
