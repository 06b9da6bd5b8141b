// A question during an answer, with React, `useChat` and a scripted route.

import assert from "node:assert/strict"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { bundled, compile, installed } from "./modules.mjs"

const { useChat } = installed("@ai-sdk/react")
const { createElement } = installed("react")
const { createRoot } = installed("react-dom/client")
const { answerTransport, useAnswers } = compile(bundled("sdk/js/dist/answers/react.js"))({})
// React asks for the current event and the focus.
globalThis.window = { HTMLIFrameElement: class {} }

const LIMIT = { timeout: 120_000 }
const textsOf = (messages) => messages.map(({ parts }) => parts[0]?.text).join()

/** Returns a page in the middle of its first answer. `calls` lists its requests and `onFinish`. */
async function duringAnswer(t, chatOptions, hookOptions) {
  const page = { calls: [] }
  page.until = async (isTrue) => {
    while (!isTrue()) await sleep(5, undefined, { signal: t.signal })
  }

  async function fetch(url, { body, signal }) {
    if (!body) return new Promise(() => {})
    const id = `a${page.calls.push(["request", textsOf(JSON.parse(body).messages)])}`
    function start(stream) {
      const send = (data) => stream.enqueue(Buffer.from(`data: ${data}\n\n`))
      signal.addEventListener("abort", () => stream.error(signal.reason))
      send(JSON.stringify({ type: "start", messageId: id }))
      send(JSON.stringify({ type: "text-start", id }))
      send(JSON.stringify({ type: "text-delta", id, delta: "half" }))
      page.finish = () => (send('{"type":"finish"}'), send("[DONE]"), stream.close())
    }
    const headers = { "content-type": "text/event-stream", "streamkeeper-answer": `${id}:0:0` }
    return new Response(new ReadableStream({ start }), { headers })
  }

  const transport = answerTransport("c", { fetch })
  const onFinish = ({ messages, isAbort }) => page.calls.push([isAbort ? "aborted" : "finished", textsOf(messages)])
  function Page() {
    const chat = useChat({ id: "c", transport, onFinish, ...chatOptions })
    page.chat = useAnswers(transport, chat, hookOptions)
  }
  const element = { nodeType: 1, tagName: "main", ownerDocument: null, addEventListener() {} }
  const root = createRoot(element)
  t.after(() => root.unmount())
  root.render(createElement(Page))
  await page.until(() => page.chat)
  page.chat.sendMessage({ text: "one" })
  await page.until(() => textsOf(page.chat.messages) === "one,half")
  return page
}

async function callsAfterFirst(page) {
  await page.until(() => page.calls.length >= 3)
  return page.calls.slice(1)
}

test("a replaced answer's `onFinish` runs before the new question is added", LIMIT, async (t) => {
  const page = await duringAnswer(t)
  page.chat.sendMessage({ text: "two" })
  assert.deepEqual(await callsAfterFirst(page), [
    ["aborted", "one,half"],
    ["request", "one,half,two"],
  ])
})

test("with the queue, a question waits for the end of the answer", LIMIT, async (t) => {
  const page = await duringAnswer(t, { experimental_queue: true }, { queue: true })
  await page.chat.sendMessage({ text: "two" })
  page.finish()
  assert.deepEqual(await callsAfterFirst(page), [
    ["finished", "one,half"],
    ["request", "one,half,two"],
  ])
})

test("with the queue, an edit still replaces the answer", LIMIT, async (t) => {
  const page = await duringAnswer(t, { experimental_queue: true }, { queue: true })
  page.chat.sendMessage({ text: "two", messageId: page.chat.messages[0].id })
  assert.deepEqual(await callsAfterFirst(page), [
    ["aborted", "one,half"],
    ["request", "two"],
  ])
})
