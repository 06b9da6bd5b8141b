/**
 * Connects a page to a chat, with or without the AI SDK.
 *
 * @module
 */

// This module needs no framework, and does not import the AI SDK.

import { uniqueId } from "../core/random.ts"
import type { Message } from "../answers/message.ts"
import { bodyOf } from "./browser/body.ts"
import { Session } from "./browser/session.ts"
import { Transport } from "./browser/transport.ts"
import type {
  ChatClient,
  ChatFollower,
  ConnectOptions,
  FollowingTransport,
} from "./browser/types.ts"
import { aiSdk } from "./formats/ai-sdk.ts"
import { lastIdOf, runOf } from "./records.ts"
import type { ChatFormat, PartsMessage, TurnKind } from "./types.ts"

export { ChatError, type ChatErrorCode, type ChatErrorReason } from "./error.ts"
export { aiSdk } from "./formats/ai-sdk.ts"
export { plainText } from "./formats/plain-text.ts"
export type * from "./browser/types.ts"
export type * from "./types.ts"

const followerOf = (session: Session): ChatFollower<Message> => ({
  getState: () => session.state,
  subscribe(listener) {
    let state = session.state
    listener(state)
    return session.subscribe(() => state !== session.state && listener((state = session.state)))
  },
  stop: () => session.stop(),
  loadEarlier: () => session.loadEarlier(),
})

/**
 * A client for the route of one chat. The default format is `aiSdk`.
 *
 * In that format, you ask with `ask({ parts: [{ type: "text", text: "Hi" }] })`.
 */
export function connectChat<Message = PartsMessage>(
  url: string | URL,
  options?: ConnectOptions & { format?: ChatFormat<Message> },
): ChatClient<Message>
export function connectChat(
  url: string | URL,
  options: ConnectOptions & { format?: ChatFormat<Message> } = {},
): ChatClient<Message> {
  const session = new Session(url, options.format ?? aiSdk, options)
  async function send(kind: TurnKind, members: object, body?: object) {
    const seen = runOf(session.view.last)
    const lastSeen = lastIdOf(session.state.messages)
    await session.send({ kind, ...members, seen, lastSeen, body: bodyOf(options, body) })
  }
  const lastId = (role: string) =>
    session.state.messages.filter((message) => message.role === role).at(-1)?.id
  async function regenerate(id?: string, body?: object) {
    // With `newest`, the last question may be before the loaded messages.
    while (id === undefined && !lastId("user") && session.view.start) await session.loadEarlier()
    await send("regenerate", { id: id === undefined ? lastId("user") : id }, body)
  }
  return {
    ...followerOf(session),
    ask: (question, body) =>
      send("ask", { message: { id: uniqueId(), ...question, role: "user" } }, body),
    edit: (id, question, body) =>
      send("edit", { message: { ...question, id, role: "user" } }, body),
    regenerate,
    continue: (answers = [], body) => send("continue", { id: lastId("assistant"), answers }, body),
  }
}

/**
 * A transport of the AI SDK for the route of one chat. It makes no request until it is used.
 *
 * Only the tab that has started a turn shows a tool's incomplete `input`. If a browser's tool
 * returns after the next message has closed its call, the result is not stored: the tab reports
 * `stale`, and shows the call as interrupted.
 *
 * The SDK's `experimental_queue` waits only for runs of its own tab. A queued question is refused
 * with `busy` during another tab's run, or if you call `experimental_sendQueuedMessageNow`.
 */
export function chatTransport(url: string | URL, options: ConnectOptions = {}): FollowingTransport {
  const session = new Session(url, aiSdk, options)
  const transport = new Transport(String(url), session, options)
  return {
    ...(followerOf(session) as ChatFollower<PartsMessage>),
    attach: (chat) => transport.attach(chat),
    clearRefusal: () => transport.clearRefusal(),
    sendMessages: (call) => transport.sendMessages(call),
    reconnectToStream: async () => null,
  }
}
