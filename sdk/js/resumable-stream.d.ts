/**
 * The functions of the package `resumable-stream`, on a Durable Streams server instead of Redis.
 *
 * @module
 */

/** Options of {@link createResumableStreamContext}. */
export interface CreateResumableStreamContextOptions {
  /**
   * Base URL of the streams of any Durable Streams server, such as
   * `http://localhost:4437/v1/stream`. Default: `STREAM_URL`. Only the server of that variable
   * receives the key in `STREAM_AUTH`.
   */
  url?: string
  /** Headers of each request, such as `Authorization`. */
  headers?: Record<string, string>
  /** First part of the streams' names. Default: `resumable-stream`. */
  keyPrefix?: string
  /**
   * Keeps a serverless function alive until a promise settles, such as `after` of Next.js. Servers
   * need none.
   */
  waitUntil?: ((promise: Promise<unknown>) => void) | null
  /**
   * Milliseconds of silence after which a producer sends a sign of life. A reader fails after three
   * times as long without one: the producer has died. Default: 10000.
   */
  heartbeatMs?: number
  /**
   * Is called once if a stream can no longer be stored. Its first reader still gets all of it.
   * Default: `console.error`.
   */
  onError?: (error: unknown) => void
}

/**
 * The functions of the npm package `resumable-stream`. `skipCharacters` counts UTF-16 units, as
 * `String.length` does.
 */
export interface ResumableStreamContext {
  /**
   * The first caller of an id produces its stream; later ones follow it from the start. `null`: it
   * has ended.
   */
  resumableStream(
    streamId: string,
    makeStream: () => ReadableStream<string>,
    skipCharacters?: number,
  ): Promise<ReadableStream<string> | null>
  /**
   * Produces a stream and replaces an earlier one with this id. The stream is stored whole even if
   * nobody reads.
   */
  createNewResumableStream(
    streamId: string,
    makeStream: () => ReadableStream<string>,
    skipCharacters?: number,
  ): Promise<ReadableStream<string> | null>
  /** Follows a stream from its start. `null`: it has ended. `undefined`: it does not exist. */
  resumeExistingStream(
    streamId: string,
    skipCharacters?: number,
  ): Promise<ReadableStream<string> | null | undefined>
  /** `null`: there is no such stream. `"DONE"`: it has ended. */
  hasExistingStream(streamId: string): Promise<null | true | "DONE">
}

/**
 * Creates the {@link ResumableStreamContext | functions} of the package `resumable-stream`, without
 * Redis. They need no connection of their own, so a context may be created for each request.
 */
export function createResumableStreamContext(
  options?: CreateResumableStreamContextOptions,
): ResumableStreamContext
