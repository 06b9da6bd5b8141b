// The routes of both examples, with a strict model. Each backend has `fetch`, and the `user` in its names.
//
// The second word of a question selects the answer: see `KINDS`. backend.py has the same model, without tools.

import { createHash, randomUUID } from "node:crypto"
import { join } from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { Program } from "../../../sdk/js/test/kit.mjs"
import { compile, installed, root, source } from "./modules.mjs"

const ai = installed("ai")

/** `late` pauses before its first word, and `slow` after it. `refuse` and `fail` break at those points. */
const KINDS = ["plain", "late", "slow", "slow", "refuse", "fail"]
const PAUSE_MS = 400

async function* answer(kind, signal) {
  yield { type: "text-start", id: "1" }
  if (kind === "late") await sleep(PAUSE_MS, undefined, { signal })
  yield { type: "text-delta", id: "1", delta: "Half " }
  if (kind === "slow") await sleep(PAUSE_MS, undefined, { signal })
  // Some providers end their text properly after an error.
  yield kind === "fail" ? { type: "error", error: "overloaded" } : { type: "text-delta", id: "1", delta: "whole." }
  yield { type: "text-end", id: "1" }
  const isTool = kind in tools
  if (isTool) yield { type: "tool-call", toolCallId: randomUUID(), toolName: kind, input: "{}" }
  const unified = isTool ? "tool-calls" : kind === "fail" ? "error" : "stop"
  yield { type: "finish", finishReason: { unified }, usage: { inputTokens: {}, outputTokens: {} } }
}

async function doStream({ prompt, abortSignal }) {
  const parts = prompt.flatMap(({ content }) => content)
  const count = (type) => parts.filter((part) => part.type === type).length
  if (prompt.some(({ content }) => !content.length)) throw new Error("400: a message is empty")
  if (count("tool-call") !== count("tool-result")) throw new Error("400: a tool call has no result")
  const kind = prompt.at(-1).role === "user" ? parts.at(-1).text.split(" ")[1] : "plain"
  if (kind === "refuse") throw new Error("429")
  return { stream: ReadableStream.from(answer(kind, abortSignal)) }
}

/** `pay` needs an approval, and `locate` runs in the browser. */
const inputSchema = ai.jsonSchema({ type: "object" })
const pay = (_, { abortSignal }) => sleep(PAUSE_MS / 4, "paid", { signal: abortSignal })
const tools = { pay: { inputSchema, execute: pay }, locate: { inputSchema } }

export function aiSdk() {
  const streamText = (options) => ai.streamText({ ...options, tools, toolApproval: { pay: "user-approval" }, onError() {} })
  const model = { specificationVersion: "v4", provider: "tests", modelId: "strict", supportedUrls: {}, doStream }
  const example = (file) => compile(source(`examples/answers-aisdk/${file}`))
  const routes = example("chat.js")({ ai: { ...ai, streamText }, "./model.js": { model }, "./partial.js": example("partial.js")({}) })
  const user = "ada"
  function route(path, init) {
    const url = new URL(path, "http://127.0.0.1")
    const [id, verb] = url.pathname.split("/").slice(3)
    if (!id) return routes.send(new Request(url, init), user)
    if (verb === "stop") return routes.stop(id, user, url.searchParams.get("answer"))
    return verb ? routes.resume(id, user, new Request(url, init)) : routes.load(id, user)
  }
  return { fetch: route, user, kinds: [...KINDS, "pay", "pay", "locate"] }
}

export async function fastApi() {
  const python = [process.env.STREAMKEEPER_PYTHON ?? "python3", join(import.meta.dirname, "../../chats/python/serve.py")]
  const variables = ["PORT=0", `PYTHONPATH=${root}/sdk/python:${root}/examples/answers-fastapi`]
  const { url } = await new Program(() => ["env", [...variables, ...python, join(import.meta.dirname, "backend.py")]]).start()
  const send = (path, init) => fetch(url + path, { ...init, headers: [...new Headers(init?.headers), ["cookie", "session=ada"]] })
  return { fetch: send, user: createHash("sha256").update("ada").digest("hex").slice(0, 32), kinds: KINDS }
}
