// The public types of `work`.

import type { Batch, ReadOptions } from "../types.ts"
import type { Writer, WriterOptions } from "../writer/types.ts"

/** New data of one stream. It is never empty. */
export interface WorkBatch<Message = unknown> extends Batch<Message> {
  /** The offset before this batch. */
  startOffset: string
  /**
   * 1, plus the failures at `startOffset` in all workers. A worker that has died or lost its lease
   * counts as a failure, and one that was stopped does not. Nor does {@link retryAfter}.
   */
  attempt: number
}

/**
 * The options of a handler's `openWriter`. `headers`, `credentials` and `fetch` default to those of the
 * worker, if the output has the origin of the subscription.
 */
export interface OutputOptions extends Omit<WriterOptions, "name" | "signal" | "replay"> {
  /**
   * Skips as many calls of `append` as earlier attempts have stored, for a handler whose attempts all
   * produce the same messages. It does not compare them. Do not also read `count`.
   */
  replay?: boolean
}

/**
 * The writer of a handler's output. Before the first `append`, either read `count`, or pass `replay`.
 * With neither or both, `append` throws a `TypeError`. The worker then returns the batch and stops, and
 * `work` rejects with that error.
 *
 * After the attempt has ended, its calls reject, but one that nobody awaits does not end the process.
 */
export interface OutputWriter<Message = unknown> extends Writer<Message> {
  /**
   * The number of `append` calls that all attempts at this input message have stored. Text that ends
   * inside a character is stored and counted only together with the rest of that character.
   */
  readonly count: number
}

/** The third argument of a handler. It belongs to one attempt at one batch. */
export interface WorkContext {
  /**
   * Aborted when the worker loses its hold on the stream, at the `timeout`, or `grace` after the
   * worker was stopped. The batch is then delivered again, even if the handler returns.
   */
  signal: AbortSignal
  /**
   * Opens a writer whose messages are stored once for this input message. It needs `single`.
   *
   * `name` is the name of a stream on the subscription's server, without any encoding. It is a URL if
   * it is a `URL` object, or begins with `http://` or `https://`. If the name of the input stream itself
   * contains such text, a URL must be an object, so that no name can lead to another server.
   *
   * Its `count` begins at the number of messages that earlier attempts have stored, so continue
   * after them, or pass `replay`. Once another worker has opened the output for this stream, this
   * writer can store nothing more.
   *
   * The worker flushes the writer before it acknowledges the batch, and leaves the output open. If
   * the attempt fails or is aborted, the writer drops the messages that wait. A second call for the
   * same output returns the same writer, and ignores its options.
   */
  openWriter: <Message = unknown>(
    name: string | URL,
    options?: OutputOptions,
  ) => Promise<OutputWriter<Message>>
}

/** Processes a batch of the stream with this name. It must not be a generator. */
export type WorkHandler<Message = unknown> = (
  stream: string,
  batch: WorkBatch<Message>,
  context: WorkContext,
) => unknown

/** The configuration of a subscription. It needs a `pattern`, `streams`, or both. */
export interface Subscription {
  /** Selects streams by name: `*` matches one path segment, and `**` any number. */
  pattern?: string
  /** The names of streams. They need not exist yet. */
  streams?: readonly string[]
  /**
   * `"-1"` delivers the data that the streams already contain, and `"now"` skips it. If there is such
   * data, you must choose. It has no effect on a subscription that exists.
   */
  from?: "-1" | "now"
  /** The default of each worker's {@link WorkOptions.lease}. It is 30,000 if you omit it. */
  lease?: number
}

/** A problem with one stream. The worker continues. */
export type WorkEvent =
  | {
      /** Data was trimmed or deleted, or has expired, before a handler finished it. */
      type: "skipped"
      stream: string
      /** The offset at which the removed data began. */
      startOffset: string
      /** The offset after the removed data. */
      offset: string
      /** The number of further streams with removed data, if they were too many to name. */
      others?: number
    }
  | {
      /** A batch could not be read or handled, or its output could not be stored. */
      type: "failed"
      stream: string
      /** The exception of the handler, or a `StreamError`. */
      error: unknown
      /** The number of failures at this offset in all workers, from 1. */
      failures: number
      /** Milliseconds until the stream is tried again. */
      pause: number
    }

/** The options of {@link work}. */
export interface WorkOptions extends Pick<
  ReadOptions,
  "headers" | "credentials" | "fetch" | "onStatus"
> {
  /**
   * Creates the subscription, or confirms that it exists with this configuration. An existing
   * subscription may also have a wake stream.
   */
  create?: Subscription
  /** The number of streams whose handlers run at once in this worker. The default is 1. */
  concurrency?: number
  /**
   * With `true`, passes one message in each batch, and fails each stream that is not JSON: writers join
   * their appends of text or bytes. `"request"` also accepts such streams, and passes the data of one
   * request in each batch.
   */
  single?: boolean | "request"
  /**
   * The most bytes in a batch, unless its only message is larger. Text continues to the end of its
   * last line, for up to 1 MiB. The default is 65,536.
   */
  pageSize?: number
  /**
   * Milliseconds after which the streams of this worker go to another one, if it has gone silent.
   * It is from 1,000 to 600,000. The default is the subscription's.
   */
  lease?: number
  /** Runs handlers only while no other worker of the subscription does. */
  exclusive?: boolean
  /** The name that the server shows for this worker, with random digits. The default is `"worker"`. */
  name?: string
  /**
   * Milliseconds after which a handler is aborted with a `TimeoutError`, which counts as a failure of
   * its batch. The time includes the wait for the messages that the handler has appended. By default,
   * there is no limit.
   *
   * The worker keeps the stream until that handler has ended, but at most for one more lease. A
   * handler that ignores its `signal` for longer may run beside the next attempt.
   */
  timeout?: number
  /** Milliseconds for which running handlers may continue after a stop. The default is 0. */
  grace?: number
  /**
   * Stops the worker. It takes no new work, aborts the handlers' signal after `grace`, and waits for
   * them. It acknowledges what they have finished before the abort, and returns the rest. If the
   * server does not answer, it gives up 5 s after the last handler has ended.
   */
  signal?: AbortSignal
  /**
   * Stops the worker once no stream is ready or running in any worker, for tests and scheduled jobs.
   * It does not wait for a stream that is deferred, or pauses after an earlier failure.
   *
   * The first failed batch also stops the worker, as `signal` does. After the server has counted that
   * failure, `work` rejects with its error.
   */
  untilIdle?: boolean
  /** Called for skipped data and failed batches. By default, they go to `console.warn`. */
  onEvent?: (event: WorkEvent) => unknown
  /**
   * Milliseconds before a failed stream is tried again. The pause doubles with each further
   * failure, up to a minute. Other streams continue meanwhile. The default is 1,000.
   */
  retryPause?: number
}
