// The public types of the test server.

/** A stream that was created or deleted. */
export interface StreamLifecycleEvent {
  type: "created" | "deleted"
  /** Path of the URL, still encoded: `/v1/stream/orders`. */
  path: string
  /** Only of `created` events. */
  contentType?: string
  /** Milliseconds since 1970. */
  timestamp: number
}

/**
 * A function that is called with each event. The request that has caused it is answered afterwards.
 */
export type StreamLifecycleHook = (event: StreamLifecycleEvent) => void | Promise<void>

/** Options of {@link DurableStreamTestServer}. */
export interface TestServerOptions {
  /** Default: 4437. 0 picks a free port. */
  port?: number
  /** Default: `127.0.0.1`. */
  host?: string
  /** Milliseconds. Default: 30000. */
  longPollTimeout?: number
  /**
   * Folder of the streams, in the format of Streamkeeper. Default: a temporary one, which is
   * removed with the process.
   */
  dataDir?: string
  onStreamCreated?: StreamLifecycleHook
  onStreamDeleted?: StreamLifecycleHook
  /** Whether pages of more than 1 KiB are compressed for clients that accept it. Default: true. */
  compression?: boolean
  /** Allows webhooks to `http://localhost`. Default: false. */
  webhooks?: boolean
  /**
   * Lets {@link DurableStreamTestServer.injectFault} be called after the start. Only Streamkeeper
   * has this option.
   */
  faults?: boolean
  /** Cannot be set. */
  cursorIntervalSeconds?: undefined
  /** Cannot be set. */
  cursorEpoch?: undefined
}

/** Something that goes wrong with the next requests to a path. */
export interface InjectedFault {
  /** Answers with an error. */
  status?: number
  /** Number of requests. Default: 1. */
  count?: number
  /** Value of `Retry-After`, in seconds. */
  retryAfter?: number
  /** Waits before the answer. */
  delayMs?: number
  /** Adds a random time up to this one to `delayMs`. */
  jitterMs?: number
  /** Closes the connection without an answer. The server does not receive the request. */
  dropConnection?: boolean
  /**
   * Closes the connection after the server has carried out the request, so that an append is stored
   * but not acknowledged. Only Streamkeeper has this option.
   */
  dropResponse?: boolean
  /** Shortens the body. */
  truncateBodyBytes?: number
  /** Makes the body invalid JSON. */
  corruptBody?: boolean
  /** From 0 to 1. Default: 1. */
  probability?: number
  /** Only applies to requests with this method. */
  method?: string
  /** Sends this event before those of a stream. */
  injectSseEvent?: { eventType: string; data: string }
}
