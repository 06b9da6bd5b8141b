// The public types of `work`.

import type { Batch, ReadOptions } from "../types.ts"

/** New data of one stream. It is never empty. */
export interface WorkBatch<Message = unknown> extends Batch<Message> {
  /** The offset before this batch. */
  startOffset: string
}

/**
 * Processes a batch of the stream with this name. `signal` is aborted when the worker stops, or
 * loses its lease. The batch is then not acknowledged, even if the handler returns, so it is
 * delivered again.
 */
export type WorkHandler<Message = unknown> = (
  stream: string,
  batch: WorkBatch<Message>,
  context: { signal: AbortSignal },
) => unknown

/** The configuration of a subscription. It needs a `pattern`, `streams`, or both. */
export interface Subscription {
  /** Selects streams by name: `*` matches one path segment, and `**` any number. */
  pattern?: string
  /** The names of streams. They need not exist yet. */
  streams?: readonly string[]
  /**
   * The name of the JSON stream on which the server announces work. If it is missing, it is created
   * with a limit of 1,000 messages.
   */
  wakeStream: string
  /**
   * Milliseconds after which the work of a silent worker goes to another one, from 1,000 to
   * 600,000. The default is 30,000.
   */
  lease?: number
}

/** A problem with one stream. The worker continues. */
export type WorkEvent =
  | {
      /** Data was trimmed, or deleted after the claim, before the handler received it. */
      type: "skipped"
      stream: string
      /** The offset at which the removed data began. */
      startOffset: string
      /** The offset after the removed data. */
      offset: string
    }
  | {
      /** A batch could not be read, handled or acknowledged. */
      type: "failed"
      stream: string
      /** The exception of the handler, or a `StreamError`. */
      error: unknown
      /** The number of times that this worker has failed at this offset, from 1. */
      failures: number
      /** Milliseconds until this worker tries the stream again. */
      pause: number
    }

/** The options of {@link work}. */
export interface WorkOptions extends Pick<
  ReadOptions,
  "headers" | "credentials" | "fetch" | "onStatus"
> {
  /**
   * Creates the subscription, or confirms that it exists with this configuration. A subscription
   * does not deliver the data that existed before it.
   */
  create?: Subscription
  /** The number of streams whose handlers run at once. The default is 1. */
  concurrency?: number
  /** The name that the server shows as the holder of the lease. The default is `"worker"`. */
  name?: string
  /**
   * Stops the worker. It aborts the handlers' signal, and waits for them. Then it acknowledges what
   * they had finished before the abort and releases the rest, for which it waits at most 5 s.
   */
  signal?: AbortSignal
  /** Called for skipped data and failed batches. By default, they go to `console.warn`. */
  onEvent?: (event: WorkEvent) => unknown
  /**
   * Milliseconds before a failed stream is tried again. The pause doubles with each further
   * failure, up to a minute. The default is 1,000.
   */
  retryPause?: number
}
