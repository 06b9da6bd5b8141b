// Pending answers: approvals and tool results that no run has used yet. The last record lists them
// beside the unchanged message, so the answers of several devices add up.

import type { Message } from "../answers/message.ts"
import { ChatError } from "./error.ts"
import type { Collected, Format } from "./records.ts"

/** Collects the answers that fit the message and the earlier answers, and skips the others. */
export function collectFitting(format: Format, message: Message, answers: unknown[]): Collected {
  let collected: Collected = { answers: [], message }
  for (const answer of answers) {
    try {
      collected = format.collect?.(message, collected.answers, [answer]) ?? collected
    } catch (error) {
      if (!(error instanceof ChatError)) throw error
    }
  }
  return collected
}

/** The messages with these answers in the last one. */
export function withAnswers(format: Format, messages: Message[], answers: unknown[] = []) {
  const last = messages.at(-1)
  if (!last || !answers.length) return messages
  return [...messages.slice(0, -1), collectFitting(format, last, answers).message]
}
