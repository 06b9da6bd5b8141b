import { convertToModelMessages, createUIMessageStreamResponse, generateId, streamText, toUIMessageStream } from "ai"
import { createAnswers } from "streamkeeper/answers"
import { model } from "./model.js"

const answers = createAnswers() // reads STREAM_URL and STREAM_AUTH
const name = (id, user = "guest") => ["users", user, id]

export async function send(request, user) {
  const { id, messages } = await request.json()
  return answers.keep(name(id, user), async ({ signal, save }) => {
    await save(messages)
    const { stream } = streamText({ model, messages: await convertToModelMessages(messages), abortSignal: signal })
    const options = { originalMessages: messages, generateMessageId: generateId, onEnd: (end) => save(end.messages) }
    return createUIMessageStreamResponse({ stream: toUIMessageStream({ stream, ...options }) })
  })
}

export const resume = (id, user, request) => answers.resume(name(id, user), request)
export const stop = (id, user) => answers.stop(name(id, user))
export const load = async (id, user) => Response.json(await answers.load(name(id, user)))
