// The public types of `openWriter` and `append`.

import type { ReadOptions } from "../types.ts"

/**
 * The options of {@link openWriter}. Their functions run in the `AsyncLocalStorage` context of that
 * call. Writers with the same `fetch` share requests, and it then runs in the context of one of them.
 * So choose a user's credentials in `headers`, not in a shared `fetch`.
 */
export interface WriterOptions extends Pick<ReadOptions, "credentials" | "fetch"> {
  /**
   * A stable name of the job, in printable ASCII. A newer writer of that name supersedes this one,
   * and learns its {@link Writer.count}. Without a name, any number of writers share the stream.
   */
  name?: string
  /**
   * Skips the first {@link Writer.count} calls of `append`, for a job that repeats its messages from
   * the beginning. It needs a `name`.
   *
   * With `true`, the writer compares the skipped messages with a checksum of the stored ones. If they
   * differ, the last skipped call ends the writer with the code `other_input`, and nothing is stored.
   * If there are too few, `close` fails in the same way, but `detach` does not. Only a writer of the
   * npm or Python package with this option stores that checksum. After any other writer, the next run
   * compares nothing.
   *
   * `"unchecked"` only counts. Use it if messages differ between runs, as times do.
   */
  replay?: boolean | "unchecked"
  /** The type of the stream. The default is `application/json`. */
  contentType?: string
  /** Seconds without a read or write after which the stream expires, if this call creates it. */
  ttl?: number
  /**
   * The headers of each request, such as `Authorization`. Writers with equal headers and the same
   * `fetch` share requests. For a shared request, the result of a function is reused for up to a
   * second.
   */
  headers?: ReadOptions["headers"]
  /**
   * Stops the writer, and discards the messages that wait. An append that was on its way may still
   * be stored. All calls then throw the signal's `reason`.
   */
  signal?: AbortSignal
  /**
   * Called when the writer has connected, and whenever it fails for a new reason. By default,
   * failures go to `console.warn`.
   */
  onStatus?: ReadOptions["onStatus"]
  /** Milliseconds of silence after which a request is repeated. The default is 30,000. */
  requestTimeout?: number
}

/** The options of {@link append}. */
export interface AppendOptions extends Omit<WriterOptions, "name" | "replay" | "signal"> {
  /**
   * Identifies the message, as the id of a webhook's event does. If the stream knows the key, the call
   * succeeds and stores nothing, even if its message differs or the stream is closed. A stream
   * remembers a key for at least a week, as long as it is among its 100,000 newest.
   *
   * A key is an integer, or 1 to 256 printable ASCII characters without spaces at the ends. `7` and
   * `"7"` are the same key. If you pass `undefined` or `null`, the call throws a `TypeError`.
   *
   * If the server does not announce the extension `idempotency-key`, the call throws `refused` before
   * it sends the message. The process remembers a server's announcement for a minute.
   */
  key?: string | number | bigint
  /**
   * Ends the call with the signal's `reason`, for example `AbortSignal.timeout(5000)`. The message may
   * still be stored. Only with a `key` can you repeat the call without storing it twice.
   */
  signal?: AbortSignal
}

/** The result of {@link append}. */
export interface Appended {
  /**
   * `false` if the stream already knew the `key`. That includes this call's own first attempt, if that
   * was stored and its response was lost. So no call may ever see `true`: leave work that must happen
   * to a reader of the stream. Without a `key`, it is always `true`.
   */
  isNew: boolean
  /** An offset after the message. After a repeat, later messages may also precede it. */
  offset: string
}

/** The options of a {@link Writer}'s methods. */
export interface WaitOptions {
  /**
   * Ends the call's wait with the signal's `reason`, for example `AbortSignal.timeout(5000)`. The
   * writer still sends its queue, and completes a `close` or `detach`. Call that method again to
   * wait for it again.
   */
  signal?: AbortSignal
}

/**
 * Appends to one stream. Its first {@link StreamError} is final: every later call throws it, and
 * the stream contains the messages up to some point, without a gap.
 *
 * Messages that wait keep the process alive. If it exits anyway, or without having received the
 * writer's error, their number is logged, and the exit code 0 becomes 1. A process that a signal
 * kills, or a terminated thread, logs nothing. A page asks before it is left.
 */
export interface Writer<Message = unknown> {
  /**
   * The number of `append` calls that this `name` has stored, including those of earlier writers.
   * Without a name, only this writer's calls count. It is `null` if the server is not Streamkeeper,
   * or if another client has written with this name.
   */
  readonly count: number | null
  /**
   * Queues a message, and then waits while more than 4 MiB are not stored. That bounds the memory
   * only if you await each call. A JSON stream takes any JSON value, and an array is one message.
   * Other streams take a string or a `Uint8Array`.
   *
   * With a `signal`, it waits for room before it queues the message. Any error then means that the
   * message was not queued. Messages keep the order of their calls.
   *
   * It also lets the event loop run if that has not run for 20 ms. After a synchronous step of more
   * than 100 ms, it waits for the server, but at most a tenth of that step and at most a second.
   *
   * If a string ends with the first half of a surrogate pair, that half is stored with the next
   * message. Of the writers that continue after a crash, only one with `replay` knows it.
   *
   * If a handler of {@link work} calls it, that handler's batch is acknowledged only after the message
   * is stored, and fails if the writer fails first.
   *
   * @throws TypeError if the message does not fit the stream's type, has more than 126 levels, or is
   *   itself an `Error`, `Map`, `Set` or promise without `toJSON`. Such a call does not count, and the
   *   writer continues. Otherwise the rules of `JSON.stringify` apply, so `NaN` becomes `null`.
   */
  append(message: Message, options?: WaitOptions): Promise<void>
  /**
   * Waits until the messages that were appended so far are durable, and returns an offset after them.
   * Later messages, and those of other writers, may also precede that offset. Without any message, it
   * is the end of the stream at the opening.
   */
  flush(options?: WaitOptions): Promise<string>
  /** Flushes, and closes the stream. It also succeeds if the stream is closed already. */
  close(options?: WaitOptions): Promise<void>
  /** Flushes, and ends the writer. The stream remains open. */
  detach(options?: WaitOptions): Promise<void>
}
