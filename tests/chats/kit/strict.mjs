// The rules by which providers refuse a prompt. Each function throws with the provider's reason.

import assert from "node:assert/strict"

const hasText = (text) => /\S/.test(text ?? "")

/** The text of a message of Chat Completions. */
export const textOf = ({ content }) =>
  Array.isArray(content) ? content.map(({ text }) => text ?? "").join("\n") : (content ?? "")

/** OpenAI's Chat Completions. */
export function checkOpenAi(messages) {
  const waiting = new Set()
  for (const message of messages) {
    if (message.role === "tool") {
      assert.ok(waiting.delete(message.tool_call_id), "a tool message must respond to a call")
      continue
    }
    assert.equal(waiting.size, 0, "tool messages must follow an assistant message with calls")
    for (const { id } of message.tool_calls ?? []) waiting.add(id)
    const hasFile = Array.isArray(message.content) && message.content.some((it) => !("text" in it))
    assert.ok(hasText(textOf(message)) || hasFile || waiting.size, "a message has no content")
  }
  assert.equal(waiting.size, 0, "tool messages must follow an assistant message with calls")
}

/** llama.cpp with the templates of Gemma and Mistral. Mistral's skips calls and their results. */
export function checkLlamaCpp(messages) {
  const turns = messages
    .slice(messages[0]?.role === "system" ? 1 : 0)
    .filter(({ role, tool_calls }) => role !== "tool" && !tool_calls?.length)
  for (const [index, { role }] of turns.entries())
    assert.equal(role, index % 2 ? "assistant" : "user", "conversation roles must alternate")
}

/** Anthropic's Messages. */
export function checkAnthropic(messages) {
  const idsOf = (message, type) =>
    (message?.content ?? []).filter((it) => it.type === type).map((it) => it.tool_use_id ?? it.id)
  assert.equal(messages[0].role, "user", "the first message must have the role user")
  for (const [index, message] of messages.entries()) {
    assert.notEqual(message.role, messages[index - 1]?.role, "roles must alternate")
    assert.ok(message.content.length, "all messages must have non-empty content")
    for (const { type, text } of message.content)
      assert.ok(type !== "text" || hasText(text), "text blocks must contain non-whitespace text")
    assert.deepEqual(
      idsOf(messages[index + 1], "tool_result").sort(),
      idsOf(message, "tool_use").sort(),
      "each tool_use block needs a tool_result block in the next message",
    )
  }
}

/** Gemini's `generateContent`. */
export function checkGemini(contents) {
  const count = (content, member) => (content?.parts ?? []).filter((it) => it[member]).length
  for (const [index, content] of contents.entries()) {
    assert.equal(content.role, index % 2 ? "model" : "user", "user and model must alternate")
    assert.ok(content.parts.length, "contents.parts must not be empty")
    assert.ok(!content.parts.some(({ text }) => text === ""), "a text parameter is empty")
    assert.equal(
      count(contents[index + 1], "functionResponse"),
      count(content, "functionCall"),
      "the numbers of function responses and function calls must be equal",
    )
  }
}

/** A server that is as strict as OpenAI and llama.cpp together. */
export function checkCompletion(messages) {
  checkOpenAi(messages)
  checkLlamaCpp(messages)
}

/** The same rules for the `prompt` that the AI SDK passes to a mock model. */
export function checkPrompt(prompt) {
  checkCompletion(
    prompt.flatMap(({ role, content }) => {
      if (role === "system") return { role, content }
      const idsOf = (type) =>
        content.filter((it) => it.type === type && !it.providerExecuted).map((it) => it.toolCallId)
      if (role === "tool") return idsOf("tool-result").map((id) => ({ role, tool_call_id: id }))
      return { role, content, tool_calls: idsOf("tool-call").map((id) => ({ id })) }
    }),
  )
}
