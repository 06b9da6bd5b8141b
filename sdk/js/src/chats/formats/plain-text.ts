// Chats of plain text. A message is `{ id, role, content }`, and an event is a piece of text.

import { invalid } from "../error.ts"
import type { Extensions } from "../records.ts"
import type { ChatFormat, TextMessage } from "../types.ts"

const format: ChatFormat<TextMessage> & Extensions = {
  question({ id, role, content }) {
    if (typeof content !== "string" || !content)
      throw invalid("`message.content` must be text, and not empty")
    return { id, role, content }
  },
  draft(id, base) {
    let content = base?.content ?? ""
    return {
      push(event) {
        if (typeof event === "string") content += event
        return typeof event === "string"
      },
      messages: () => (content ? [{ ...base, id, role: "assistant", content }] : []),
    }
  },
  answer(message, answers) {
    if (answers.length) throw invalid("a chat of plain text has no tool calls")
    return message
  },
  repair: (message) => message,
  problemOf: ({ content }) =>
    typeof content === "string" ? undefined : "must have text as its `content`",
  hasContent: ({ content }) => /\S/.test(String(content)),
  eventsAreText: true,
  isWaiting: () => false,
  text: ({ content }) => (typeof content === "string" ? content : ""),
}

/** Messages of plain text. Each event is a string. */
export const plainText: ChatFormat<TextMessage> = format
