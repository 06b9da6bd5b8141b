// Compares the list of the AI SDK with the stored one, to find what the user has done. The SDK's
// own transport sends the whole list to the model. So each difference that the model would notice
// either becomes part of the request, or is refused.

import type { Message, Part } from "../../answers/message.ts"
import { ChatError, invalid } from "../error.ts"
import { isCall, isOpenCall, needsApproval, needsResult, partsOf } from "../formats/ai-sdk-calls.ts"
import { isEqual, pick } from "../json.ts"
import type { TurnKind } from "../types.ts"
import type { TransportCall } from "./types.ts"

/** The stored state on which the page's list is based. */
export interface Shown {
  /** The newest run. */
  seen: string | null
  /** The id of the last stored message. */
  lastSeen?: string
  /** With the pending answers. */
  messages: Message[]
  /** The last message without them. */
  open?: Message
}

export interface Intent {
  kind: TurnKind
  id?: string
  message?: Message
  replaces?: string
  answers?: unknown[]
}

const notStored = (change: string) =>
  new ChatError(
    "invalid_request",
    `${change} on this page, and the chat cannot store that. Nothing was sent.`,
  )

const changedEarlier = () => notStored("An earlier message was changed, added or removed")

/** A value as it arrives at the route. */
const asJson = (value: unknown) => JSON.parse(JSON.stringify(value ?? null))

/**
 * The page's answers to the open calls of a stored message.
 * @param list of the page
 */
export function answersOf(stored: Message | undefined, list: Message[]): Part[] {
  const locals = partsOf(list.find(({ id }) => id === stored?.id)).filter(isCall)
  return partsOf(stored)
    .filter(isCall)
    .flatMap((call, index) => {
      const part = locals[index]
      const answer =
        part?.toolCallId === call.toolCallId && isOpenCall(call) && answerOf(call, part)
      return answer ? [asJson({ toolCallId: call.toolCallId, ...answer })] : []
    })
}

/**
 * @param call as it is stored
 * @param part as the page shows it
 */
function answerOf(call: Part, { state, approval = {}, output = null, errorText = "" }: Part) {
  const result =
    (state === "output-available" && { output }) || (state === "output-error" && { errorText })
  if (!needsApproval(call)) return result
  return (
    typeof approval.approved === "boolean" && {
      ...pick(approval, "approved", "reason"),
      ...(result && { result }),
    }
  )
}

/**
 * The content of a message for the model, without the states of its calls. Pages may change the
 * rest, such as metadata.
 */
function outline(message: Message) {
  const parts = partsOf(message).flatMap((part) => {
    const { type, text, url, toolCallId, data } = part
    if (type === "text" || type === "reasoning") return text ? [[type, text]] : []
    if (isCall(part)) return [[toolCallId]]
    if (type === "file") return [[type, url]]
    return message.role === "user" && /^data-/.test(type) ? [[type, asJson(data)]] : []
  })
  return [message.role, ...parts]
}

/**
 * Whether the page has changed a result, or has given one to a call that may not run.
 * @param call as it is stored
 * @param part as the page shows it
 */
function hasOtherResult(call: Part, part: Part) {
  if (call.state === "output-available" && !call.preliminary)
    return part.state !== call.state || !isEqual(call.output ?? null, asJson(part.output))
  if (part.state !== "output-available") return false
  return call.approval && call.approval.approved !== true && part.approval?.approved !== true
}

/**
 * Whether a message of the page means the same as a stored one, apart from answers to open calls.
 */
export function isSame(stored: Message, local: Message) {
  if (stored === local) return true
  if (!isEqual(outline(stored), outline(local))) return false
  const locals = partsOf(local).filter(isCall)
  return !partsOf(stored)
    .filter(isCall)
    .some((call, index) => hasOtherResult(call, locals[index]))
}

export const isSameList = (stored: Message[], local: Message[]) =>
  stored.length === local.length &&
  stored.every((message, index) => message.id === local[index].id && isSame(message, local[index]))

/**
 * Counts the stored messages with which the page's list begins. Throws if it differs otherwise.
 * Messages that only the page has, such as a greeting, are skipped. `hasOwnMessages` is true if
 * some of them follow the counted ones.
 * @param asked the ids of questions that the page has tried to send
 */
function sharedStart(stored: Message[], local: Message[], asked: Set<string>) {
  let count = 0
  let hasOwnMessages = false
  for (const message of local) {
    if (stored[count]?.id === message.id) {
      if (!isSame(stored[count++], message)) throw changedEarlier()
      hasOwnMessages = false
    } else if (stored.some(({ id }) => id === message.id)) {
      throw changedEarlier()
    } else if (message.role !== "user") {
      hasOwnMessages = true
    } else if (!asked.has(message.id)) {
      throw changedEarlier()
    }
  }
  return { count, hasOwnMessages }
}

/** The question to answer, or the answer to continue. */
export function targetOf({ messages, trigger, messageId }: TransportCall) {
  const target =
    trigger === "regenerate-message"
      ? messages.filter(({ role }) => role === "user").at(-1)
      : (messages.filter(({ id }) => id === messageId).at(-1) ?? messages.at(-1))
  if (!target) throw invalid("there is no question to answer")
  return target
}

/**
 * Whether a call names a stored answer that is not the newest message, on the page as in the chat.
 */
function namesEarlierAnswer(stored: Message[], { messages, messageId }: TransportCall) {
  const index = stored.findIndex(({ id }) => id === messageId)
  return (
    stored[index]?.role === "assistant" && messages.some(({ id }) => id === stored[index + 1]?.id)
  )
}

/**
 * Whether a call names an earlier answer by mistake. The SDK does not notice that a question has
 * carried an approval or a denial, so its next `sendMessage()` still names the answer of that call.
 * The page means its last message.
 */
export function isMisdirected({ messages: stored }: Shown, call: TransportCall) {
  const statesIn = (list: Message[]) =>
    partsOf(list.find(({ id }) => id === call.messageId))
      .filter(isCall)
      .map(({ state }) => state)
  return namesEarlierAnswer(stored, call) && isEqual(statesIn(stored), statesIn(call.messages))
}

/**
 * The request for a call of the transport. Throws if the page has made a change that no request
 * expresses.
 * @param asked the ids of questions that the page has tried to send
 */
export function intentOf(
  { messages: stored, open }: Shown,
  call: TransportCall,
  asked: Set<string>,
): Intent {
  const message = targetOf(call)
  const { id } = message
  const earlier = call.messages.slice(0, call.messages.indexOf(message))
  const { count, hasOwnMessages } = sharedStart(stored, earlier, asked)
  const next = stored.at(count)
  if (next?.id !== id && stored.some((other) => other.id === id)) throw changedEarlier()
  const answers = answersOf(open, call.messages)

  if (message.role === "assistant") {
    if (namesEarlierAnswer(stored, call)) throw notStored("An earlier answer was continued")
    if (count < stored.length - Number(next?.id === id))
      throw notStored("Later messages were removed")
    if (next && !isEqual(outline(next), outline(message))) throw notStored("The answer was changed")
    return { kind: "continue", id, answers }
  }
  if (next?.id === id) {
    const isRegeneration = call.trigger === "regenerate-message" && isSame(next, message)
    return isRegeneration ? { kind: "regenerate", id } : { kind: "edit", message }
  }
  // A page that shows a greeting in place of the history does not mean to delete the history.
  if (!next || (hasOwnMessages && count === 0)) return { kind: "ask", message, answers }
  if (hasOwnMessages) throw changedEarlier()
  return { kind: "edit", message, replaces: next.id }
}

/**
 * The request of a transport that no chat is attached to. Its page does not follow the stored list,
 * so a difference means nothing.
 */
export function intentWithoutList({ messages: stored, open }: Shown, call: TransportCall): Intent {
  const message = targetOf(call)
  const { id } = message
  const answers = answersOf(open, call.messages)
  if (message.role === "assistant") return { kind: "continue", id, answers }
  if (!stored.some((other) => other.id === id)) return { kind: "ask", message, answers }
  return call.trigger === "regenerate-message"
    ? { kind: "regenerate", id }
    : { kind: "edit", message }
}

/** The chunks that made the calls which wait for the browser. */
export function openCallChunks(message?: Message) {
  const calls = partsOf(message).filter(
    (part) => isCall(part) && needsResult(part) && !part.approval,
  )
  return calls.map(({ type, toolName, toolCallId, input }) => {
    const name =
      type === "dynamic-tool"
        ? { toolName, dynamic: true }
        : { toolName: type.slice("tool-".length) }
    return { type: "tool-input-available", toolCallId, input, ...name }
  })
}
