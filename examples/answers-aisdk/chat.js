import { convertToModelMessages, createUIMessageStreamResponse, generateId, streamText, toUIMessageStream } from "ai"
import { createAnswers, mergeAnswer, mergeQuestion } from "streamkeeper/answers"
import { markEnding, toPrompt } from "streamkeeper/prompt"
import * as history from "./history.js"
import { model } from "./model.js"

const settings = { history, format: "ai-sdk-tools", runAhead: true, onEnd() {} }
const answers = createAnswers(settings) // reads STREAM_URL and STREAM_AUTH
const name = (id, user = "guest") => ["users", user, id]

export async function send(request, user, waitUntil) {
  const body = await request.json()
  const sent = body.messages ?? [body.message]
  if (!sent.length || !sent.every?.((it) => Array.isArray(it?.parts))) return new Response("The request is not valid.", { status: 400 })
  return createAnswers({ ...settings, waitUntil }).keep(name(body.id, user), async ({ signal, update }) => {
    const messages = await update((stored) => mergeQuestion(stored, body))
    if (!messages) return new Response("The chat has changed on another device.", { status: 409 })
    const prompt = await convertToModelMessages(toPrompt(messages))
    const { stream } = streamText({ model, prompt, abortSignal: signal })
    const onEnd = (end) => void update((stored) => mergeAnswer(stored, end.messages))
    const options = { originalMessages: messages, generateMessageId: generateId, onEnd, ...markEnding() }
    return createUIMessageStreamResponse({ stream: toUIMessageStream({ stream, ...options }) })
  }, { request, key: body.key })
}

export const resume = (id, user, request) => answers.resume(name(id, user), request)
export const stop = (id, user, answer) => answers.stop(name(id, user), { answer })
export const load = async (id, user) => Response.json(await answers.load(name(id, user)), { headers: { "Cache-Control": "no-store" } })
