import { convertToModelMessages, streamText, toUIMessageStream } from "ai"
import { createChats } from "streamkeeper/chats"
import { markEnding, toPrompt } from "streamkeeper/prompt"
import { model, toolApproval, tools } from "./model.js"

export const chats = createChats() // reads STREAM_URL and STREAM_AUTH

// The prompt's budget is in characters. Raise it to fit your model's context.
const measure = ({ parts }) => parts.reduce((sum, part) => sum + (part.type === "file" ? 4000 : JSON.stringify(part).length), 0)

export function route(request, user, id) {
  return chats.handle(["users", user, id], request, async ({ messages, signal }) => {
    const prompt = await convertToModelMessages(toPrompt(messages, { budget: 12_000, measure }))
    const { stream } = streamText({ model, tools, toolApproval, prompt, abortSignal: signal })
    return toUIMessageStream({ stream, ...markEnding() })
  })
}
