import { ensureDurableChatSessionStream, toDurableChatSessionResponse } from "@durable-streams/tanstack-ai-transport"
import { chat } from "@tanstack/ai"
import { adapter } from "../model.js"

const streams = process.env.STREAM_URL ?? "http://localhost:4437/v1/stream"
const session = (id) => ({ writeUrl: `${streams}/chats/${encodeURIComponent(id)}` })

/** Before the page of a chat is sent: a reader needs a stream that exists. */
export const prepare = (id) => ensureDurableChatSessionStream(session(id))

/** POST /api/chat?id=ID */
export async function send(request) {
  const { messages } = await request.json()
  const threadId = new URL(request.url).searchParams.get("id")
  return toDurableChatSessionResponse({
    stream: session(threadId),
    newMessages: [messages.at(-1)],
    responseStream: chat({ adapter, messages, threadId }),
  })
}

/** GET /api/chat-stream?id=ID */
export async function read(request) {
  const { searchParams } = new URL(request.url)
  const url = `${session(searchParams.get("id")).writeUrl}?${searchParams}`
  const { status, headers, body } = await fetch(url, { headers: { "Accept-Encoding": "identity" } })
  return new Response(body, { status, headers })
}
