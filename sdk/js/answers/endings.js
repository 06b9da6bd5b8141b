// @ts-check
// The last events of an answer that does not finish, in the format that the application's client understands.
"use strict"

const { dataOf } = require("./events.js")

/** @typedef {import("../answers").AnswerFormat} Format */
/** @typedef {keyof typeof MESSAGES} Ending */

/** @type {Format[]} */
const FORMATS = ["ai-sdk", "openai", "anthropic", "ag-ui", "plain"]

/** Readers get fixed texts: the error of a model may have secrets. */
const MESSAGES = {
  stopped: "The answer was stopped.",
  replaced: "A newer answer has replaced this one.",
  failed: "The answer failed.",
  interrupted: "The answer was interrupted: its writer is gone.",
  lost: "The answer was deleted.",
  unavailable: "The answer cannot be read at the moment.",
}

/**
 * The format of the first block that has data, if there is one.
 *
 * @param {string[]} blocks
 * @returns {Format | undefined}
 */
function detect(blocks) {
  for (const block of blocks) {
    const data = dataOf(block)
    if (!data) continue
    const type = typeof data.type === "string" ? data.type : ""
    if (/^(start|start-step|text-start|reasoning-start|message-metadata|data-.*)$/.test(type)) return "ai-sdk"
    if (type === "message_start") return "anthropic"
    if (type === "RUN_STARTED") return "ag-ui"
    return type.startsWith("response.") || "choices" in data ? "openai" : "plain"
  }
  return undefined
}

/**
 * The last blocks of an answer.
 *
 * @param {Ending} code
 * @param {Format} [format]
 */
function lastBlocks(code, format = "plain") {
  const message = MESSAGES[code]
  /** @param {string} event @param {object} data */
  const block = (event, data) => `: streamkeeper ${code}\n${event && `event: ${event}\n`}data: ${JSON.stringify(data)}\n`
  const isAbort = code === "stopped" || code === "replaced"
  const chunk = isAbort ? { type: "abort", reason: code } : { type: "error", errorText: message }
  switch (format) {
    case "ai-sdk":
      return [block("", chunk), "data: [DONE]\n"]
    case "openai":
      // The Responses API has the members at the top. The SDKs throw for `error`.
      return [block("error", { type: "error", code, message, param: null, error: { type: "server_error", code, message } })]
    case "anthropic":
      return [block("error", { type: "error", error: { type: "api_error", code, message } })]
    case "ag-ui":
      // Its client refuses RUN_FINISHED while a message or a tool call is open.
      return [block("", { type: "RUN_ERROR", message, code })]
    case "plain":
      // Before the first event the format is unknown, so this is valid for the AI SDK, too.
      return [block(chunk.type, chunk)]
  }
}

module.exports = { FORMATS, detect, lastBlocks }
