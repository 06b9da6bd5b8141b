import { convertToModelMessages, createUIMessageStreamResponse, generateId, streamText, toUIMessageStream } from "ai"
import { createAnswers, mergeAnswer, mergeQuestion } from "streamkeeper/answers"
import { markEnding, toPrompt } from "streamkeeper/prompt"
import * as history from "./history.js"
import { model } from "./model.js"

// Reads STREAM_URL and STREAM_AUTH. With `onEnd`, even an empty one, a stop waits until the answer is saved.
const answers = (waitUntil) => createAnswers({ history, format: "ai-sdk-tools", runAhead: true, waitUntil, onEnd() {} })
const name = (id, user) => ["users", user, id]
// The prompt's budget is in characters. Raise it to fit your model's context.
const measure = ({ parts }) => parts.reduce((sum, part) => sum + (part.type === "file" ? 4000 : JSON.stringify(part).length), 0)

export async function send(request, user, waitUntil) {
  const body = await request.json()
  const sent = body.messages ?? [body.message]
  if (!sent.length || !sent.every?.((it) => Array.isArray(it?.parts))) return new Response("The request is not valid.", { status: 400 })
  return answers(waitUntil).keep(name(body.id, user), async ({ signal, update }) => {
    const messages = await update((stored) => mergeQuestion(stored, body))
    if (!messages) return new Response("The chat has changed on another device.", { status: 409 })
    const prompt = await convertToModelMessages(toPrompt(messages, { budget: 12_000, measure }))
    const { stream } = streamText({ model, prompt, abortSignal: signal })
    const save = (end) => void update((stored) => mergeAnswer(stored, end.messages)) // `keep` awaits it, and logs a failure.
    const options = { originalMessages: messages, generateMessageId: generateId, onEnd: save, ...markEnding() }
    return createUIMessageStreamResponse({ stream: toUIMessageStream({ stream, ...options }) })
  }, { request, key: body.key })
}

export const resume = (id, user, request) => answers().resume(name(id, user), request)
export const stop = (id, user, answer) => answers().stop(name(id, user), { answer })
export const load = async (id, user) => Response.json(await answers().load(name(id, user)), { headers: { "Cache-Control": "no-store" } })
