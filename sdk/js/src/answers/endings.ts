// The last events of an answer that does not finish, in the format that the application's client
// understands.

import { dataOf } from "./events.ts"
import type { AnswerFormat as Format } from "./types.ts"

export type Ending = keyof typeof MESSAGES

export const FORMATS: Format[] = ["ai-sdk", "ai-sdk-tools", "openai", "anthropic", "ag-ui", "plain"]

/** Readers get fixed texts: the error of a model may have secrets. */
export const MESSAGES = {
  stopped: "The answer was stopped.",
  replaced: "A newer answer has replaced this one.",
  failed: "The answer failed.",
  interrupted: "The answer was interrupted: its writer is gone.",
  lost: "The answer was deleted.",
  unavailable: "The answer cannot be read at the moment.",
}

const INTERRUPTED = 'data: {"type":"finish","finishReason":"interrupted"}\n'

/** A sequence number after all others. A client that stops an answer cannot know the last one. */
const LAST_NUMBER = 2 ** 31 - 1

export const isEnding = (code: string | undefined): code is Ending =>
  code !== undefined && Object.hasOwn(MESSAGES, code)

/** An ending as a chunk of the AI SDK. */
export const lastChunk = (code: Ending) =>
  code === "stopped" || code === "replaced"
    ? { type: "abort", reason: code }
    : { type: "error", errorText: MESSAGES[code] }

/** The ending for a client that has text which the stored answer lacks. It is always an error. */
export const asError = (stored: Ending | undefined): Ending =>
  stored && lastChunk(stored).type === "error" ? stored : "failed"

/** The format of the first block that has data, if there is one. */
export function detect(blocks: string[]): Format | undefined {
  for (const block of blocks) {
    const data = dataOf(block)
    if (!data) continue
    const type = typeof data.type === "string" ? data.type : ""
    if (/^(start|start-step|text-start|reasoning-start|message-metadata|data-.*)$/.test(type))
      return "ai-sdk"
    if (type === "message_start") return "anthropic"
    if (type === "RUN_STARTED") return "ag-ui"
    return type.startsWith("response.") || "choices" in data ? "openai" : "plain"
  }
  return undefined
}

/** The last blocks of an answer. */
export function lastBlocks(code: Ending, format?: Format) {
  const message = MESSAGES[code]
  const block = (event: string, data: object) =>
    `: streamkeeper ${code}\n${event && `event: ${event}\n`}data: ${JSON.stringify(data)}\n`
  const chunk = lastChunk(code)
  switch (format) {
    case "ai-sdk":
      return [block("", chunk), "data: [DONE]\n"]
    case "ai-sdk-tools":
      // `useChat` takes an abort for a normal end, and would send the results of tools again.
      return [block("", chunk), ...(chunk.type === "abort" ? [INTERRUPTED] : []), "data: [DONE]\n"]
    case "openai":
      // The Responses API has the members at the top. The SDKs throw for `error`.
      return [
        block("error", {
          type: "error",
          code,
          message,
          param: null,
          sequence_number: LAST_NUMBER,
          error: { type: "server_error", code, message },
        }),
      ]
    case "anthropic":
      return [block("error", { type: "error", error: { type: "api_error", code, message } })]
    case "ag-ui":
      // Its client refuses RUN_FINISHED while a message or a tool call is open.
      return [block("", { type: "RUN_ERROR", message, code })]
    case "plain":
      return [block(chunk.type, chunk)]
    case undefined:
      // Before the first event the format is unknown. This is an error for the AI SDK and for the
      // SDKs of OpenAI.
      return [
        block(chunk.type, chunk.type === "error" ? { ...chunk, error: { code, message } } : chunk),
      ]
  }
}
