// Random histories, as `keep` stores them: an answer may end at any chunk, and nothing repairs it.

import { aiSdk } from "streamkeeper/chats"

const IMAGE = { type: "file", mediaType: "image/png", url: "data:image/png;base64,AAAA" }

const say = (type, delta) => [
  { type: `${type}-start`, id: "0" },
  { type: `${type}-delta`, id: "0", delta },
  { type: `${type}-end`, id: "0" },
]

function callChunks(toolCallId, pick) {
  const call = { toolCallId, toolName: "pay" }
  const request = { type: "tool-approval-request", toolCallId, approvalId: toolCallId }
  const decide = (approved) => ({
    type: "tool-approval-response",
    approvalId: toolCallId,
    approved,
  })
  const output = { type: "tool-output-available", toolCallId, output: "paid" }
  return [
    { type: "tool-input-start", ...call },
    { type: "tool-input-delta", toolCallId, inputTextDelta: '{"sum":' },
    { type: "tool-input-available", ...call, input: { sum: 1 } },
    ...pick([
      [output],
      [{ ...output, preliminary: true }, output],
      [{ type: "tool-output-error", toolCallId, errorText: "failed" }],
      [request, decide(true), output],
      [request, decide(false), { type: "tool-output-denied", toolCallId }],
    ]),
  ]
}

function answerOf(id, metadata, { random, pick }) {
  const chunks = []
  for (let step = random(4); step > 0; step--) {
    chunks.push({ type: "start-step" })
    for (let part = random(4); part > 0; part--) {
      const options = [
        say("text", pick(["Yes.", "Yes.", "", " \n"])),
        say("reasoning", "Hm"),
        [{ type: "data-note", data: 1 }],
        callChunks(`${id}c${chunks.length}`, pick),
      ]
      chunks.push(...pick(options))
    }
  }
  const draft = aiSdk.draft(id)
  const count = metadata.isPartial ? random(chunks.length + 1) : chunks.length
  for (const chunk of chunks.slice(0, count)) draft.push(chunk)
  return { id, role: "assistant", parts: [], ...draft.messages()[0], metadata }
}

const hasOutput = ({ parts }) =>
  parts.some(({ type, text, toolCallId }) => toolCallId || (type === "text" && text.trim()))

/**
 * Returns `messages`, which end with a question, and the texts that the model must receive
 * (`wanted`) and must not receive (`refused`).
 */
export function historyOf(chance) {
  const { random, pick } = chance
  const messages = []
  const wanted = []
  const refused = []
  /** The questions since the last output of the model. */
  const open = []
  function add(role, id, texts) {
    const parts = pick([[`<${id}>`], [`<${id}>`, " "], [""], []]).map((text) => ({
      type: "text",
      text,
    }))
    if (parts[0]?.text) texts.push(parts[0].text)
    if (role === "user" && !random(5)) parts.push(IMAGE)
    messages.push({ id, role, parts })
  }
  for (let turn = random(7); turn > 0; turn--) {
    if (!random(6)) add("system", `s${turn}`, wanted)
    // The user may have erased the question or the answer.
    if (random(6)) add("user", `q${turn}`, open)
    if (!random(6)) continue
    const finishReason = pick(["stop", "stop", "length", "error", "refused", undefined])
    const answer = answerOf(
      `a${turn}`,
      { isPartial: finishReason !== "stop", finishReason },
      chance,
    )
    messages.push(answer)
    if (finishReason === "refused") refused.push(...open.splice(0))
    else if (hasOutput(answer)) wanted.push(...open.splice(0))
  }
  add("user", "newest", open)
  return JSON.parse(JSON.stringify({ messages, wanted: [...wanted, ...open], refused }))
}
