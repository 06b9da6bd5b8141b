import { chat, resumeServerSentEventsResponse, toServerSentEventsResponse } from "@tanstack/ai"
import { durableStream } from "@tanstack/ai-durable-stream"
import { adapter } from "../model.js"

const server = process.env.STREAM_SERVER ?? "http://localhost:4437"
const durability = (request) => ({ adapter: durableStream(request, { server }) })

/** POST /api/chat */
export async function send(request) {
  const { messages, threadId, runId } = await request.json()
  const stream = chat({ adapter, messages, threadId, runId })
  return toServerSentEventsResponse(stream, { durability: durability(request) })
}

/** GET /api/chat */
export const resume = (request) => resumeServerSentEventsResponse(durability(request))
