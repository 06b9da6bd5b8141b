// The public types of `follow` and `followMany`.

import type { StreamError } from "./error.ts"

/**
 * A value, or a function that is called before each request. If the function throws, or takes
 * longer than `idleTimeout`, the reader reports that and tries again.
 */
export type Renewable<Value> = Value | (() => Value | Promise<Value>)

/**
 * The options of both {@link follow} and {@link followMany}. Their functions run in the
 * `AsyncLocalStorage` context of that call.
 */
export interface ReadOptions {
  /**
   * Where to begin: the `offset` of a batch, `"-1"` for the beginning, `"now"`, `"now-50"` for the
   * last 50 messages, or a time such as `"@2026-11-27T12:00:00Z"`. The default is the URL's
   * `offset`, or else `"-1"`.
   */
  offset?: string | null
  /**
   * The headers of each request, such as `Authorization`. Outside of browsers, history arrives
   * uncompressed. On a slow network, add `Accept-Encoding: gzip`.
   *
   * A redirect passes them to no other origin. Browsers hide the target, so with `headers` they
   * follow no redirect, not even that of `--cluster-redirect`.
   */
  headers?: Renewable<Record<string, string> | Headers | undefined>
  /** As for `fetch`. To send cookies to another origin, pass `"include"`. */
  credentials?: "omit" | "same-origin" | "include"
  /**
   * Sends each request, for example with your own dispatcher or a client certificate, or as a mock.
   * It must pass on the `signal` of `init`, and replace connections that have gone silent. After a
   * redirect, it may be called with another origin, so pass a key in `headers` instead.
   *
   * By default, Node.js uses `node:http` or `node:https`, with the proxy and the certificates of
   * their global agent. Other runtimes use the global `fetch`.
   */
  fetch?: (url: string, init: RequestInit) => Promise<Response>
  /** Closes the connection, and makes the loop throw the signal's `reason`, as `fetch` does. */
  signal?: AbortSignal
  /**
   * Called when the reader has connected, and whenever it fails for a new reason. A routine change
   * of connections is not reported. By default, failures go to `console.warn`.
   */
  onStatus?: (status: Status) => unknown
  /**
   * Milliseconds without a byte after which a connection is replaced. The default is 45,000. It
   * should exceed the server's `--sse-keep-alive`.
   */
  idleTimeout?: number
}

/** The options of {@link follow}. */
export interface FollowOptions extends ReadOptions {
  /**
   * Waits for a stream that does not exist yet, and meanwhile reports `not_found` to `onStatus`.
   * The offsets `"now"` and `"now-N"` then mean its beginning. A deletion still ends the loop.
   */
  waitForStream?: boolean
}

/** The options of {@link followMany}. Without `prefix` and `streams`, it follows all streams. */
export interface FollowManyOptions extends ReadOptions {
  /** Follows the streams whose names begin with this text, including later ones. */
  prefix?: string
  /** Follows the streams with these names. They need not exist yet. */
  streams?: readonly string[]
}

/** Whether a reader is connected. If it is not, it keeps trying, and `error` is the reason. */
export type Status =
  { connected: true; error?: undefined } | { connected: false; error: StreamError }

/**
 * Data of a stream. The stream's type decides which member contains it, and reading another one throws
 * a `TypeError`. A copy, such as `{ ...batch }`, lacks the other members.
 */
export interface Content<Message = unknown> {
  /** The member that contains the data. */
  kind: "messages" | "text" | "bytes"
  /** The messages of an `application/json` stream, without erased ones. */
  messages: Message[]
  /**
   * The text of a `text/*` stream, with its line endings. A character that two appends split
   * arrives with the second one. Erased text arrives as spaces.
   */
  text: string
  /** The data of any other stream, and text whose charset is neither UTF-8 nor a single-byte one. */
  bytes: Uint8Array
}

/** The next data of one stream. It is empty if it only reports that the reader is up to date. */
export interface Batch<Message = unknown> extends Content<Message> {
  /**
   * The exact text of the JSON array from which `messages` were parsed, with the blanks of erased
   * messages. Parse it yourself for integers above 2^53, which `messages` contains rounded. Like
   * `messages`, it throws for a stream of another type.
   */
  json: string
  /** The offset after this batch. Pass it to {@link follow} to continue there. */
  offset: string
  /** Whether the reader has received everything that was stored so far. */
  upToDate: boolean
}

/**
 * A change of a stream that is not data. Later servers may send other values.
 *
 * * `closed`: the stream is closed, and all its data was delivered.
 * * `deleted`: it was deleted or has expired. If it is created again, it is followed again.
 * * `missing`: it does not exist. It is followed once it is created.
 * * `forbidden`: the credential may not read it.
 * * `trimmed`: unread data was removed. The stream continues at the update's `offset`.
 * * `replaced`: a loss of data has undone messages that were delivered. The stream continues at the
 *   update's `offset`, which may be its beginning. Discard your copy, and read the part before that
 *   offset again.
 * * `unavailable`: the server cannot read it now, and keeps trying.
 * * `too_many_streams`: it is new, and exceeds the server's limit for one connection.
 */
export type UpdateStatus =
  | "closed"
  | "deleted"
  | "missing"
  | "forbidden"
  | "trimmed"
  | "replaced"
  | "unavailable"
  | "too_many_streams"
  | (string & {})

/**
 * New data of one of many streams, a change of its status, or both.
 *
 * Text that is not whole UTF-8, such as a character that two appends split, may arrive as `bytes`
 * too. If `kind` is `"text"`, then `text` is complete without them.
 *
 * An update without data does not show the stream's type. All three members are then empty, and `kind`
 * is `"messages"`.
 */
export interface Update<Message = unknown> extends Content<Message> {
  /** The name of the stream. */
  stream: string
  /** The stream's own offset after the data, for {@link follow}. */
  offset?: string
  /** The change of the status, if there is one. */
  status?: UpdateStatus
}

/** The next updates of many streams. */
export interface Updates<Message = unknown> {
  /** The updates, in order. Empty if they only report that the reader is up to date. */
  updates: Update<Message>[]
  /** The exact text of the server's event, for numbers that `messages` contains rounded. */
  json: string
  /** The position in all streams after these updates. Pass it to {@link followMany}. */
  offset: string
  /** Whether the reader has received everything that was stored so far. */
  upToDate: boolean
  /**
   * If streams were deleted between two connections: the names of those that remain. Deleted
   * streams that this loop has delivered receive the status `deleted`. If you began at a stored
   * offset, discard your copies of the other streams that are not in this list.
   */
  deletedExcept?: string[]
}
