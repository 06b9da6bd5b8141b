// The routes of `chat.js` for any server of the protocol, and for code that uses the package `resumable-stream`.

import { UI_MESSAGE_STREAM_HEADERS, convertToModelMessages, createUIMessageStreamResponse } from "ai"
import { generateId, streamText, toUIMessageStream } from "ai"
import { createResumableStreamContext } from "streamkeeper/resumable-stream"
import { model } from "./model.js"

const url = process.env.STREAM_URL ?? "http://localhost:4437/v1/stream"
const context = createResumableStreamContext({ url })
const running = new Map()

/** POST /api/chat: asks the model. */
export async function send(request) {
  const { id, messages } = await request.json()
  const stopped = new AbortController()
  running.set(id, stopped)
  const { stream } = streamText({
    model,
    messages: await convertToModelMessages(messages),
    abortSignal: stopped.signal,
  })
  return createUIMessageStreamResponse({
    stream: toUIMessageStream({ stream, originalMessages: messages, generateMessageId: generateId }),
    consumeSseStream: ({ stream }) => context.createNewResumableStream(id, () => stream).catch(console.error),
  })
}

/** GET /api/chat/ID/stream: the answer that is being written, from its start. */
export async function resume(id) {
  const stream = await context.resumeExistingStream(id)
  if (!stream) return new Response(null, { status: 204 })
  return new Response(stream.pipeThrough(new TextEncoderStream()), { headers: UI_MESSAGE_STREAM_HEADERS })
}

/** POST /api/chat/ID/stop: ends the model, and with it the answer for every reader. */
export function stop(id) {
  running.get(id)?.abort()
  return new Response(null, { status: 204 })
}
