// Stores one message with ordinary requests: under its idempotency key, or as a temporary producer.

import { headersOf } from "../../core/batcher.ts"
import { parseUrl } from "../../core/credentials.ts"
import type { Init } from "../../core/request.ts"
import { FORGOTTEN, claim } from "./claim.ts"
import { formatOf } from "./format.ts"
import { checkKeySupport, createStream, keyOf, type StreamSettings } from "./keys.ts"
import { Link } from "./link.ts"
import { abortable, settingsOf } from "./open.ts"
import type { AppendOptions, Appended } from "./types.ts"
import { signalOf } from "./waiters.ts"

export async function appendOnce(url: string | URL, message: unknown, options: AppendOptions) {
  const signal = signalOf(options)
  const key = "key" in options ? keyOf(options.key) : undefined
  const settings = settingsOf({ contentType: options.contentType, ttl: options.ttl })
  const post = postOf(message, settings.contentType)
  const link = new Link(parseUrl(url), options)
  return abortable(link, signal, () =>
    key ? sendWithKey(link, settings, post, key) : sendAsProducer(link, settings, post),
  )
}

function postOf(message: unknown, contentType: string): Init {
  const format = formatOf(contentType)
  const { text, bytes } = format.bodyOf([format.encode(message)])
  const body = text ?? bytes
  if (!body) throw new TypeError("the message of `append` must not be empty")
  return { method: "POST", headers: { "Content-Type": contentType }, body }
}

async function sendWithKey(
  link: Link,
  settings: StreamSettings,
  post: Init,
  key: string,
): Promise<Appended> {
  await checkKeySupport(link, settings)
  const init = { ...post, headers: { ...post.headers, "Idempotency-Key": key } }
  let reply = await link.request({ ...init, accept: [404] })
  if (!reply.ok) {
    await createStream(link, settings)
    reply = await link.request(init)
  }
  const isNew = reply.headers.get("idempotent-replayed") !== "true"
  return { isNew, offset: reply.headers.get("stream-next-offset") ?? "-1" }
}

async function sendAsProducer(link: Link, settings: StreamSettings, post: Init): Promise<Appended> {
  for (;;) {
    const { incarnation, id, epoch, offset } = await claim(link, settings)
    const headers = { ...post.headers, ...headersOf({ producer: { id, epoch, seq: 0 } }) }
    const reply = await link.request(incarnation.bound({ ...post, headers, accept: [403] }))
    if (reply.ok) return { isNew: true, offset: reply.headers.get("stream-next-offset") ?? offset }
    const refusal = link.refusal(reply)
    if (refusal.code !== "superseded") throw refusal
    // The epoch has become too old. The server would not recognize a repetition in another one.
    if (reply.isRepeated) throw link.reworded(refusal, FORGOTTEN)
  }
}
