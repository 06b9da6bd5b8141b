import { createUIMessageStreamResponse, generateId, streamText, toUIMessageStream } from "ai"
import { createAnswers, mergeAnswer, mergeQuestion } from "streamkeeper/answers"
import { model } from "./model.js"
import { messageMetadata, toPrompt } from "./partial.js"

const settings = { format: "ai-sdk-tools", runAhead: true, onEnd() {} }
const answers = createAnswers(settings) // reads STREAM_URL and STREAM_AUTH
const name = (id, user = "guest") => ["users", user, id]

export async function send(request, user, waitUntil) {
  const body = await request.json()
  if (!body.messages?.every?.((it) => Array.isArray(it?.parts))) return new Response("The request is not valid.", { status: 400 })
  return createAnswers({ ...settings, waitUntil }).keep(name(body.id, user), async ({ signal, update }) => {
    const messages = await update((stored) => mergeQuestion(stored, body))
    if (!messages) return new Response("The chat has changed on another device.", { status: 409 })
    const { stream } = streamText({ model, messages: await toPrompt(messages), abortSignal: signal })
    const onEnd = (end) => update((stored) => mergeAnswer(stored, end.messages))
    const options = { originalMessages: messages, generateMessageId: generateId, messageMetadata, onEnd }
    return createUIMessageStreamResponse({ stream: toUIMessageStream({ stream, ...options }) })
  }, { request, key: body.key })
}

export function resume(id, user, request) {
  const shown = Number(request.headers.get("shown-messages") ?? Infinity)
  const skipFinished = async () => shown >= (await answers.load(name(id, user))).length
  return answers.resume(name(id, user), request, { skipFinished })
}

export const stop = (id, user, answer) => answers.stop(name(id, user), { answer })
export const load = async (id, user) => Response.json(await answers.load(name(id, user)), { headers: { "Cache-Control": "no-store" } })
