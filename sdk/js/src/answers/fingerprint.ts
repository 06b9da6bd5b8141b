// A checksum of a chat. The response to a question contains the checksum of the history. The page
// compares it with that of its own messages, and need not load the history if they match. Python's
// fingerprint.py has the same rule. No I/O.

import type { Message } from "./message.ts"
import { partsOf } from "./unsaved.ts"

export const HISTORY_HEADER = "streamkeeper-history"

const ADLER_MODULUS = 65521

/**
 * The Adler-32 of the ids, the texts, and the states of tool calls. A page and a route may differ
 * in all other members of the same answer.
 */
export function fingerprint(messages: readonly Message[]) {
  const values = messages.flatMap((message) => [
    message?.id,
    ...partsOf(message ?? {}).map((part) => (part?.toolCallId ? part.state : part?.text)),
  ])
  const text = values.filter((value) => typeof value === "string").join("")
  let low = 1
  let high = 0
  for (const byte of new TextEncoder().encode(text)) {
    low = (low + byte) % ADLER_MODULUS
    high = (high + low) % ADLER_MODULUS
  }
  return String(high * 2 ** 16 + low)
}
