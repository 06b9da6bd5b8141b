// The server of OPENAI_BASE_URL. It records each call, injects faults, and passes the other calls to
// a model: a strict mock, or llama.cpp if STREAMKEEPER_REAL_MODEL is set.

import { join } from "node:path"
import { json } from "node:stream/consumers"
import { Program, eventually, freePort, serveHttp } from "../../../sdk/js/test/kit/index.mjs"
import { checkCompletion, textOf } from "../kit/strict.mjs"

export const IS_REAL = Boolean(process.env.STREAMKEEPER_REAL_MODEL)

/** Each error of the provider contains this, and no page may show it. */
export const SECRET = "sk-secret"

/** The mock's context in words. That of .ci/model has as many tokens. */
const CONTEXT = 1024

const EVENTS = { "Content-Type": "text/event-stream" }
const sse = (data) => `data: ${JSON.stringify(data)}\n\n`

function refuse(response, status, message) {
  // Clients that repeat a call wait for this time.
  response.writeHead(status, { "Content-Type": "application/json", "Retry-After-Ms": "1" })
  response.end(JSON.stringify({ error: { code: status, message: `${message} (${SECRET})` } }))
}

async function mock(request, response) {
  const { messages, ignore_eos: isEndless, max_tokens: limit } = await json(request)
  try {
    checkCompletion(messages)
  } catch (error) {
    return refuse(response, 400, error.message)
  }
  if (messages.map(textOf).join(" ").split(" ").length > CONTEXT)
    return refuse(response, 400, "the request exceeds the context size")
  const event = (delta, finish_reason = null) => {
    const choices = [{ index: 0, delta, finish_reason }]
    return sse({ id: "1", object: "chat.completion.chunk", created: 1, model: "mock", choices })
  }
  response.writeHead(200, EVENTS).write(event({ role: "assistant" }))
  for (let word = 0; word < (isEndless ? limit : 3); word++)
    response.write(event({ content: `word${messages.length}x${word} ` }))
  response.end(`${event({}, isEndless ? "length" : "stop")}data: [DONE]\n\n`)
}

async function startLlamaCpp() {
  const port = await freePort()
  const origin = `http://127.0.0.1:${port}`
  const script = join(import.meta.dirname, "../../../.ci/model")
  // The script may download the model, so it gets the caller's proxy and no deadline.
  await new Program([script, "--port", port], { env: process.env }).start()
  const isReady = async () => (await fetch(`${origin}/health`).catch(() => undefined))?.ok
  await eventually("llama.cpp is ready", isReady)
  return origin
}

async function* blocksOf(body) {
  let rest = ""
  for await (const piece of body.pipeThrough(new TextDecoderStream())) {
    const blocks = (rest + piece).split("\n\n")
    rest = blocks.pop()
    yield* blocks
  }
}

export class Provider {
  /** Each call: `{messages, status, text, reason, isOpen, release}`. */
  calls = []
  /**
   * Applies to all calls until it is replaced. `status` fails a call, `pauseAfter` holds it after so
   * many pieces of text until its `release`, and `isEndless` makes it reach the token limit.
   */
  plan = {}

  async start() {
    this.modelUrl = IS_REAL ? await startLlamaCpp() : await serveHttp(mock)
    const origin = await serveHttp((request, response) =>
      this.#pass(request, response).catch(() => response.destroy()),
    )
    this.url = `${origin}/v1`
    return this
  }

  /** Calls the model directly. */
  complete(body, signal) {
    const headers = { "Content-Type": "application/json" }
    const init = { method: "POST", headers, body: JSON.stringify(body), signal }
    return fetch(`${this.modelUrl}/v1/chat/completions`, init)
  }

  async #pass(request, response) {
    if (request.url !== "/v1/chat/completions") return refuse(response, 404, "no such route")
    const body = await json(request)
    const { status, pauseAfter, isEndless } = this.plan
    const call = { ...body, status, text: "", isOpen: true }
    const released = new Promise((resolve) => (call.release = resolve))
    const left = new AbortController()
    response.on("close", () => {
      call.isOpen = false
      left.abort()
    })
    this.calls.push(call)
    if (status) return refuse(response, status, "try again later")

    const limits = { max_tokens: 12, temperature: 0, ignore_eos: Boolean(isEndless) }
    const reply = await this.complete({ ...body, ...limits }, left.signal)
    call.status = reply.status
    if (!reply.ok) return refuse(response, reply.status, (await reply.json()).error.message)
    response.writeHead(200, EVENTS).flushHeaders()
    let pieces = 0
    for await (const block of blocksOf(reply.body)) {
      const [choice] = block.startsWith("data: {") ? JSON.parse(block.slice(6)).choices : []
      if (choice?.delta.content && pieces++ === pauseAfter) {
        call.isPaused = true
        await released
      }
      call.text += choice?.delta.content ?? ""
      call.reason ??= choice?.finish_reason
      response.write(`${block}\n\n`)
    }
    response.end()
  }
}
