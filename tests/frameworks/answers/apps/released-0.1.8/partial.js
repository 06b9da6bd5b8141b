// An answer that was stopped or has failed remains in the history.

import { convertToModelMessages } from "ai"

/** Marks an answer as partial until it has finished, so that pages can say so. */
export function messageMetadata({ part }) {
  if (part.type === "start") return { isPartial: true }
  if (part.type === "finish") return { isPartial: part.finishReason === "error" }
}

/** Leaves out what providers refuse: empty text, and tool calls that will have no result. */
export function toPrompt(messages) {
  const usable = messages.map((message) => {
    const isEmpty = (part) => part.type === "text" && !part.text.trim()
    const isAbandoned = (part) => part.state === "approval-responded" && message !== messages.at(-1)
    return { ...message, parts: message.parts.filter((part) => !isEmpty(part) && !isAbandoned(part)) }
  })
  return convertToModelMessages(usable.filter(({ parts }) => parts.length), { ignoreIncompleteToolCalls: true })
}
