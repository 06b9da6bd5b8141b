// Some models number their calls anew in each step. In generated chats with the SDK's `Chat`, each
// call must still receive its own result, on the page, in the log and in the model's prompt.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { Chat } from "@ai-sdk/react"
import * as ai from "ai"
import { MockLanguageModelV4 } from "ai/test"
import { createChats } from "streamkeeper/chats"
import { chatTransport } from "streamkeeper/chats/client"
import { toPrompt } from "streamkeeper/prompt"
import { IS_LONG, Program, checkCases } from "../../../sdk/js/test/kit/index.mjs"
import { becomes, isBusy } from "../kit/app.mjs"

const TIMEOUT_MS = 30_000

const server = await Program.server().start()
after(() => Program.endAll())
const chats = createChats({ url: `${new URL(server.url).origin}/v1/stream` })

/** `atOnce` runs in `onToolCall`, and `later` after the response, as a form does. */
const TOOLS = ["atOnce", "later", "onServer", "approved"]

const inputSchema = ai.jsonSchema({ type: "object" })
const onServer = { inputSchema, execute: async ({ result }) => result }
const tools = { atOnce: { inputSchema }, later: { inputSchema }, onServer, approved: onServer }

const callsIn = (messages) => messages.flatMap(({ parts }) => parts).filter((it) => it.toolCallId)
const outputsIn = (messages) => callsIn(messages).map(({ output }) => output)

/** A page whose model takes its calls from `script`, one step at a time. */
async function openPage(name) {
  const page = { script: [], seen: [] }
  async function doStream({ prompt }) {
    // The SDK puts the result of an approved call last in its step.
    const byId = (a, b) => a.toolCallId.localeCompare(b.toolCallId)
    const results = prompt.flatMap(({ role, content }) =>
      role === "tool" ? content.toSorted(byId) : [],
    )
    page.seen = results.map(({ output }) => output.value)
    const calls = page.script.shift().map(({ toolName, result }, index) => {
      const input = JSON.stringify({ result })
      return { type: "tool-call", toolCallId: `call${index}`, toolName, input }
    })
    const text = ["start", "delta", "end"].map((it) => ({
      type: `text-${it}`,
      id: "0",
      delta: "A",
    }))
    const finishReason = { unified: calls.length ? "tool-calls" : "stop" }
    const finish = { type: "finish", finishReason, usage: { inputTokens: {}, outputTokens: {} } }
    return { stream: ReadableStream.from([...(calls.length ? calls : text), finish]) }
  }
  async function answer({ messages }) {
    const { stream } = ai.streamText({
      model: new MockLanguageModelV4({ doStream }),
      tools,
      toolApproval: { approved: "user-approval" },
      stopWhen: ai.isStepCount(9),
      prompt: await ai.convertToModelMessages(toPrompt(messages)),
    })
    return ai.toUIMessageStream({ stream })
  }
  const fetch = (url, init) =>
    chats.handle(["ids", name], new Request(url, init), {
      answer,
      browserTools: ["atOnce", "later"],
    })
  const transport = chatTransport(`http://127.0.0.1/${name}`, { fetch })
  const chat = new Chat({
    transport,
    sendAutomaticallyWhen: (state) =>
      ai.lastAssistantMessageIsCompleteWithToolCalls(state) ||
      ai.lastAssistantMessageIsCompleteWithApprovalResponses(state),
    onToolCall({ toolCall: { toolName, toolCallId, input } }) {
      if (toolName === "atOnce") chat.addToolOutput({ toolCallId, output: input.result })
    },
  })
  const close = transport.attach(chat)
  await becomes(() => transport.getState().connection, "live")

  const answered = new Set()
  /** Answers one open call, as the user would. Resolves to whether the answer is complete. */
  async function act() {
    assert.equal(chat.error?.message, undefined)
    if (isBusy(chat) || isBusy(transport.getState())) return false
    const calls = callsIn(chat.messages)
    const asking = calls.find(({ state }) => state === "approval-requested")
    const form = calls.find((it) => it.type === "tool-later" && it.state === "input-available")
    if (asking) await chat.addToolApprovalResponse({ id: asking.approval.id, approved: true })
    else if (form && !answered.has(form.input)) {
      answered.add(form.input)
      await chat.addToolOutput({ toolCallId: form.toolCallId, output: form.input.result })
    }
    return !page.script.length && chat.lastMessage.parts.at(-1).type === "text"
  }

  async function ask(steps) {
    page.script = [...steps, []]
    await chat.sendMessage({ text: "Go" })
    await becomes(act, true, TIMEOUT_MS)
  }
  return Object.assign(page, { chat, ask, close })
}

test("each call of a generated chat keeps its own result, and no question is refused", () =>
  checkCases("ids", IS_LONG ? 300 : 12, async ({ name, random, pick, steps }) => {
    const page = await openPage(name)
    const expected = []
    function newCall() {
      // A tool may return the same result again.
      expected.push(pick(["same", `result ${expected.length}`]))
      return { toolName: pick(TOOLS), result: expected.at(-1) }
    }
    const newStep = () => Array.from({ length: 1 + random(2) }, newCall)
    try {
      for (const count of [random(3), 1 + random(2), random(2), 0]) {
        const script = Array.from({ length: count }, newStep)
        steps.push(JSON.stringify(script))
        await page.ask(script)
        assert.deepEqual(page.seen, expected)
        assert.deepEqual(outputsIn(await chats.load(["ids", name])), expected)
        await becomes(() => outputsIn(page.chat.messages), expected, TIMEOUT_MS)
      }
    } finally {
      page.close()
    }
  }))

test("a page's own change of a result with a repeated id is still refused", async (t) => {
  const { chat, ask, close } = await openPage("edit")
  t.after(close)
  await ask(["one", "two"].map((result) => [{ toolName: "atOnce", result }]))
  await becomes(() => outputsIn(chat.messages), ["one", "two"])
  const edited = (part) => (part.output === "one" ? { ...part, output: "edited" } : part)
  chat.messages = chat.messages.map((it) => ({ ...it, parts: it.parts.map(edited) }))
  await chat.sendMessage({ text: "Next" })
  assert.match(chat.error.message, /An earlier message was changed/)
})
