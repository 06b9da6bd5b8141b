import { convertToModelMessages, streamText, toUIMessageStream } from "ai"
import { createChats } from "streamkeeper/chats"
import { markEnding, toPrompt } from "streamkeeper/prompt"
import { model, toolApproval, tools } from "./model.js"

export const chats = createChats() // reads STREAM_URL and STREAM_AUTH

export function route(request, user, id) {
  return chats.handle(["users", user, id], request, async ({ messages, signal }) => {
    const prompt = await convertToModelMessages(toPrompt(messages))
    const { stream } = streamText({ model, tools, toolApproval, prompt, abortSignal: signal })
    return toUIMessageStream({ stream, ...markEnding() })
  })
}
