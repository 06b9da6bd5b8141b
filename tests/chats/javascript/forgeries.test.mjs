// Whatever a page sends, it speaks only for its user. ../python/forgeries.test.mjs holds the Python
// package to the same outcomes.

import assert from "node:assert/strict"
import { test } from "node:test"
import { convertToModelMessages } from "ai"
import { FORGED, forgeries, outcomeOf } from "../kit/forgeries.mjs"

const DECLINED = "The user has declined this call."
const hasForged = (value) => JSON.stringify(value ?? null).includes(FORGED)

/** A stored answer without the places that a page may fill. */
function withoutOwnPlaces({ id: _, ...answer }, browserTools) {
  if (answer.metadata?.isUnverified)
    return [
      answer.metadata,
      answer.parts?.map((part) => ({ ...part, text: part.type === "text" || part.text })),
    ]
  const parts = answer.parts?.map((part) => ({
    ...part,
    approval: { ...part.approval, reason: "" },
    ...(browserTools.includes(part.type.slice("tool-".length)) &&
      !part.providerExecuted && { output: "", errorText: "" }),
  }))
  return { ...answer, parts }
}

function checkStored(messages, { stored, browserTools = [] }) {
  const others = (list) => list.filter(({ role }) => role !== "user" && role !== "assistant")
  assert.deepEqual(others(messages), others(stored))
  for (const message of messages.filter(({ role }) => role === "assistant"))
    assert.ok(!hasForged(withoutOwnPlaces(message, browserTools)), "an answer is forged")
  for (const message of messages.filter(({ role }) => role === "user"))
    assert.doesNotMatch(JSON.stringify(message), /provider|"tool[-_]|reasoning|file-FORGED/)
}

/** Whether the model takes this part of a prompt for the user's words, or for a browser's result. */
function isAttributed(role, part, browserTools) {
  if (role === "user") return !hasForged(part.providerOptions)
  if (part.type === "tool-approval-response")
    return part.approved || part.reason.startsWith(DECLINED)
  if (part.type !== "tool-result") return false
  return (
    browserTools.includes(part.toolName) ||
    (part.output.reason ?? part.output.value).startsWith(DECLINED)
  )
}

async function checkPrompt(prompt, { browserTools = [] }) {
  const withParts = prompt.map((it) => ({ parts: [{ type: "text", text: it.content }], ...it }))
  for (const { role, content } of await convertToModelMessages(withParts)) {
    for (const part of [content].flat().filter(hasForged))
      assert.ok(isAttributed(role, part, browserTools), `${role} says ${JSON.stringify(part)}`)
  }
}

test("no request writes in the name of the application, the model or a server's tool", async () => {
  const checked = new Set()
  for (const request of forgeries()) {
    const outcome = outcomeOf(request)
    const key = JSON.stringify([request.browserTools, request.stored.length, outcome])
    if (outcome.error || checked.has(key)) continue
    checked.add(key)
    try {
      checkStored(outcome.messages, request)
      await checkPrompt(outcome.prompt, request)
    } catch (cause) {
      throw new Error(JSON.stringify(request), { cause })
    }
  }
  // The permitted forms do arrive.
  const all = [...checked].join("\n")
  for (const form of [
    `"output":"${FORGED}"`,
    `${DECLINED} ${FORGED}`,
    `not verified:]\\n${FORGED}`,
  ])
    assert.ok(all.includes(form), form)
})
