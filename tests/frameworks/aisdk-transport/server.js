import { toDurableStreamResponse } from "@durable-streams/aisdk-transport"
import { convertToModelMessages, generateId, streamText } from "ai"
import { toPrompt } from "streamkeeper/prompt"
import { model } from "../model.js"

const streams = process.env.STREAM_URL ?? "http://localhost:4437/v1/stream"
const answer = (chat) => `${streams}/answers/${encodeURIComponent(chat)}`

/** POST /api/chat */
export async function send(request) {
  const { id, messages } = await request.json()
  await fetch(answer(id), { method: "DELETE" }) // the previous one
  const result = streamText({ model, messages: await convertToModelMessages(toPrompt(messages)) })
  return toDurableStreamResponse({
    source: result.toUIMessageStream({ originalMessages: messages, generateMessageId: generateId }),
    stream: { writeUrl: answer(id) },
  })
}

/** GET /api/chat/ID/stream */
export async function resume(id) {
  const { ok } = await fetch(answer(id), { method: "HEAD" })
  return ok ? Response.json({ streamUrl: answer(id) }) : new Response(null, { status: 204 })
}
