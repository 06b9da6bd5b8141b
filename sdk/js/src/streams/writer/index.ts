// A writer that stores each message once and in order, for browsers and servers.
//
// `claim.ts` binds the writer to one incarnation of its stream, and starts an epoch of its producer.
// `sender.ts` then numbers the appends, and repeats each until the server answers; `link.ts` decides
// what a failure means. An append carries the count of all messages so far as its note, so the next
// claim learns exactly what is stored. `writer.ts` has the methods that the application calls.
//
// `once.ts` stores a single message. It needs only the link and the claim, and no queue.

import type { Renewable } from "../types.ts"
import { currentAppends } from "./appends.ts"
import { appendOnce } from "./once.ts"
import { open } from "./open.ts"
import type { AppendOptions, Appended, Writer, WriterOptions } from "./types.ts"

export { StreamError } from "../error.ts"

/**
 * Opens a writer that stores each message once and in order, or throws a {@link StreamError}. It
 * creates the stream if that is missing, and never writes to a later stream of the same name.
 *
 * ```js
 * const writer = await openWriter("http://localhost:4437/v1/stream/news")
 * await writer.append({ title: "Hello" })
 * await writer.close()
 * ```
 *
 * Only the server's own refusal, or a proxy's 413, ends it. It retries every other failure without
 * a limit, after a pause of up to 4 s plus the response's `Retry-After`.
 *
 * A page without a bundler loads the file `streams/writer.mjs`.
 *
 * @throws TypeError if `url` or an option is invalid.
 */
export function openWriter<Message = unknown>(
  url: Renewable<string | URL>,
  options: WriterOptions = {},
): Promise<Writer<Message>> {
  return open(url, options)
}

/**
 * Stores one message, and returns once it is durable, or throws a {@link StreamError}. It creates the
 * stream if that is missing. It leaves nothing running, so it suits a short request or a serverless
 * function. For many messages, {@link openWriter} needs far fewer requests.
 *
 * ```js
 * const url = "http://localhost:4437/v1/stream/payments"
 * const { isNew } = await append(url, event, { key: event.id, signal: AbortSignal.timeout(5000) })
 * ```
 *
 * It retries as a writer does, without a limit unless you pass a `signal`. Its own retries store the
 * message once. With a `key`, so do other calls, from any process.
 *
 * It takes the same messages as {@link Writer.append}, except empty text or bytes.
 *
 * @throws TypeError if `url`, the message or an option is invalid.
 */
export function append<Message = unknown>(
  url: string | URL,
  message: Message,
  options: AppendOptions = {},
): Promise<Appended> {
  const call = appendOnce(url, message, options)
  return currentAppends()?.track(call) ?? call
}
