// Adds tools to the routes of the guide. The model calls the tool that a question names, and is silent after its
// result.

import { setTimeout as sleep } from "node:timers/promises"
import { Chat } from "@ai-sdk/react"
import * as ai from "ai"
import { MockLanguageModelV4 } from "ai/test"

export * from "ai"

const hang = (signal) => sleep(600_000, undefined, { signal })
const inputSchema = ai.jsonSchema({ type: "object" })
const tools = {
  quick: { inputSchema, execute: () => "ok" },
  slow: { inputSchema, execute: (_, { abortSignal }) => hang(abortSignal) },
}
export const streamText = (options) => ai.streamText({ ...options, tools, stopWhen: ai.stepCountIs(3) })

export const calls = []
export const model = new MockLanguageModelV4({
  async doStream({ prompt, abortSignal }) {
    const { role, content } = prompt.at(-1)
    calls.push(role)
    if (role === "tool") await hang(abortSignal)
    const toolName = content.at(-1).text
    const chunks = tools[toolName] ? [{ type: "tool-call", toolCallId: "1", toolName, input: "{}" }] : []
    const finishReason = { unified: chunks.length ? "tool-calls" : "stop" }
    chunks.push({ type: "finish", finishReason, usage: { inputTokens: {}, outputTokens: {} } })
    return { stream: ReadableStream.from(chunks) }
  },
})

/** A page that sends the results of tools by itself. */
export async function openTab({ load, resume, send }, id, options) {
  const fetch = (url, init) =>
    init.body ? send(new Request(url, init), "ada") : resume(id, "ada", new Request(url, init))
  const transport = new ai.DefaultChatTransport({ api: "http://localhost/api/chat", fetch })
  const sendAutomaticallyWhen = ai.lastAssistantMessageIsCompleteWithToolCalls
  return new Chat({ id, messages: await (await load(id, "ada")).json(), transport, sendAutomaticallyWhen, ...options })
}
