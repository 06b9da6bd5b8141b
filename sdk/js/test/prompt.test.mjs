// `streamkeeper/prompt`, with the cases that the Python package passes too. tests/chats has the
// tests with providers.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { isRefusal, markEnding, toPrompt } from "streamkeeper/prompt"

const text = readFileSync(new URL("../../cases/prompts.json", import.meta.url), "utf8")
// Frozen input shows that the history is not changed.
const cases = JSON.parse(text, (_, value) => Object.freeze(value))
const measure = ({ parts }) => parts.map((part) => part.text).join("").length

for (const { name, messages, budget, expect, error } of cases) {
  test(name, () => {
    const run = () => toPrompt(messages, { budget, measure })
    if (error) assert.throws(run, { code: error })
    else assert.deepEqual(run(), expect)
  })
}

test("a budget needs a measure that returns sizes", () => {
  const messages = [{ role: "user", content: "Hi" }]
  for (const wrong of [undefined, () => undefined, () => NaN, async () => 1])
    assert.throws(() => toPrompt(messages, { budget: 5, measure: wrong }), {
      code: "invalid_option",
    })
})

test("only an error about the prompt is a refusal", () => {
  const unsupported = { name: "AI_UnsupportedFunctionalityError" }
  const repeated = { lastError: { statusCode: 413 } }
  for (const error of [{ statusCode: 400 }, { status: 422 }, repeated, unsupported])
    assert.equal(isRefusal(error), true)
  const others = [401, 404, 408, 429, 500, 503].map((statusCode) => ({ statusCode }))
  for (const error of [...others, new TypeError("fetch failed"), "400", null])
    assert.equal(isRefusal(error), false)
})

const delta = { type: "text-delta" }
const finish = (finishReason) => ({ type: "finish", finishReason })
const failure = (statusCode) => ({ type: "error", error: { statusCode } })

for (const [name, parts, expected] of [
  ["a complete answer", [delta, finish("stop")], { isPartial: false, finishReason: "stop" }],
  ["a stop", [delta, { type: "abort" }], { isPartial: true }],
  ["the token limit", [delta, finish("length")], { isPartial: true, finishReason: "length" }],
  [
    "a filter after output",
    [delta, finish("content-filter")],
    { isPartial: true, finishReason: "content-filter" },
  ],
  ["a filter at once", [finish("content-filter")], { isPartial: true, finishReason: "refused" }],
  ["a refusal", [failure(400), finish("error")], { isPartial: true, finishReason: "refused" }],
  [
    "a lost connection after output",
    [delta, failure()],
    { isPartial: true, finishReason: "error" },
  ],
  ["a stop before any output", [{ type: "abort" }], { isPartial: true }],
  [
    "no output and no reason",
    [finish()],
    { isPartial: false, finishReason: "other", isUnexplained: true },
  ],
  ["a failure", [failure(429), finish("stop")], { isPartial: true, finishReason: "error" }],
]) {
  test(`the metadata after ${name}`, () => {
    const { messageMetadata } = markEnding()
    const changes = [{ type: "start" }, ...parts].map((part) => messageMetadata({ part }))
    assert.deepEqual(Object.assign({}, ...changes), expected)
  })
}

const errors = readFileSync(new URL("../../cases/provider-errors.json", import.meta.url), "utf8")
for (const { name, members, marks } of JSON.parse(errors)) {
  test(`the marks of an error: ${name}`, () => {
    const part = { type: "error", error: members }
    assert.deepEqual(markEnding().messageMetadata({ part }), marks)
  })
}

const reasons = readFileSync(new URL("../../cases/finish-reasons.json", import.meta.url), "utf8")
for (const { reason, marks } of JSON.parse(reasons)) {
  test(`the marks of a finish reason that the SDK does not know: ${reason}`, () => {
    const { messageMetadata } = markEnding()
    messageMetadata({ part: delta })
    const part = { ...finish("other"), rawFinishReason: reason }
    assert.deepEqual(messageMetadata({ part }), marks)
  })
}

test("the route's own metadata is merged with the marks", () => {
  const { messageMetadata } = markEnding({
    messageMetadata: ({ part }) => ({ [part.type]: 1, finishReason: "own" }),
  })
  assert.deepEqual(messageMetadata({ part: delta }), { "text-delta": 1, finishReason: "own" })
  const marked = { error: 1, isPartial: true, finishReason: "refused" }
  assert.deepEqual(messageMetadata({ part: failure(400) }), marked)
  assert.throws(() => markEnding({ messageMetadata: {} }), { code: "invalid_option" })
})

test("the route's own error text is preferred, and still hides the errors of tools", () => {
  const options = markEnding({ onError: ({ statusCode }) => ({ 429: "Wait." })[statusCode] })
  const texts = [429, 400].map((statusCode) => options.onError({ statusCode }))
  assert.deepEqual(texts, ["Wait.", "The model refused this question."])
  assert.deepEqual(["redactToolErrors" in options, markEnding().redactToolErrors], [false, false])
})
