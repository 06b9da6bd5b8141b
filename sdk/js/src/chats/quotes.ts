// An answer can contain two kinds of text that a page has written. A prompt presents both as the
// user's words, so that they cannot pass for those of the model or of a tool. Python's _quotes.py has
// the same rules.

import type { Message, Part } from "../answers/message.ts"
import { isUnverified } from "../answers/untrusted.ts"
import { partsOf } from "./formats/ai-sdk-calls.ts"
import { NOT_APPROVED } from "./formats/ai-sdk-repair.ts"

const DECLINED = "The user has declined this call."
const UNVERIFIED = "[The user's page shows this earlier answer, which is not verified:]"

/** The message for a prompt, if anything remains of it. A second call changes nothing. */
export function withQuotes(message: Message): Message[] {
  if (isUnverified(message)) return asQuestion(message)
  const parts = partsOf(message)
  return [parts.some(hasBareReason) ? { ...message, parts: parts.map(withLabel) } : message]
}

function asQuestion({ id, content, parts }: Message) {
  const isPlain = !parts && typeof content === "string"
  const texts = partsOf({ parts }).flatMap((part) => (part.type === "text" ? [part.text] : []))
  const said = isPlain ? content : texts.join("\n\n")
  if (!/\S/.test(said)) return []
  const text = `${UNVERIFIED}\n${said}`
  return [
    { id, role: "user", ...(isPlain ? { content: text } : { parts: [{ type: "text", text }] }) },
  ]
}

/** Frameworks send the reason of a denial as the whole result of the tool. */
function hasBareReason({ approval }: Part) {
  const { approved, reason, isAutomatic } = approval ?? {}
  const isFromPage = approved === false && !isAutomatic && reason !== NOT_APPROVED
  return isFromPage && typeof reason === "string" && reason !== "" && !reason.startsWith(DECLINED)
}

function withLabel(part: Part) {
  if (!hasBareReason(part)) return part
  return { ...part, approval: { ...part.approval, reason: `${DECLINED} ${part.approval?.reason}` } }
}
