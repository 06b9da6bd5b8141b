/**
 * Reads and writes streams in browsers, Node.js, Bun and Deno, and continues after any interruption. A page
 * without a bundler loads the file `streams/client.mjs`.
 *
 * ```js
 * import { follow } from "streamkeeper/streams"
 *
 * for await (const batch of follow("http://localhost:4437/v1/stream/news")) show(batch.messages)
 * ```
 *
 * @module
 */

export type { StreamErrorCode } from "./error.ts"
export { StreamError, follow, followMany } from "./readers.ts"
export { work } from "./worker/index.ts"
export { retryAfter } from "./worker/later.ts"
export { append, openWriter } from "./writer/index.ts"
export type * from "./types.ts"
export type * from "./worker/types.ts"
export type * from "./writer/types.ts"
