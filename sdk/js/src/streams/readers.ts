// Readers that continue where they left off, for browsers and servers.
//
// `one.ts` and `many.ts` decide what to request, and turn responses into batches. They do no I/O.
// `read.ts` sends their requests, one after the other, and repeats those that fail. A reader moves
// its offset only together with the data before it, so a connection may break at any byte.

import { bound } from "../core/context.ts"
import { streamAt } from "../core/credentials.ts"
import { streamErrorOf } from "./error.ts"
import { ManyStreams } from "./many.ts"
import { OneStream } from "./one.ts"
import { read, type Reader } from "./read.ts"
import { statusReporter } from "./status.ts"
import type {
  Batch,
  FollowManyOptions,
  FollowOptions,
  ReadOptions,
  Renewable,
  Updates,
} from "./types.ts"

export { StreamError } from "./error.ts"

/**
 * Delivers the data of a stream once and in order: first what is stored, then each new append. The
 * URL may contain `where` and `fold`, and may be signed.
 *
 * The loop ends when the stream is closed. It throws a {@link StreamError} if the server itself
 * refuses the read. It retries every other failure without a limit, after a pause of up to 4 s plus
 * the response's `Retry-After`, or at once when the browser comes online.
 *
 * A slow loop slows the download, and leaving the loop closes the connection. If a proxy buffers
 * server-sent events, the reader long-polls. It does the same for text from servers other than
 * Streamkeeper, whose events change line endings.
 *
 * @throws TypeError at once, if `url` or an option is invalid.
 */
export function follow<Message = unknown>(
  url: Renewable<string | URL>,
  options: FollowOptions = {},
): AsyncGenerator<Batch<Message>, void, undefined> {
  return batchesOf(new OneStream(options), url, options)
}

/**
 * Like {@link follow}, for many streams on one connection. `url` is the base URL of a Streamkeeper
 * server, such as `http://localhost:4437/v1/stream`.
 *
 * The loop ends when all `streams` are closed, and never with a `prefix`. The deletion of a stream
 * is an update, not an error. Behind a proxy that buffers, updates arrive only when the server ends
 * a connection, by default once a minute.
 *
 * @throws TypeError at once, if `url` or an option is invalid.
 */
export function followMany<Message = unknown>(
  url: Renewable<string | URL>,
  options: FollowManyOptions = {},
): AsyncGenerator<Updates<Message>, void, undefined> {
  return batchesOf(new ManyStreams(options), url, options)
}

/** It is no generator itself, so that a wrong argument fails at once. */
function batchesOf<Batch>(
  reader: Reader<Batch>,
  url: Renewable<string | URL>,
  options: ReadOptions,
) {
  const report = statusReporter(options.onStatus)
  const batches = read(reader, streamAt(url, options), options, report)
  // A generator would run in the context of whoever asks for its next value.
  batches.next = bound(batches.next.bind(batches))
  return withStreamErrors(batches)
}

async function* withStreamErrors<Batch>(batches: AsyncGenerator<Batch, void, undefined>) {
  try {
    yield* batches
  } catch (error) {
    throw streamErrorOf(error)
  }
}
