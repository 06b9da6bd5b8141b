// The model of all workers: the real `streamText`, with the question as its script.
//
// "|" separates the steps of an answer. A word is written, "#wait" waits for `release`, "#fail"
// fails, and another "#NAME" calls that tool. `pay` needs an approval, `slow` waits, `quick` does
// not, and `locate` belongs to the browser.

import { randomUUID } from "node:crypto"
import { json } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import { convertToModelMessages, jsonSchema, streamText, toUIMessageStream } from "ai"
import { MockLanguageModelV4 } from "ai/test"
import { toPrompt } from "streamkeeper/prompt"
import { checkPrompt } from "./strict.mjs"

/** All that the model has done for one chat. */
export class Model {
  calls = []
  payments = []
  jobs = []
  /** The calls of `onEnd`. */
  ends = []
  aborted = 0
  waiting = []
  /** Errors of the SDK, such as a prompt that it or the strict model refuses. */
  errors = []
  paceMs = 0

  wait = () => new Promise((resolve) => this.waiting.push(resolve))

  async *#chunks(words) {
    let [isOpen, reason] = [false, "stop"]
    for (const word of words) {
      if (this.paceMs) await sleep(this.paceMs)
      if (word === "#wait") await this.wait()
      else if (word === "#fail") return yield { type: "error", error: "scripted" }
      else if (word.startsWith("#")) {
        reason = "tool-calls"
        yield {
          type: "tool-call",
          toolCallId: randomUUID(),
          toolName: word.slice(1),
          input: '{"sum":1}',
        }
      } else {
        if (!isOpen) yield { type: "text-start", id: "t" }
        isOpen = true
        yield { type: "text-delta", id: "t", delta: `${word} ` }
      }
    }
    if (isOpen) yield { type: "text-end", id: "t" }
    yield {
      type: "finish",
      finishReason: { unified: reason },
      usage: { inputTokens: {}, outputTokens: {} },
    }
  }

  async answer(messages, abortSignal) {
    const script = messages.findLast(({ role }) => role === "user").parts.at(-1).text
    const step = messages.at(-1).parts.filter((part) => part.toolCallId).length
    const words = (script.split("|")[step] ?? "end").trim().split(" ")
    const tool = (execute) => ({ inputSchema: jsonSchema({ type: "object" }), execute })
    const pay = tool(async (input, { toolCallId }) => this.payments.push({ input, toolCallId }))
    const { stream } = streamText({
      model: new MockLanguageModelV4({
        doStream: async ({ prompt }) => {
          checkPrompt(prompt)
          return { stream: ReadableStream.from(this.#chunks(words)) }
        },
      }),
      tools: { pay, slow: tool(this.wait), quick: tool(async () => "ok"), locate: tool() },
      toolApproval: { pay: "user-approval" },
      messages: await convertToModelMessages(toPrompt(messages)),
      onError: ({ error }) => error === "scripted" || this.errors.push(error),
      abortSignal,
    })
    return toUIMessageStream({ stream })
  }
}

/**
 * Serves the models of all chats. `status`, `text`, `events` and `raw` of `body` replace the script.
 * `raw` may be a list of pieces, in which `null` waits for `release`.
 */
export const serveModels = (models) => async (request, response) => {
  const call = await json(request).catch(() => undefined)
  if (!call) return
  const model = models.get(call.name.join("/"))
  if (request.url === "/ends") return void (model?.ends.push(call), response.end())
  const { status = 200, text, events, raw } = call.body
  if (request.url === "/jobs") return void (model.jobs.push(call), response.writeHead(status).end())
  model.calls.push(call)
  if (status !== 200 || text)
    return void response.writeHead(status, { "Content-Type": "text/plain" }).end(text ?? "a secret")
  const left = new AbortController()
  response.on("close", () => response.writableEnded || (model.aborted++, left.abort()))
  response.writeHead(200, { "Content-Type": "text/event-stream" })
  if (raw) {
    for (const piece of [raw].flat()) await (piece === null ? model.wait() : response.write(piece))
    return void response.end()
  }
  response.flushHeaders()
  for await (const event of events ?? (await model.answer(call.messages, left.signal)))
    response.write(`data: ${JSON.stringify(event)}\n\n`)
  response.end("data: [DONE]\n\n")
}
