// The AI SDK lets a tool run while the model continues. For generated answers, the
// stored message and the next prompt must equal those of the SDK.

import assert from "node:assert/strict"
import { test } from "node:test"
import { convertToModelMessages, readUIMessageStream } from "ai"
import { aiSdk } from "streamkeeper/chats"
import { toPrompt } from "streamkeeper/prompt"
import { IS_LONG, checkCases } from "../../../sdk/js/test/kit/index.mjs"
import { question, say } from "../kit/app.mjs"

const output = (toolCallId) => ({ type: "tool-output-available", toolCallId, output: toolCallId })

function runningResult(toolCallId) {
  const output = { type: "text", value: "running" }
  return { type: "tool-result", toolCallId, toolName: "work", output }
}

/** As in the SDK, a step without calls waits for a running tool, or is the last one. */
function answerOf(random) {
  const chunks = []
  const running = []
  for (let step = 0; step < 3 || running.length; step++) {
    const ids = Array.from({ length: step < 3 ? random(3) : 0 }, (_, index) => `${step}.${index}`)
    if (!ids.length && !running.length) continue
    const late = running.splice(0, random(2) + Number(!ids.length))
    const started = ids.filter(() => random(3))
    running.push(...started)
    const call = { type: "tool-input-available", toolName: "work", input: {} }
    chunks.push(
      { type: "start-step" },
      ...(random(3) ? say(`Step ${step}`) : []),
      ...ids.map((toolCallId) => ({ ...call, toolCallId })),
      ...[...ids.filter((id) => !started.includes(id)), ...late].map(output),
      {
        type: "finish-step",
        ...(started.length > 0 && { runningToolResults: started.map(runningResult) }),
        ...(late.length > 0 && { lateToolCallIds: late }),
      },
    )
  }
  return [...chunks, { type: "start-step" }, ...say("Done"), { type: "finish-step" }]
}

test("the history of background tools keeps its order", () =>
  checkCases("background", IS_LONG ? 2000 : 60, async ({ random }) => {
    const chunks = answerOf(random)
    let expected = { id: "a", role: "assistant", parts: [] }
    const stream = ReadableStream.from(structuredClone(chunks))
    for await (const next of readUIMessageStream({ message: expected, stream })) expected = next

    const draft = aiSdk.draft("a")
    assert.ok(chunks.every((chunk) => draft.push(chunk)))
    assert.deepEqual(draft.messages(), [JSON.parse(JSON.stringify(expected))])
    const chat = (answer) => [question("q1", "one"), answer, question("q2", "two")]
    assert.deepEqual(
      await convertToModelMessages(toPrompt(chat(draft.messages()[0]))),
      await convertToModelMessages(chat(expected)),
    )
  }))
