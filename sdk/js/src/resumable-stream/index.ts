/**
 * The functions of the package `resumable-stream`, on a Durable Streams server instead of Redis.
 *
 * @module
 */

import { accessTo, defaultUrl } from "../answers/environment.ts"
import { guardedOnError, withAnswerErrors } from "../answers/error.ts"
import { create, find, replace } from "../core/incarnation.ts"
import { uniqueId } from "../core/random.ts"
import { follow } from "./follower.ts"
import { produce } from "./producer.ts"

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
  /** Sends each request. Default: `node:http` on Node.js, and the global `fetch` elsewhere. */
  fetch?: (url: string, init: RequestInit) => Promise<Response>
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

/** Seconds without a reader or writer after which a stream is deleted. */
const TIME_TO_LIVE = 86_400

/** Time in which a server may restart. */
const RETRY_MS = 30_000

/**
 * Creates the {@link ResumableStreamContext | functions} of the package `resumable-stream`, without
 * Redis. They need no connection of their own, so a context may be created for each request.
 */
export function createResumableStreamContext({
  keyPrefix = "resumable-stream",
  ...options
}: CreateResumableStreamContextOptions = {}): ResumableStreamContext {
  const url = options.url ?? defaultUrl()?.trim()
  if (typeof url !== "string" || !url) {
    throw new TypeError(
      "createResumableStreamContext needs the option `url` or STREAM_URL, such as http://localhost:4437/v1/stream",
    )
  }
  // `url` may name any server of the protocol, so only STREAM_URL shows whose the key is.
  const { headers, fetch } = options
  const access = accessTo(url, { headers, fetch, auth: defaultUrl() ? undefined : "" })
  const heartbeatMs = options.heartbeatMs ?? 10_000
  const onError = guardedOnError(options.onError ?? console.error)
  const waitUntil = options.waitUntil ?? (() => {})
  if (keyPrefix.split("/").some(isDots))
    throw new TypeError(`keyPrefix cannot be ${JSON.stringify(keyPrefix)}`)
  const base = `${url.replace(/\/+$/, "")}/${encodeURI(keyPrefix).replace(/[#?]/g, encodeURIComponent)}`

  function locate(id: string) {
    if (isDots(id)) throw new TypeError(`a stream cannot have the id ${JSON.stringify(id)}`)
    return { url: `${base}/${encodeURIComponent(id)}`, ...access, retryMs: RETRY_MS }
  }

  async function start(
    makeIncarnation: typeof create,
    id: string,
    makeStream: () => ReadableStream<string>,
  ) {
    // Each page has the content type, so a follower notices a new incarnation
    // even if the server's offsets do not name it.
    const contentType = `application/json; life=${uniqueId()}`
    const incarnation = await makeIncarnation(locate(id), { contentType, ttl: TIME_TO_LIVE })
    if (!incarnation) return null
    const { stream, stored } = await produce(incarnation, makeStream, {
      contentType,
      heartbeatMs,
      onError,
    })
    waitUntil(stored)
    return stream
  }

  async function resumeExistingStream(id: string, skipCharacters: number = 0) {
    const incarnation = await find(locate(id))
    return (
      incarnation &&
      (incarnation.isClosed ? null : follow(incarnation, skipCharacters, heartbeatMs))
    )
  }

  return withAnswerErrors<ResumableStreamContext>({
    resumeExistingStream,
    createNewResumableStream: (id, makeStream) => start(replace, id, makeStream),
    async resumableStream(id, makeStream, skipCharacters) {
      return (
        (await start(create, id, makeStream)) ??
        (await resumeExistingStream(id, skipCharacters)) ??
        null
      )
    },
    async hasExistingStream(id) {
      const incarnation = await find(locate(id))
      if (!incarnation) return null
      return incarnation.isClosed ? "DONE" : true
    },
  })
}

/** Whether a URL drops this segment, and so names another stream. */
const isDots = (segment: string) => segment === "." || segment === ".."
