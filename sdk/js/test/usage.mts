// The declarations as an application sees them. `npm run check` compiles this file; it is never
// run.

import { createServer } from "node:http"
import { AnswerError, createAnswers, pipe, sign } from "streamkeeper/answers"
import { resumableFetch } from "streamkeeper/answers/client"
import { answerTransport, useAnswers, type UseChatResult } from "streamkeeper/answers/react"
import { createChats } from "streamkeeper/chats"
import { chatTransport, useFollow } from "streamkeeper/chats/react"
import { createResumableStreamContext } from "streamkeeper/resumable-stream"
import {
  StreamError,
  append,
  follow,
  followMany,
  openWriter,
  retryAfter,
  work,
  type Status,
} from "streamkeeper/streams"

const { keep, load, resume, stop } = createAnswers({ format: "ai-sdk", ttl: 60 })

export const routes: Promise<Response>[] = [
  keep("chats/1", new Response()),
  keep(["users", "ada", "1"], async ({ signal, save }) => {
    await save(await load<{ role: string }>("chats/1"))
    return fetch("http://localhost", { signal })
  }),
  resume("chats/1", new Request("http://localhost")),
  stop("chats/1"),
]
createServer((req, res) => pipe(resume("chats/1", req, { skipFinished: true }), res))
keep("chats/1", new Response(), {
  key: new Headers().get("idempotency-key"),
  onEnd: async ({ text, save }) => save([await text()]),
})
export const url: Promise<string> = sign(new URL("http://localhost"), "key", new Date())
export const isDown = (error: unknown): boolean =>
  error instanceof AnswerError && error.code === "unavailable"
export const context = createResumableStreamContext({ url: "http://localhost" })
export const send: typeof fetch = resumableFetch("/stream", { retryTimeout: 5 })
const ahead = createAnswers({ runAhead: true, lastEvent: (code) => `data: ${code}\n\n` })
export const status: Promise<string | null> = ahead.status("chats/1")
ahead.stop("chats/1", { answer: resumableFetch("/stream").answer })
const transport = answerTransport("1", { headers: async () => ({ Authorization: "Bearer t" }) })
declare const chat: UseChatResult & { messages: string[] }
export const shown: string[] = useAnswers(transport, chat).messages

/** Like a `UIMessage` with its own metadata and tool, it is an interface with a union of parts. */
interface OwnMessage {
  id: string
  role: "system" | "user" | "assistant"
  metadata?: { tokens: number }
  parts: ({ type: "text"; text: string } | { type: "tool-add"; input: number[] })[]
}
declare const ownChat: Pick<UseChatResult, "status" | "error" | "resumeStream" | "stop"> & {
  messages: OwnMessage[]
  setMessages: (messages: OwnMessage[] | ((messages: OwnMessage[]) => OwnMessage[])) => void
  sendMessage: (message?: { text: string }) => Promise<void>
  regenerate: (options?: { messageId?: string }) => Promise<void>
  clearError: () => void
}
const following = chatTransport("/api/chats/1")
export const answered: OwnMessage[] = useAnswers(transport, ownChat).messages
export const followed: OwnMessage[] = useFollow(following, ownChat).messages
export const loaded: Promise<OwnMessage[]> = createChats<OwnMessage>().load("1")
transport.attach({ ...ownChat, messages: { value: ownChat.messages } })
// @ts-expect-error: a message needs an id and a role
transport.attach({ ...ownChat, messages: ["text"] })
// @ts-expect-error: a message needs an id and a role
following.attach({ ...ownChat, messages: ["text"] })

// @ts-expect-error: the function must return a response
keep("chats/1", () => "text")
// @ts-expect-error: there is no such format
createAnswers({ format: "xml" })
// @ts-expect-error: there is no such code
new AnswerError("other", "message")

export async function read(signal: AbortSignal): Promise<string[]> {
  const said: string[] = []
  const headers = async () => ({ Authorization: "Bearer token" })
  const onStatus = ({ error }: Status) => error instanceof StreamError && said.push(error.code)
  for await (const batch of follow<{ say: string }>(() => "/news", { headers, signal, onStatus }))
    said.push(batch.text, batch.offset, ...batch.messages.map(({ say }) => say))
  for await (const { updates } of followMany<string>(new URL("/"), { prefix: "chat/" }))
    for (const { stream, messages } of updates) said.push(stream, ...messages)
  return said
}

export async function write(): Promise<number | null> {
  const writer = await openWriter<{ step: string }>("http://localhost", { name: "a", replay: true })
  await writer.append({ step: "build" })
  // @ts-expect-error: the message has another type
  await writer.append(1)
  const offset: string = await writer.flush({ signal: AbortSignal.timeout(1000) })
  await writer.append({ step: offset }, { signal: AbortSignal.timeout(1000) })
  await writer.close()
  return writer.count
}

export const store = async (event: { id: number }): Promise<boolean> =>
  (await append("http://localhost", event, { key: event.id, ttl: 60 })).isNew

export const count = (signal: AbortSignal): Promise<void> =>
  work<{ n: number }>(
    "http://localhost/v1/stream/__ds/subscriptions/a",
    (stream, { messages, startOffset }) => console.log(stream, startOffset, messages[0].n),
    {
      create: { pattern: "jobs/*" },
      signal,
      onEvent: (event) => event.type === "failed" && console.log(event.error),
    },
  )

export const answer = (): Promise<void> =>
  work<string>(
    "http://localhost/v1/stream/__ds/subscriptions/a",
    async (stream, { messages, attempt }, { signal, openWriter }) => {
      const out = await openWriter<string>(`out/${stream}`, { ttl: 60 })
      if (attempt > 0 && !signal.aborted) await out.append(messages[0].slice(out.count))
      if (out.count > 9) throw retryAfter(1000)
      // @ts-expect-error: the hold names the writer
      await openWriter("http://localhost", { name: "a" })
    },
    { create: { pattern: "in/*", from: "-1" }, single: true, grace: 1000, lease: 5000 },
  )
