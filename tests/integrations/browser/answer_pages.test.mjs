// The page of a stream for answers of language models, other event streams, and logs with colours.

import assert from "node:assert/strict"
import { after, afterEach, test } from "node:test"
import { Program } from "../../../sdk/js/test/kit/index.mjs"
import { Emulator, PROGRAMS, recording, visible } from "./emulator.mjs"
import { Stream, closePages, endBrowser, everyLook, open, sound, until } from "./kit.mjs"

afterEach(closePages)
after(async () => {
  await endBrowser()
  await Program.endAll()
})

const server = await Program.server().start()
const EVENTS = "text/event-stream"
const sse = (...events) => events.map((event) => `data: ${JSON.stringify(event)}\n\n`).join("")
const answer = (page) => page.locator("#messages pre.answer").textContent()
const chunk = (delta) => ({ choices: [{ index: 0, delta }] })

/** For each format: its first event, reasoning, text, a tool call, and an error. */
const FORMATS = {
  "ai-sdk": [
    { type: "start" },
    (delta) => ({ type: "reasoning-delta", id: "0", delta }),
    (delta) => ({ type: "text-delta", id: "1", delta }),
    (toolName) => ({ type: "tool-input-available", toolName }),
    (errorText) => ({ type: "error", errorText }),
  ],
  "openai-chat": [
    chunk({ role: "assistant" }),
    (text) => chunk({ reasoning_content: text }),
    (content) => chunk({ content }),
    (name) => chunk({ tool_calls: [{ function: { name } }] }),
    (message) => ({ error: { message } }),
  ],
  "openai-responses": [
    { type: "response.created" },
    (delta) => ({ type: "response.reasoning_summary_text.delta", delta }),
    (delta) => ({ type: "response.output_text.delta", delta }),
    (name) => ({ type: "response.output_item.added", item: { type: "function_call", name } }),
    (message) => ({ type: "response.failed", response: { error: { message } } }),
  ],
  anthropic: [
    { type: "message_start" },
    (thinking) => ({ type: "content_block_delta", delta: { type: "thinking_delta", thinking } }),
    (text) => ({ type: "content_block_delta", delta: { type: "text_delta", text } }),
    (name) => ({ type: "content_block_start", content_block: { type: "tool_use", name } }),
    (message) => ({ type: "error", error: { message } }),
  ],
  "ag-ui": [
    { type: "RUN_STARTED" },
    (delta) => ({ type: "REASONING_MESSAGE_CONTENT", delta }),
    (delta) => ({ type: "TEXT_MESSAGE_CONTENT", delta }),
    (toolCallName) => ({ type: "TOOL_CALL_START", toolCallName }),
    (message) => ({ type: "RUN_ERROR", message }),
  ],
}

for (const [format, [start, reasoning, text, tool, error]] of Object.entries(FORMATS)) {
  test(`an answer of ${format} is shown as its text, live`, async () => {
    const stream = new Stream(server, `answers/${format}`)
    await stream.create(EVENTS, ": heartbeat\n\n" + sse(start, reasoning("Hm"), reasoning("m."), text("Hé"), text("llo")))
    const page = await open(stream.page)
    await until(page, "the answer", () => answer(page), "Hmm.\n\nHéllo")
    // With CRLF, and cut inside an event.
    const rest = sse(text(" <img src=x>"), tool("<b>find"), null, { type: 1 }, error("<i>Overloaded")).replaceAll("\n", "\r\n")
    await stream.append(rest.slice(0, 20))
    await stream.append(rest.slice(20))
    await until(page, "the answer", () => answer(page), "Hmm.\n\nHéllo <img src=x>\n\nTool: <b>find\n\n<i>Overloaded")
    assert.equal(await page.locator("#messages :is(img, b, i)").count(), 0)
    await page.getByRole("link", { name: "Events" }).click()
    await until(page, "events", () => page.locator(".message").count(), 10)
    assert.deepEqual(page.wrong, [])
    await page.close()
  })
}

test("a long answer is shown from its start, and a stop is no error", async () => {
  const [start, reasoning, text, tool] = FORMATS.anthropic
  const stream = new Stream(server, "answers/long")
  const words = Array.from({ length: 3000 }, (_, number) => `w${number} `)
  await stream.create(EVENTS, sse(start, ...words.map(text)))
  await stream.append(": streamkeeper stopped\nevent: error\n" + sse({ type: "error", error: { message: "x" } }))
  const page = await open(stream.page)
  await until(page, "the answer", () => answer(page), `${words.join("")}\n\nThe answer was stopped.`)
  assert.equal(await page.locator(".part-error").count(), 0)

  const shown = new Stream(server, "chats/ada/42")
  const said = "It is 18 °C and sunny in Lisbon, with a light wind from the north. A good day for a walk along the river: take"
  await shown.create(EVENTS, sse(start, reasoning("The question is about today, so I need the forecast."), tool("weather")))
  await shown.append(sse(...said.split(/(?= )/).map(text)))
  await page.goto(shown.page)
  await page.getByText("along the river").waitFor()
  await everyLook(page, "stream-answer")
})

test("another event stream has one line for each event", async () => {
  const stream = new Stream(server, "deployments")
  const first = 'event: built\nid: 1\ndata: {"é":1}\n\n'
  await stream.create(EVENTS, `${first}: ping\n\ndata: two\ndata: <b>lines\n\n`)
  const page = await open(stream.page)
  const lines = () => page.locator(".message .line").allTextContents().then(String, () => "loading")
  await until(page, "events", lines, 'built {"é":1},two\n<b>lines')
  assert.deepEqual(await page.locator(".message .offset").allTextContents(), ["0", String(Buffer.byteLength(first) + 8)])
  await everyLook(page, "stream-events")
  await page.getByLabel("Filter").fill("built")
  await until(page, "events that match", () => page.locator(".message:visible").count(), 1)
})

test("terminal colours are shown as colours, and other sequences are left out", async () => {
  const stream = new Stream(server, "builds/7")
  await stream.create("text/plain", "\x1b[1;32mCompiling\x1b[0m <b>a\x1b[K\n\x1b]0;title\x07\x1b(B\x1b[3")
  const page = await open(stream.page)
  const text = () => page.locator("#messages pre.text").textContent()
  await until(page, "the text", text, "Compiling <b>a\n")
  await stream.append("1merror\x1b[39m: \x1b[38;5;21mblue\x1b[m \x1b[48;2;255;200;0mmarked\x1b[49m\n")
  await until(page, "the text", text, "Compiling <b>a\nerror: blue marked\n")
  const looks = await page.locator("#messages pre.text, #messages pre.text *").evaluateAll((elements) =>
    elements.map((element) => getComputedStyle(element)).map((style) => `${style.color} on ${style.backgroundColor}`),
  )
  assert.equal(new Set(looks).size, 5, String(looks))
  assert.deepEqual(looks.slice(1, 3).map((look) => look.split(" on ")[0]), ["rgb(20, 113, 61)", "rgb(179, 38, 30)"])
  await everyLook(page, "stream-log")
  await sound(page)
})

test("a page waits for its build, overwrites progress lines, and ends without the form", async () => {
  const stream = new Stream(server, "builds/8")
  const page = await open(stream.page, { expected: /404/ })
  await page.getByRole("heading", { name: "No such stream" }).waitFor()
  await stream.create("text/plain")
  const text = () => page.locator("#messages pre.text").textContent()
  let done = ""
  for (const [piece, shown] of [
    ["get 10%\rget 50%\r", "get 50%"],
    ["\x1b[32mget 100%\x1b[m\r", "get 100%"],
    ["\nwindows\r\n", "get 100%\nwindows\n"],
    ["abc\x1b[1mdef\x1b[m", "abcdef"],
    ["\rwxyz\n", "wxyzef\n"],
    ["a long state", "a long state"],
    ["\r\x1b[Kshort |\b/", "short /"],
    ["\x1b[2K\x1b[1G🙂\rx\n", "x \n"],
    ["a\x1b[3Cb\x07\x1b[m\x0f\x1bP+q", "a   b"],
    ["544e\x1b\\c\n", "a   bc\n"],
    [`${"step\r".repeat(5000)}done\n`, "done\n"],
  ]) {
    await stream.append(piece)
    await until(page, "the text", text, done + shown)
    if (shown.endsWith("\n")) done += shown
  }
  await page.reload()
  await until(page, "the text after a reload", text, done)
  await stream.close()
  await page.getByText("nothing can be appended").waitFor()
  assert.equal(await page.locator("form#append").count(), 0)
  assert.deepEqual(page.wrong, [])
})

test("progress on several lines is redrawn in place", async () => {
  const stream = new Stream(server, "builds/9")
  await stream.create("text/plain")
  const page = await open(stream.page)
  const emulator = new Emulator()
  const log = Buffer.concat(PROGRAMS.map(recording))
  const size = Math.ceil(log.length / 8)
  for (let begin = 0; begin < log.length; begin += size) {
    const piece = log.subarray(begin, begin + size)
    await Promise.all([stream.append(piece), emulator.write(piece)])
    await until(page, "the text", () => page.locator("#messages pre.text").textContent().then(visible), emulator.text())
  }
  assert.deepEqual(page.wrong, [])
})

test("a history is a conversation, and its content stays text", async () => {
  const stream = new Stream(server, "chats/7/history")
  const say = (role, text, ...before) => ({ id: text, role, parts: [...before, { type: "text", text }] })
  const add = (record) => stream.append(JSON.stringify(record))
  const tool = { type: "tool-weather", state: "output-available", input: { city: "Oslo" }, output: "<img src=x>" }
  await stream.create("application/json")
  await add({ from: 0, messages: [{ role: "user", content: "Is it <b>cold</b> in Oslo?" }, say("assistant", "No idea.")] })
  const page = await open(stream.page)
  const texts = () => page.locator(".turn > pre").allTextContents().then((all) => all.join("|"))
  await until(page, "messages", texts, "Is it <b>cold</b> in Oslo?|No idea.")
  await add({ from: 1, messages: [], run: "r1" })
  await page.getByRole("link", { name: "being written" }).waitFor()
  const answer = say("assistant", "Yes, it is", { type: "step-start" }, { type: "reasoning", text: "I look it up." }, tool)
  await add({ from: 1, messages: [answer], end: "r1", how: "stopped" })
  await add({ from: 2, messages: [say("user", "And tomorrow?")], run: "r2" })
  await until(page, "messages", texts, "Is it <b>cold</b> in Oslo?|I look it up.|Yes, it is|And tomorrow?")
  await page.getByText("Answer: stopped").waitFor()
  await page.getByText("Tool: weather").click()
  assert.equal(await page.locator("#messages b, #messages img").count(), 0)
  await everyLook(page, "stream-chat")

  await add({ from: 0, messages: [...Array(600).keys(), null, { parts: [null], role: 1 }] })
  await page.getByText('Older messages are not shown. "JSON"').waitFor()
  assert.equal(await page.locator(".turn").count(), 500)
  await add({ price: 7 })
  await page.waitForURL(/view=json/)
  assert.deepEqual(page.wrong, [])
})
