// The guide's recipe for usage, with the real `streamText`.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { after, test } from "node:test"
import * as ai from "ai"
import { MockLanguageModelV4 } from "ai/test"
import { createChats } from "streamkeeper/chats"
import { markEnding, toPrompt } from "streamkeeper/prompt"
import { Program, eventually } from "../../../sdk/js/test/kit/index.mjs"
import { ask } from "../kit/app.mjs"

after(() => Program.endAll())

const guide = readFileSync(new URL("../../../docs/ai/chats-pages.md", import.meta.url), "utf8")
const recipe = /## Record usage.*?```js\n(.*?)```/s.exec(guide)[1]

test("the recipe reports the usage of a call without any output", async () => {
  const usage = { inputTokens: { total: 800 }, outputTokens: { total: 100 } }
  const finish = { type: "finish", finishReason: { unified: "stop" }, usage }
  const model = new MockLanguageModelV4({
    doStream: async () => ({ stream: ReadableStream.from([finish]) }),
  })
  const { convertToModelMessages, streamText, toUIMessageStream } = ai
  const functions = { convertToModelMessages, streamText, toUIMessageStream, markEnding, toPrompt }
  const scope = { ...functions, model, tools: {}, measure: () => 1 }
  const answer = new Function(...Object.keys(scope), `return ${recipe}`)(...Object.values(scope))

  const server = await Program.server().start()
  const ends = []
  const url = `${new URL(server.url).origin}/v1/stream`
  const chats = createChats({ url, onEnd: (end) => ends.push(end) })
  const headers = { "content-type": "application/json" }
  const body = { ...ask("q", "one"), tab: "t" }
  await chats.handle("ada/chat", { method: "POST", headers, body }, answer)
  await eventually("`onEnd` is called", () => ends.length)
  assert.deepEqual(
    ends.map(({ message, metadata }) => [message, metadata]),
    [[undefined, { usage: { totalTokens: 900 }, isPartial: false, finishReason: "stop" }]],
  )
})
