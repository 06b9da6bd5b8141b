// The routes of both examples, with a strict model. Each backend has `fetch`, the `user` in its names, and `versions`,
// which returns the history of a chat after each of its writes.
//
// The last word of a question selects the answer: see `KINDS`. Each answer begins by repeating its question.
// backend.py has the same model, without tools.

import { createHash, randomUUID } from "node:crypto"
import { join } from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { Program, newFolder } from "../../../sdk/js/test/kit/index.mjs"
import { checkPrompt } from "../../chats/kit/strict.mjs"
import { compile, installed, root, source } from "./modules.mjs"

const ai = installed("ai")

/**
 * `late` pauses before its first word, and `slow` after it. `refuse` and `fail` break at those points.
 * After a question of the kind `tardy`, the next write waits before its transaction. That is usually the save of its
 * answer.
 * A further kind, `cut`, reaches the token limit after its first word.
 */
const KINDS = ["plain", "late", "slow", "slow", "tardy", "refuse", "fail"]
const PAUSE_MS = 400

async function* answer(kind, echo, signal) {
  yield { type: "text-start", id: "1" }
  if (kind === "late") await sleep(PAUSE_MS, undefined, { signal })
  yield { type: "text-delta", id: "1", delta: `${echo}Half ` }
  if (kind === "slow") await sleep(PAUSE_MS, undefined, { signal })
  // Some providers end their text properly after an error.
  if (kind === "fail") yield { type: "error", error: "overloaded" }
  else if (kind !== "cut") yield { type: "text-delta", id: "1", delta: "whole." }
  yield { type: "text-end", id: "1" }
  const isTool = kind in tools
  if (isTool) yield { type: "tool-call", toolCallId: randomUUID(), toolName: kind, input: "{}" }
  const unified = isTool ? "tool-calls" : ({ fail: "error", cut: "length" }[kind] ?? "stop")
  yield { type: "finish", finishReason: { unified }, usage: { inputTokens: {}, outputTokens: {} } }
}

async function doStream({ prompt, abortSignal }) {
  const parts = prompt.flatMap(({ content }) => content)
  const count = (type) => parts.filter((part) => part.type === type).length
  if (prompt.some(({ content }) => !content.length)) throw new Error("400: a message is empty")
  if (count("tool-call") !== count("tool-result")) throw new Error("400: a tool call has no result")
  const question = prompt.at(-1).role === "user" && parts.at(-1).text
  const kind = question ? question.split(" ").at(-1) : "plain"
  if (kind === "refuse") throw new Error("429")
  return { stream: ReadableStream.from(answer(kind, question ? `${question}: ` : "", abortSignal)) }
}

/** `pay` needs an approval, and `locate` runs in the browser. */
const inputSchema = ai.jsonSchema({ type: "object" })
const pay = (_, { abortSignal }) => sleep(PAUSE_MS / 4, "paid", { signal: abortSignal })
const tools = { pay: { inputSchema, execute: pay }, locate: { inputSchema } }

/** Adds late saves and `versions` to the example's history.js. */
function observed({ load, update }) {
  const written = new Map()
  const tardy = new Set()
  const versions = (chat) => written.get(chat) ?? []
  async function observedUpdate(name, change) {
    const chat = name.at(-1)
    if (tardy.delete(chat)) await sleep(PAUSE_MS)
    return update(name, async (stored) => {
      const messages = await change(stored)
      if (messages) written.set(chat, [...versions(chat), JSON.parse(JSON.stringify(messages))])
      if (messages?.at(-1)?.parts.at(-1)?.text?.endsWith("tardy")) tardy.add(chat)
      return messages
    })
  }
  return { history: { load, update: observedUpdate }, versions }
}

export function aiSdk() {
  const streamText = (options) =>
    ai.streamText({ ...options, tools, toolApproval: { pay: "user-approval" }, onError() {} })
  const strictly = async (call) => (checkPrompt(call.prompt), doStream(call))
  const model = {
    specificationVersion: "v4",
    provider: "tests",
    modelId: "strict",
    supportedUrls: {},
    doStream: strictly,
  }
  const example = (file) => compile(source(`examples/answers-aisdk/${file}`))
  const user = "ada"
  const { history, versions } = observed(example("history.js")({}, { process: { env: { DATABASE: ":memory:" } } }))
  const files = { "./model.js": { model }, "./history.js": history }
  const answers = installed("streamkeeper/answers")
  const mergeQuestion = (stored, body) => answers.mergeQuestion(stored, body, { browserTools: ["locate"] })
  const packages = { ai: { ...ai, streamText }, "streamkeeper/answers": { ...answers, mergeQuestion } }
  const routes = example("chat.js")({ ...packages, ...files })
  function route(path, init) {
    const url = new URL(path, "http://127.0.0.1")
    const [id, verb] = url.pathname.split("/").slice(3)
    if (!id) return routes.send(new Request(url, init), user)
    if (verb === "stop") return routes.stop(id, user, url.searchParams.get("answer"))
    return verb ? routes.resume(id, user, new Request(url, init)) : routes.load(id, user)
  }
  return { fetch: route, user, versions, kinds: [...KINDS, "pay", "pay", "locate"] }
}

export async function fastApi() {
  const python = [
    process.env.STREAMKEEPER_PYTHON ?? "python3",
    join(import.meta.dirname, "../../chats/python/serve.py"),
  ]
  const folder = newFolder()
  const example = join(root, "examples/answers-fastapi")
  const env = { ...process.env, PYTHONPATH: `${root}/sdk/python:${example}`, DATABASE: `${folder}/chats.db` }
  const { url } = await new Program([...python, join(import.meta.dirname, "backend.py")], { env }).start()
  const send = (path, init) =>
    fetch(url + path, { ...init, headers: [...new Headers(init?.headers), ["cookie", "session=ada"]] })
  const user = createHash("sha256").update("ada").digest("hex").slice(0, 32)
  const versions = async (chat) => (await send(`/versions/${chat}`)).json()
  return { fetch: send, user, versions, kinds: KINDS }
}
