// The public types of `createAnswers`.

/**
 * The name of an answer: a path such as `"chats/7"`, or its parts, such as `["users", user, chat]`.
 * Use the parts for text from outside: a part with a slash is refused, so it cannot name the answer
 * of another user.
 *
 * `keep` also refuses a name that a history or the run of a chat already uses.
 */
export type AnswerName = string | readonly string[]

/** The format of the events. It decides on the last event of an answer that does not finish. */
export type AnswerFormat = "ai-sdk" | "ai-sdk-tools" | "openai" | "anthropic" | "ag-ui" | "plain"

/**
 * Options of {@link createAnswers}. All times are in seconds.
 *
 * Their functions run in the `AsyncLocalStorage` context of the call that they serve, such as `keep`
 * or `resume`. So do the listeners of an answer's `signal`. For a shared request, `fetch` runs in the
 * context of one of its answers.
 */
export interface AnswersOptions {
  /**
   * Base URL of the streams. Default: `STREAM_URL`, or `http://localhost:4437/v1/stream`.
   *
   * On Node.js, requests use the proxy and the certificates of the global agent of `node:http` or
   * `node:https`.
   */
  url?: string
  /**
   * API key or token, with the grants `create,append,close,read,delete`. Default: `STREAM_AUTH`,
   * unless `STREAM_URL` is set and differs from `url` in its scheme, host or port.
   */
  auth?: string
  /** Further headers of each request to the server. */
  headers?: Record<string, string>
  /**
   * Sends each request to the server, for example with your own dispatcher or a client certificate.
   * Only answers with the same function share requests. Default: `node:http` on Node.js, and the
   * global `fetch` elsewhere.
   *
   * After a redirect, it may be called with another origin. So pass a key in `auth` or `headers`,
   * which only the server receives.
   */
  fetch?: (url: string, init: RequestInit) => Promise<Response>
  /**
   * Default: detected from the first event. With `ai-sdk-tools`, `useChat` sends nothing by itself
   * after a stop.
   */
  format?: AnswerFormat
  /**
   * Passes the application's bytes on unchanged, without ids and comments. They must be UTF-8.
   * Readers receive whole events, whole lines of NDJSON, or the chunks of plain text.
   *
   * For NDJSON and plain text, set it in `createAnswers`, not only in `keep`. Otherwise a client
   * that resumes before your code returns is told to expect server-sent events. For server-sent
   * events, also set `format`. Otherwise a stop before your code returns breaks the readers'
   * connections.
   */
  exact?: boolean
  /**
   * Whether a reader receives data at least every 1.5 × `heartbeat` seconds, even while the server
   * is down. Default: true, except for exact answers.
   *
   * Exact events then receive a comment and an empty line, NDJSON an empty line, and plain text
   * nothing.
   */
  keepAlive?: boolean
  /**
   * Sends events at once to the client that sent the question, and stores them every 100 ms. After
   * a stop or a crash, that client may have seen text that is not stored. Default: false.
   *
   * The end of the response, the last event and `onEnd` wait for storage. So do an error event,
   * `[DONE]`, and the types `finish`, `message_stop` and `RUN_FINISHED`. From the first event that
   * has your own id or a `sequence_number`, all events wait.
   *
   * While the server is down, the text keeps flowing until 1 MiB is waiting or `retryTimeout` has
   * passed. If that client leaves, or leaves 1 MiB unread, events are stored as they arrive.
   *
   * A client that is ahead can reconnect to any worker. If text that it has seen was never stored,
   * it receives an error event. After a stop, that event is `failed`, although `status` is
   * `stopped`.
   *
   * The option does not apply to chats.
   */
  runAhead?: boolean
  /**
   * Returns the text that readers receive in place of the package's last event, such as
   * `data: {...}\n\n`. A normal end follows, also in NDJSON and plain text. If it returns nothing
   * or throws, readers receive the package's event.
   *
   * It is called once for each reader, so set it in all workers.
   */
  lastEvent?: (code: Exclude<EndReason, "done">, message: string) => string | undefined
  /**
   * Least time between two appends of an answer, capped at `heartbeat`. It saves requests, but
   * delays each token and each `stop` by up to that time. Default: 0.
   *
   * Set it if appends cannot be batched: on Cloudflare Workers, with a credential for each user, or
   * if the server has no batch route. Batching delays a token by up to 20 ms. It does not delay an
   * answer's first event, or the first one after a pause of 100 ms.
   */
  flushInterval?: number
  /**
   * Runs once at each end, in the writer's process, before the readers' connections close. They may
   * already have your final event, such as `[DONE]`. Its failure goes to `onError`, and does not
   * change the answer's outcome.
   *
   * `stop` and the next question wait for it, for at most `endTimeout` plus 2 s.
   */
  onEnd?: (end: AnswerEnd) => unknown
  /** Time after which an answer ends although `onEnd` still runs. Default: 10. */
  endTimeout?: number
  /** Time after its last use at which an answer is deleted. Default: 86400. */
  ttl?: number
  /** Silence after which a writer stores a heartbeat. Default: 5. */
  heartbeat?: number
  /**
   * Time without an event or heartbeat after which readers end the answer as interrupted. Default:
   * 20.
   *
   * Readers measure this time, so it begins only when the answer has one. An outage of the server
   * does not count. If a client of `resumableFetch` or `Last-Event-ID` reconnects, the time
   * continues.
   */
  deadAfter?: number
  /**
   * Time for which a call waits for a server that is down, before it rejects. If the server hangs,
   * one attempt can take 20 s. Default: 5.
   */
  startTimeout?: number
  /**
   * Time for which a running answer and its readers wait for a server that is down. Default: 60.
   */
  retryTimeout?: number
  /**
   * Receives the errors that occur after a response was returned, and those of `save` and
   * `update`. Default: `console.error`.
   */
  onError?: (error: unknown) => void
  /**
   * Keeps the platform from ending the process until a promise settles. Serverless functions need
   * it, and so does `next start`: pass `after` of Next.js.
   */
  waitUntil?: (promise: Promise<unknown>) => void
  /**
   * Keeps histories in your own database. `update`, `save`, `load` and `delete` then use it.
   * Default: the stream `NAME/history`.
   */
  history?: HistoryStore
}

/**
 * Two functions that keep histories in your database. A module may provide them.
 *
 * Both receive the name as you gave it to `keep` or `load`. Their errors reject the call of `load`,
 * `update`, `save` or `delete`.
 *
 * Return each message as an object, with the `id`, `role`, `parts` and `metadata` that you
 * received. An altered question counts as edited, so its answer is dropped, and `onError` is told.
 * If you drop the marks of `markEnding` from `metadata`, a refused question remains in every later
 * prompt, and the provider refuses those too.
 */
export interface HistoryStore {
  /** Returns the chat's messages in their order, or an empty array. */
  load(name: AnswerName): readonly unknown[] | PromiseLike<readonly unknown[]>
  /**
   * In one transaction: locks the chat, reads its messages, awaits `change(stored)`, and stores the
   * result. If that is `null`, nothing must change.
   *
   * `change` asks the server whether the answer was replaced, so the lock is held for one request.
   */
  update(
    name: AnswerName,
    change: <Message>(stored: Message[]) => Promise<Message[] | null>,
  ): PromiseLike<unknown>
}

/** The argument of the function that makes an answer. */
export interface Run {
  /**
   * Aborted when the answer is stopped, is replaced or cannot be stored. A client that leaves does
   * not abort it.
   */
  readonly signal: AbortSignal
  /**
   * Makes these messages the history of the chat. Does nothing once a newer answer has replaced
   * this one.
   */
  readonly save: (messages: readonly unknown[]) => Promise<void>
  /**
   * Replaces the history with the result of `change`, and returns that. If another request writes
   * first, `change` is called again, so neither write is lost. `save` would overwrite the other
   * request's write.
   *
   * Stores nothing and returns `null` if `change` does, or once a newer answer has replaced this one.
   */
  readonly update: <Message = any>(
    change: (stored: Message[]) => readonly Message[] | null,
  ) => Promise<Message[] | null>
}

/**
 * The reason of an end: `done`, or the code of the last event.
 *
 * If an answer is stopped or interrupted after an error event, `onEnd` receives that later reason,
 * and `status` returns `failed`.
 */
export type EndReason =
  "done" | "stopped" | "replaced" | "failed" | "interrupted" | "lost" | "unavailable"

/** The argument of `onEnd`. */
export interface AnswerEnd extends Pick<Run, "save"> {
  readonly name: AnswerName
  readonly reason: EndReason
  /** The cause of a failure. */
  readonly error?: unknown
  /**
   * Reads the stored part of the body from the server, without comments, added ids and the last
   * event.
   */
  readonly text: () => Promise<string>
}

/** The request of a client: a `Request`, or that of Node.js, Express or Fastify. */
export type ClientRequest =
  | Pick<Request, "url" | "headers">
  | { url?: string; headers: Record<string, string | string[] | undefined> }

/**
 * Options of one question. A question that joins an answer is served as by `resume`, and its
 * function is not called.
 */
export interface KeepOptions extends Pick<AnswersOptions, "onEnd" | "exact"> {
  /**
   * Lets `resumableFetch` continue the response. Also joins the answer that has the event in the
   * request's `Last-Event-ID`, as the client of TanStack AI needs when it repeats its POST.
   */
  request?: ClientRequest
  /**
   * Names the question, in at most 1024 characters. Joins the answer with this key, unless that has
   * failed or was interrupted.
   */
  key?: string | null
  /** Joins any answer that is running. */
  join?: boolean
}

/** Options of `resume`. */
export interface ResumeOptions {
  /**
   * Responds with 204 for an answer that has ended as `done`. A function is called only for such an
   * answer.
   *
   * It applies only to a replay from the start, for which `useChat` would call `onToolCall` and
   * `onData` again.
   */
  skipFinished?: boolean | (() => boolean | Promise<boolean>)
}

/** Options of `stop`. */
export interface StopOptions {
  /**
   * Stops only this answer, so that a late stop cannot end a newer one. It is `answer` of
   * `resumableFetch`, or an event id that the package has added. If it is empty, any answer stops.
   */
  answer?: string | null
}

/**
 * The functions for answers. They reject with {@link AnswerError}, and may be used without their
 * object.
 */
export interface Answers {
  /**
   * Records a response of server-sent events, NDJSON or plain text, and returns it for the first
   * client. The answer continues when that client leaves. An earlier answer with this name is
   * stopped and replaced once there is such a response.
   *
   * A function is called after a first write, so no model is asked while the server cannot be used.
   * A refusal, such as a 429, is returned as it is.
   *
   * If the question is stopped or interrupted before the function returns, an empty answer with
   * that ending replaces the earlier one. A `resume` at that time waits for the outcome.
   *
   * While 1 MiB is waiting to be stored, the model is paused.
   */
  keep(
    this: void,
    name: AnswerName,
    answer: Response | ((run: Run) => Response | Promise<Response>),
    options?: KeepOptions | ClientRequest,
  ): Promise<Response>
  /**
   * The answer from its start, and live until its end. With a request that has `Last-Event-ID` or
   * `starting_after`, it continues after that event. The status is 204 if there is nothing to send.
   *
   * If the answer does not contain that event, it is served from its start, unless the client may
   * be ahead (`runAhead`). A client that has all of a finished answer receives 204, which stops an
   * `EventSource`.
   */
  resume(
    this: void,
    name: AnswerName,
    request?: ClientRequest,
    options?: ResumeOptions,
  ): Promise<Response>
  /**
   * Ends the answer for its model and all readers, in whichever process they are. It does nothing
   * if `keep` has not yet created the stream. The status is always 204.
   */
  stop(this: void, name: AnswerName, options?: StopOptions): Promise<Response>
  /** The messages that were saved last with {@link Run.save}, or none. They are not validated. */
  load<Message = unknown>(this: void, name: AnswerName): Promise<Message[]>
  /**
   * `running`, `done` or the code of the last event. `null` if there is no answer. The answer of a
   * killed worker remains `running` until a reader has waited `deadAfter` for it.
   */
  status(this: void, name: AnswerName): Promise<"running" | EndReason | null>
  /** Stops and deletes the answer, and deletes its history. */
  delete(this: void, name: AnswerName): Promise<void>
  /** The URL of the answer's stream, for example for {@link sign}. */
  url(this: void, name: AnswerName): string
}
