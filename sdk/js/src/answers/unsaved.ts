// The parts of a chat that a page may know before the history does. Pages and routes share it. No
// I/O.

import type { Message, Part } from "./message.ts"

/** The states of a tool call of the AI SDK, until it has a result. */
const PENDING = ["input-streaming", "input-available", "approval-requested", "approval-responded"]

const progressOf = ({ state }: Part) =>
  state && PENDING.includes(state) ? PENDING.indexOf(state) : Infinity

export const partsOf = ({ parts }: Partial<Message>): Part[] => (Array.isArray(parts) ? parts : [])

/** A database may change the order of members. */
function sorted(_: string, value: unknown) {
  if (!value || typeof value !== "object") return value
  return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)))
}

export const contentOf = ({ parts, content }: Partial<Message>) =>
  JSON.stringify([parts, content], sorted)

/** An edit keeps the id of its question, so the content counts too. */
export const isSame = (a: Message, b: Message) => a.id === b.id && contentOf(a) === contentOf(b)

/**
 * Pairs each part of an answer with the same tool call in a page's copy, if there is one. Some
 * providers use an id again in a later step, so calls with one id are paired in their order.
 */
export function counterparts(answer: Message, copy: Message): [Part, Part | undefined][] {
  const unpaired = [...partsOf(copy)]
  return partsOf(answer).map((part) => {
    const id = part?.toolCallId
    const at = id ? unpaired.findIndex((other) => other?.toolCallId === id) : -1
    return [part, at < 0 ? undefined : unpaired.splice(at, 1)[0]]
  })
}

/** The stored answer with the approvals and tool results of a page's copy. */
function withResults(answer: Message, copy: Message) {
  const parts = counterparts(answer, copy).map(([part, own]) =>
    own && progressOf(own) > progressOf(part) ? own : part,
  )
  return parts.length ? { ...answer, parts } : answer
}

/**
 * Returns the stored history, with the unsaved parts of the answer that the page has read. These
 * are the approvals and tool results that the page has not sent yet, or the answer's text if the
 * worker died before saving it.
 */
export function withUnsaved<Message extends { id: string; role: string }>(
  stored: readonly Message[],
  shown: readonly Message[],
): Message[] {
  return withShown(stored, shown) as Message[]
}

/** `withUnsaved` for messages of any form. */
export function withShown(stored: readonly Message[], shown: readonly Message[]): Message[] {
  const last = stored[stored.length - 1]
  const at = shown.findIndex(({ id }) => last && id === last.id)
  if (at < 0) return [...stored]
  if (last.role === "assistant") return [...stored.slice(0, -1), withResults(last, shown[at])]
  const next = shown[at + 1]
  const isUnsaved = next?.role === "assistant" && !stored.some(({ id }) => id === next.id)
  return isUnsaved && isSame(last, shown[at]) ? [...stored, next] : [...stored]
}
