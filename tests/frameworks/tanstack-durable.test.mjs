// The durable adapter of TanStack AI. Skipped where npm does not have it.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { DurableStreamTestServer } from "streamkeeper"
import { ANSWER } from "./model.js"

const isInstalled = await import("@tanstack/ai-durable-stream").then(
  () => true,
  () => false,
)

/** The text of the events of a response, or its beginning with this length. */
async function read(response, length = Infinity) {
  assert.equal(response.status, 200)
  let events = ""
  const text = () => [...events.matchAll(/"delta":"([^"]*)"/g)].map(([, delta]) => delta).join("")
  for await (const piece of response.body.pipeThrough(new TextDecoderStream())) {
    events += piece
    if (text().length >= length) break
  }
  return text()
}

test(
  "an answer is read again from its start",
  { skip: !isInstalled && "@tanstack/ai-durable-stream is not installed" },
  async () => {
    const streams = new DurableStreamTestServer({ port: 0 })
    process.env.STREAM_SERVER = await streams.start()
    after(() => streams.stop())
    const { resume, send } = await import("./tanstack-ai/durable.js")
    const url = "http://localhost/api/chat"
    const body = JSON.stringify({ threadId: "a", runId: "run-1", messages: [{ role: "user", content: "Hello" }] })
    const first = await send(new Request(url, { method: "POST", headers: { "X-Run-Id": "run-1" }, body }))
    assert.ok(ANSWER.startsWith(await read(first, 10)))
    for (let time = 0; time < 2; time++) {
      assert.equal(await read(await resume(new Request(`${url}?runId=run-1&offset=-1`))), ANSWER)
    }
  },
)
