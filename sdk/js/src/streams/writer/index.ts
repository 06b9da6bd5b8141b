// A writer that stores each message once and in order, for browsers and servers.
//
// `claim.ts` binds the writer to one incarnation of its stream, and starts an epoch of its producer.
// `sender.ts` then numbers the appends, and repeats each until the server answers; `link.ts` decides
// what a failure means. An append carries the count of all messages so far as its note, so the next
// claim learns exactly what is stored. `writer.ts` has the methods that the application calls.

import type { Renewable } from "../types.ts"
import { open } from "./open.ts"
import type { Writer, WriterOptions } from "./types.ts"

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
