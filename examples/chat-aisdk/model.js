// The model and its tool. A script answers unless MODEL is set.

import { createOpenAICompatible } from "@ai-sdk/openai-compatible"
import { generateId, jsonSchema, tool } from "ai"
import { MockLanguageModelV4, simulateReadableStream } from "ai/test"

const text = { type: "string" }

export const tools = {
  sendEmail: tool({
    description: "Sends an email",
    inputSchema: jsonSchema({
      type: "object",
      properties: { to: text, subject: text },
      required: ["to", "subject"],
    }),
    execute: async ({ to }) => `Sent to ${to}`, // It only pretends.
  }),
}
export const toolApproval = { sendEmail: "user-approval" }

const ANSWER =
  "A script writes this, word by word, because no model is set. Each word is stored before you see it: reload the page, " +
  "open a second tab, or close this one and come back. The answer continues where it is, and nothing is shown twice. " +
  "Leaving does not stop it. The button does, for every tab."
const SENT =
  "The email is on its way. It was sent once, even if you approved it on two devices at the same moment."
const REASONING =
  "The user wants to see me think. My reasoning is stored like the answer, so a reload keeps it."

const words = (sentence, kind = "text") => [
  { type: `${kind}-start`, id: "1" },
  ...sentence.match(/\S+\s*/g).map((delta) => ({ type: `${kind}-delta`, id: "1", delta })),
  { type: `${kind}-end`, id: "1" },
]
const finish = (unified) => ({
  type: "finish",
  finishReason: { unified },
  usage: { inputTokens: {}, outputTokens: {} },
})

function script({ role, content }) {
  if (role === "tool")
    return [
      ...words(content.at(-1).output?.type === "text" ? SENT : "I will leave it at that."),
      finish("stop"),
    ]
  if (role === "assistant") {
    // "Try again" continues an answer that has broken off.
    const written = content.map(({ text }) => text).join("")
    const rest = SENT.startsWith(written) && SENT.slice(written.length)
    return [...words(rest || "That is all."), finish("stop")]
  }
  const question = role === "user" ? (content.at(-1).text ?? "") : ""
  if (/fail/i.test(question))
    return [
      ...words("This answer fails on purpose, but its text stays."),
      { type: "error", error: "a scripted failure" },
    ]
  if (/think/i.test(question))
    return [...words(REASONING, "reasoning"), ...words("I have thought about it."), finish("stop")]
  if (!/mail/i.test(question)) return [...words(ANSWER), finish("stop")]
  const input = JSON.stringify({ to: "team@example.com", subject: "Launch notes" })
  const call = { type: "tool-call", toolCallId: generateId(), toolName: "sendEmail", input }
  return [
    ...words("I have prepared the email. You can approve it on any device."),
    call,
    finish("tool-calls"),
  ]
}

const chunkDelayInMs = Number(process.env.PACE ?? 100)

async function doStream({ prompt }) {
  // The script is as strict as a real model.
  if (prompt.some(({ role, content }, at) => !content.length || role === prompt[at - 1]?.role))
    throw new Error("Roles must alternate, and no message may be empty.")
  return { stream: simulateReadableStream({ chunks: script(prompt.at(-1)), chunkDelayInMs }) }
}

function selectModel({ MODEL, OPENAI_BASE_URL: baseURL, OPENAI_API_KEY: apiKey }) {
  if (!MODEL) return new MockLanguageModelV4({ doStream })
  if (baseURL) return createOpenAICompatible({ name: "provider", baseURL, apiKey })(MODEL)
  // A name at the AI Gateway, such as "anthropic/claude-sonnet-4.5". It needs AI_GATEWAY_API_KEY.
  return MODEL
}

export const model = selectModel(process.env)
