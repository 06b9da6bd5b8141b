// Cuts the output of the real provider packages after each event, as a stop or a failure does. The
// request for the next question must follow the documented rules of that provider.

import assert from "node:assert/strict"
import { test } from "node:test"
import { createAnthropic } from "@ai-sdk/anthropic"
import { createGoogleGenerativeAI } from "@ai-sdk/google"
import { createOpenAI } from "@ai-sdk/openai"
import * as ai from "ai"
import { aiSdk } from "streamkeeper/chats"
import { promptOf, replay } from "../../../sdk/js/dist/chats/records.js"
import { decideEnd } from "../../../sdk/js/dist/chats/rules.js"
import { serveHttp } from "../../../sdk/js/test/kit/index.mjs"
import { question } from "../kit/app.mjs"

globalThis.AI_SDK_LOG_WARNINGS = false

/** The mock provider sends `events`, and records each request. */
const mock = { events: [], requests: [] }
const baseURL = await serveHttp(async (request, response) => {
  mock.requests.push(JSON.parse(Buffer.concat(await request.toArray())))
  response.writeHead(200, { "Content-Type": "text/event-stream" })
  response.end(mock.events.map((event) => `data: ${JSON.stringify(event)}\n\n`).join(""))
})
const settings = { baseURL, apiKey: "none" }
const write = { inputSchema: ai.jsonSchema({ type: "object" }) }

function openAi() {
  const provider = createOpenAI(settings)
  let output_index = -1
  const item = (start, between, end) => {
    const place = { item_id: start.id, output_index: ++output_index }
    return [
      { type: "response.output_item.added", output_index, item: start },
      ...between.map(([type, members]) => ({ type: `response.${type}`, ...place, ...members })),
      { type: "response.output_item.done", output_index, item: { ...start, ...end } },
    ]
  }
  const summary = { summary_index: 0 }
  const reasoning = (id) =>
    item({ type: "reasoning", id, encrypted_content: "secret" }, [
      ["reasoning_summary_part.added", summary],
      ["reasoning_summary_text.delta", { ...summary, delta: "Thinking" }],
      ["reasoning_summary_part.done", summary],
    ])
  const status = "completed"
  const call = {
    type: "function_call",
    id: "fc_1",
    call_id: "call_1",
    name: "write",
    arguments: "",
  }
  const events = [
    { type: "response.created", response: { id: "resp_1", created_at: 1, model: "gpt-5" } },
    ...reasoning("rs_1"),
    ...item({ type: "web_search_call", id: "ws_1", status: "in_progress" }, [], {
      status,
      action: { type: "search", query: "q" },
    }),
    ...reasoning("rs_2"),
    ...item({ type: "message", id: "msg_1" }, [["output_text.delta", { delta: "Found" }]]),
    ...reasoning("rs_3"),
    ...item(
      call,
      [
        ["function_call_arguments.delta", { delta: '{"text":"a' }],
        ["function_call_arguments.delta", { delta: 'b"}' }],
      ],
      { status, arguments: '{"text":"ab"}' },
    ),
  ]
  const followers = { rs_1: "ws_1", rs_2: "msg_1", rs_3: "fc_1" }

  function check({ input }, sent) {
    const ids = input.map(
      ({ id, call_id, type }) => id ?? (type === "function_call" && call_id && "fc_1"),
    )
    const finished = sent
      .filter(({ type }) => type.endsWith("item.done"))
      .map(({ item }) => item.id)
    for (const { id } of input) assert.ok(!id || finished.includes(id), `${id} is unfinished`)
    for (const [reasoning, next] of Object.entries(followers)) {
      if (ids.includes(reasoning))
        assert.equal(ids[ids.indexOf(reasoning) + 1], next, "reasoning without its following item")
      else assert.ok(!input.some(({ id }) => id === next), `${next} without its reasoning`)
    }
    const calls = input.filter(({ type, id }) => type === "function_call" || id === "fc_1")
    assert.equal(input.filter(({ type }) => type === "function_call_output").length, calls.length)
  }
  return {
    model: provider("gpt-5"),
    tools: { write, web_search: provider.tools.webSearch({}) },
    events,
    check,
  }
}

function anthropic() {
  const provider = createAnthropic(settings)
  let index = -1
  const block = (content_block, ...deltas) => [
    { type: "content_block_start", index: ++index, content_block },
    ...deltas.map((delta) => ({ type: "content_block_delta", index, delta })),
    { type: "content_block_stop", index },
  ]
  const json = (partial_json) => ({ type: "input_json_delta", partial_json })
  const text = (text) => ({ type: "text_delta", text })
  const usage = { input_tokens: 1, output_tokens: 1 }
  const view = {
    type: "text_editor_code_execution_view_result",
    content: "a",
    file_type: "text",
    num_lines: 1,
    start_line: 1,
    total_lines: 1,
  }
  const events = [
    {
      type: "message_start",
      message: { id: "m", model: "claude-sonnet-4-5", role: "assistant", usage },
    },
    ...block(
      { type: "thinking", thinking: "" },
      { type: "thinking_delta", thinking: "Hm" },
      { type: "signature_delta", signature: "signed" },
    ),
    ...block(
      { type: "server_tool_use", id: "srvtoolu_1", name: "text_editor_code_execution", input: {} },
      json('{"command":"view",'),
      json('"path":"a"}'),
    ),
    ...block({
      type: "text_editor_code_execution_tool_result",
      tool_use_id: "srvtoolu_1",
      content: view,
    }),
    ...block({ type: "text", text: "" }, text("\n"), text("Found")),
    ...block(
      { type: "tool_use", id: "toolu_1", name: "write", input: {} },
      json('{"text":"a'),
      json('b"}'),
    ),
  ]

  function check({ messages }) {
    for (const [at, { role, content }] of messages.entries()) {
      assert.ok(content.length, "a message is empty")
      assert.notEqual(content.at(-1).type, "thinking", "a message ends with thinking")
      for (const { type, id, name, text, signature, input } of content) {
        const resultIn = (blocks) => blocks.find((other) => other.tool_use_id === id)?.type
        if (type === "text") assert.match(text, /\S/)
        if (type === "thinking") assert.equal(signature, "signed")
        if (type === "server_tool_use") assert.equal(resultIn(content), `${name}_tool_result`)
        if (type !== "tool_use") continue
        assert.deepEqual([role, typeof input], ["assistant", "object"])
        assert.equal(resultIn(messages[at + 1].content), "tool_result")
        assert.equal(content[0].type, "thinking", "a call has lost its thinking")
      }
    }
  }
  const tools = { write, code_execution: provider.tools.codeExecution_20250825() }
  return { model: provider("claude-sonnet-4-5"), tools, events, check }
}

function google() {
  const provider = createGoogleGenerativeAI(settings)
  const events = [
    { text: "Hm", thought: true },
    { executableCode: { language: "PYTHON", code: "1" } },
    { codeExecutionResult: { outcome: "OUTCOME_OK", output: "1" } },
    { text: "Found" },
    { functionCall: { name: "write", args: { text: "ab" } }, thoughtSignature: "signed" },
    { functionCall: { name: "write", args: { text: "cd" } } },
  ].map((part) => ({ candidates: [{ content: { role: "model", parts: [part] } }] }))

  function check({ contents }) {
    const having = (name, at) => contents[at]?.parts.filter((part) => part[name]) ?? []
    for (const [at, { parts }] of contents.entries()) {
      assert.ok(parts.length, "a turn is empty")
      const calls = having("functionCall", at)
      assert.equal(having("functionResponse", at + 1).length, calls.length)
      if (calls.length) assert.equal(calls[0].thoughtSignature, "signed")
      assert.equal(having("executableCode", at).length, having("codeExecutionResult", at).length)
    }
  }
  const tools = { write, code_execution: provider.tools.codeExecution({}) }
  return { model: provider("gemini-3-pro-preview"), tools, events, check }
}

async function chunksOf({ model, tools }, messages, events) {
  mock.events = events
  const prompt = await ai.convertToModelMessages(await ai.validateUIMessages({ messages }), {
    tools,
  })
  const { stream } = ai.streamText({ model, tools, prompt, maxRetries: 0, onError() {} })
  const chunks = []
  for await (const chunk of ai.toUIMessageStream({ stream })) chunks.push(chunk)
  return JSON.parse(JSON.stringify(chunks))
}

/** A package closes its open parts when the response ends. A stop comes before that. */
function commonStart(cut, whole) {
  const key = ({ type, delta, inputTextDelta }) => JSON.stringify([type, delta, inputTextDelta])
  const differs = cut.findIndex((chunk, index) => key(chunk) !== key(whole[index] ?? {}))
  return differs < 0 ? cut.length : differs
}

for (const [name, provider] of Object.entries({
  OpenAI: openAi(),
  Anthropic: anthropic(),
  Google: google(),
})) {
  test(`${name} accepts the history after a stop at any event`, async () => {
    const first = question("q1", "one")
    const turn = { from: 0, messages: [first], kind: "ask", place: 1, run: "r", reply: "a" }
    const whole = await chunksOf(provider, [first], provider.events)
    assert.deepEqual(
      whole.filter(({ type }) => /error/.test(type)),
      [],
    )
    let count = 0
    for (let sent = 1; sent <= provider.events.length; sent++) {
      const events = provider.events.slice(0, sent)
      const available = commonStart(await chunksOf(provider, [first], events), whole)
      for (; count <= available; count++) {
        const end = decideEnd(aiSdk, turn, whole.slice(0, count), "stopped")
        const messages = [first, ...end.messages, question("q2", "two")]
        const stored = replay([{ from: 0, messages }])
        const prompt = promptOf(aiSdk, stored, { kind: "ask", place: messages.length })
        mock.requests = []
        await chunksOf(provider, prompt, [])
        assert.doesNotThrow(
          () => provider.check(mock.requests[0], events),
          JSON.stringify(mock.requests),
        )
      }
    }
    assert.ok(count > 8)
  })
}
