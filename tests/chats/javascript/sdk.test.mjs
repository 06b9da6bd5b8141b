// The package folds chunks itself. These tests hold it to the AI SDK.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { readUIMessageStream, validateUIMessages } from "ai"
import { aiSdk } from "streamkeeper/chats"
import { Model } from "../kit/model.mjs"
import { question } from "../kit/app.mjs"

const folds = JSON.parse(
  readFileSync(new URL("../../../sdk/cases/chats/folds.json", import.meta.url)),
)

// background.test.mjs has the newer SDK that the other cases need.
for (const { name, id, base, events, expect } of folds.filter(({ since }) => !since)) {
  test(`${name}: the SDK folds the same message`, async () => {
    let message = structuredClone(base ?? { id, role: "assistant", parts: [] })
    const stream = ReadableStream.from(structuredClone(events))
    for await (const next of readUIMessageStream({ message, stream, terminateOnError: true }))
      message = next
    assert.deepEqual([JSON.parse(JSON.stringify(message))], expect)
  })

  test(`${name}: the SDK accepts the repaired message, wherever it is cut`, async () => {
    const [draft, model] = [aiSdk.draft(id, base), new Model()]
    // The SDK would download files.
    for (const event of events.filter(({ type }) => type !== "file")) {
      draft.push(event)
      const messages = [
        question("q1", "one"),
        ...draft.messages().map(aiSdk.repair),
        question("q2", "two"),
      ]
      await (
        await model.answer(await validateUIMessages({ messages }))
      ).pipeTo(new WritableStream())
    }
    assert.deepEqual(model.errors, [])
  })
}
