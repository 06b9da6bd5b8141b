// The guide's loop over a model, with the real `streamText`. An agent acknowledges its question when
// that loop ends, so each failure of the model must throw.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { streamText } from "ai"
import { MockLanguageModelV4 } from "ai/test"

const guide = readFileSync(
  new URL("../../../docs/guides/subscriptions.md", import.meta.url),
  "utf8",
)
const [loop] = /^async function\* model\(.*?^}$/ms.exec(guide)

const usage = { inputTokens: { total: 1 }, outputTokens: { total: 1 } }
const finish = (unified, raw) => ({ type: "finish", finishReason: { unified, raw }, usage })
const BEGINNING = [
  { type: "text-start", id: "1" },
  { type: "text-delta", id: "1", delta: "Hello" },
]

function answerOf(doStream) {
  const languageModel = new MockLanguageModelV4({ doStream })
  const model = new Function("streamText", "languageModel", `return ${loop}`)
  const { signal } = new AbortController()
  return Array.fromAsync(model(streamText, languageModel)("Hi", { signal }))
}

const sending = (parts) => async () => ({ stream: ReadableStream.from(parts) })

function* broken() {
  yield* BEGINNING
  throw new Error("the connection is lost")
}

const FAILURES = {
  "a refusal": () => Promise.reject(new Error("overloaded")),
  "an error event": sending([...BEGINNING, { type: "error", error: new Error("overloaded") }]),
  "a broken connection": sending(broken()),
  "an error as the finish reason": sending([...BEGINNING, finish("error")]),
  "an interruption as the finish reason": sending([...BEGINNING, finish("interrupted")]),
  "a response without any event": sending([]),
  "a response that ends before its finish": sending(BEGINNING),
}

test("the loop yields the text of a complete answer", async () => {
  for (const last of [finish("stop"), finish("length"), finish("other", "eos")])
    assert.deepEqual(await answerOf(sending([...BEGINNING, last])), ["Hello"])
})

for (const [name, doStream] of Object.entries(FAILURES)) {
  test(`the loop throws after ${name}`, async (context) => {
    context.mock.method(console, "error", () => {})
    await assert.rejects(answerOf(doStream))
  })
}
