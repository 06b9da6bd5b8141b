// The public types of `createChats`.

import type { AnswerName, AnswersOptions } from "../../answers/types.ts"
import type { ChatEnding, ChatFormat, TurnKind } from "../types.ts"

/**
 * The name of a chat, such as `["users", user, id]`. The parts before the last one name its owner.
 */
export type ChatName = AnswerName

/** A web `Request`, or the request of Node.js, Express or Fastify. */
export type ChatRequest =
  Request | { method?: string; url?: string; headers: object; body?: unknown }

type Shared =
  | "url"
  | "auth"
  | "headers"
  | "fetch"
  | "heartbeat"
  | "deadAfter"
  | "startTimeout"
  | "retryTimeout"
  | "flushInterval"
  | "waitUntil"

/** Options of {@link createChats}. All times are in seconds. */
export interface ChatsOptions<Message> extends Pick<AnswersOptions, Shared> {
  /** Default: `aiSdk`. */
  format?: ChatFormat<Message>
  /** Bytes of a POST. Default: 4 MiB. */
  maxBody?: number
  /** Time for a queued job to begin. Then its run ends as interrupted. Default: 300. */
  queueTimeout?: number
  /**
   * Time after which a GET ends. The tab connects again, and the application checks its access.
   * Default: 60.
   */
  followFor?: number
  /**
   * Bytes of histories that this object keeps in memory, so that a turn reads only the new records.
   * 0 disables the cache. Default: 32 MiB.
   */
  cacheBytes?: number
  /**
   * Idle time after which the server deletes the events of a run that no worker has cleaned up. If
   * the run's end is not stored by then, its text is lost. Default: 30 days.
   */
  runTtl?: number
  /** Receives the errors that no caller does. Default: `console.error`. */
  onError?: (error: unknown, context: ChatErrorContext) => unknown
  /**
   * Called after the end of a run is stored, by the worker that has stored it, and for a run whose
   * chat is deleted. It is missed if that worker dies first, and may be repeated, so write its
   * result under the key `run`.
   *
   * It is also missed if it throws, if the server's confirmation of the ending arrives too late, or
   * if the chat is deleted before a dead worker's run has ended. After a worker's death, it is
   * delayed until a tab, a turn or `load` opens the chat.
   *
   * It is repeated in these cases:
   * - A user stops an answer that waits for the browser. The ending changes from `done` to
   *   `stopped`.
   * - Two workers store the same ending at once, and the response to one of them is lost.
   * - A stop closes the run while metadata is on its way. The worker that calls the model then
   *   reports the complete `metadata`. The two calls may arrive in either order.
   * - The chat is deleted just as the run ends. One of the calls has the ending `lost`.
   * - You restore a backup that was made before the run ended.
   *
   * If the chat is deleted during a run, `onEnd` receives `lost`, the run's `metadata`, and no
   * `message`.
   */
  onEnd?: (end: ChatEnd<Message>) => unknown
}

/** The ids of a turn, for rows in your own database. */
export interface ChatIds {
  /** The name of the chat. */
  readonly name: string[]
  /** The id of this call of the model. */
  readonly run: string
  /** The id of the answer's message. Continuations share it. It overrides any `messageId`. */
  readonly reply: string
}

/** The end of a run. */
export interface ChatEnd<Message> extends ChatIds {
  readonly ending: ChatEnding
  /** The stored answer, with its earlier continuations. Undefined if the run has added none. */
  readonly message: Message | undefined
  /**
   * The merged `messageMetadata` of this run's events, such as its usage. Bill from this:
   * `message.metadata` also contains that of earlier runs.
   */
  readonly metadata?: unknown
}

/** The result of {@link Chats.erase}. */
export interface Erasure {
  /** The number of chats that this call has deleted. */
  chats: number
  /**
   * Empty if no file of the server contains the owner's text. `deleted_earlier`: the server cannot
   * erase what was deleted or trimmed before this call. `kept_for_forks`: a fork still reads some.
   * `unrecognized`: the history of a listed chat is among the `doubtful` streams.
   */
  notErased: string[]
  /**
   * The names of streams that were left, if any. They have the name and the content type of a
   * chat's stream, or the type and a TTL like an answer of `keep`, but not the content.
   */
  doubtful?: string[]
}

/**
 * A response refuses a turn. `message` is stored in place of a new or edited question, and keeps
 * the question's id.
 */
export type Admission<Message> = Response | { message: Message } | void

/** The chat of an error, and its run if there is one. */
export type ChatErrorContext = Pick<ChatIds, "name"> & Partial<ChatIds>

/** A request for an answer. */
export interface ChatTurn<Message> {
  readonly kind: TurnKind
  /**
   * The stored history for the model. It ends with the question, or with the message to continue.
   */
  readonly messages: Message[]
  /** The `body` that the page has sent. It is neither checked nor stored. */
  readonly body: Record<string, unknown>
}

/** A turn whose answer is being written. */
export interface ChatRun<Message> extends ChatTurn<Message> {
  /** Aborted by a stop, a deletion or a shutdown. A tab that leaves does not abort it. */
  readonly signal: AbortSignal
}

/**
 * The events of an answer, or a response of server-sent events or of text.
 *
 * An event that does not fit the format is stored anyway, and reported to `onError`. If no event
 * fits, the run ends as `failed`.
 */
export type ChatEvents = ReadableStream<unknown> | AsyncIterable<unknown> | Response

/** Calls the model. It runs at most once for each turn. */
export type ChatAnswer<Message> = (
  run: ChatRun<Message> & ChatIds,
) => ChatEvents | Promise<ChatEvents>

/** A run that waits for {@link Chats.write}. It can be sent as JSON. */
export interface ChatJob {
  name: string[]
  run: string
  body: Record<string, unknown>
  /** Those of the route, if it lists any. A worker in Python needs them. */
  browserTools?: string[]
}

/** Give either `answer` or `enqueue`. */
export interface ChatHandlers<Message> {
  /** Calls the model in this process. */
  answer?: ChatAnswer<Message>
  /** Puts the run into your job queue. The worker passes the job to {@link Chats.write}. */
  enqueue?: (job: ChatJob) => unknown
  /**
   * Called before a valid turn or a pending answer is stored, never for a stop. Return a response
   * to refuse it.
   */
  admit?: (turn: ChatTurn<Message> & ChatIds) => Admission<Message> | Promise<Admission<Message>>
  /**
   * The names of the tools that run in the browser. A page's result or error for any other tool is
   * refused with `invalid_request`. Approvals need no entry. Default: none.
   */
  browserTools?: readonly string[]
}

/** Options of {@link Chats.list}. */
export interface ListOptions {
  /** From 1 to 1000. Default: 50. */
  limit?: number
  /** `next` of the page before. */
  after?: string | null
}

/** A part of a list of chats. Pass `next` as `after` to receive the following part. */
export interface ChatPage {
  /** `at` is the time of the last question, in milliseconds since 1970. */
  chats: { id: string; title: string; at: number }[]
  next: string | null
}

/**
 * The functions for chats. They reject with `AnswerError`, and may be used without their object.
 */
export interface Chats<Message> {
  /** Serves GET and POST of a chat. Bad input and failures of the server become responses. */
  handle(
    this: void,
    name: ChatName,
    request: ChatRequest,
    answer: ChatAnswer<Message> | ChatHandlers<Message>,
  ): Promise<Response>
  /**
   * Writes a queued run. Resolves to its ending, or to null without calling `answer` if the run is
   * taken or has ended.
   */
  write(this: void, job: ChatJob, answer: ChatAnswer<Message>): Promise<ChatEnding | null>
  /** The messages, with the answer that is being written. */
  load(this: void, name: ChatName): Promise<Message[]>
  /**
   * The chats of an owner, such as `["users", user]`, newest first.
   *
   * The list does not show which chats are running.
   */
  list(this: void, owner: ChatName, options?: ListOptions): Promise<ChatPage>
  /** Stops the newest answer. Resolves to whether it is stopped. */
  stop(this: void, name: ChatName): Promise<boolean>
  /**
   * Deletes a chat, aborts its model and empties its tabs.
   *
   * A stream that has the name and the content type of a chat's stream, but not its content,
   * remains and is reported to `onError`. If `NAME/history` has other records or another content
   * type, the call rejects with `refused` and changes nothing.
   */
  delete(this: void, name: ChatName): Promise<void>
  /**
   * Removes one message, and erases it from the disk. Resolves to whether the chat had it. Rejects
   * with `busy` during a run.
   *
   * It rewrites the history in one request, which also erases the old versions of edited and
   * regenerated messages. If the chat exceeds the server's `--max-body`, the rewrite starts at the
   * removed message, so old versions of others may remain. If even that does not fit, the call
   * fails with status 413.
   */
  remove(this: void, name: ChatName, id: string): Promise<boolean>
  /**
   * Enters a chat that `keep` has saved into the list, with this time. Resolves to whether it has
   * messages.
   */
  touch(this: void, name: ChatName, at?: number): Promise<boolean>
  /**
   * Sets a title that later turns do not change. `null` returns to the start of the first question.
   * Resolves to whether the chat exists.
   *
   * A title has up to 200 characters. The default is the first 80 characters of the first question,
   * or the name of its file if it contains nothing else.
   */
  rename(this: void, name: ChatName, title: string | null): Promise<boolean>
  /**
   * Adds messages without calling the model, and lists the chat with the time `at`. A `title` is
   * set as by `rename`. Messages whose id the chat contains or has contained are skipped. If all
   * are, a listed chat keeps its time and title. Resolves to the number of added messages. Rejects
   * with `busy` during a run.
   *
   * Ids are text, and must differ. A browser can edit or regenerate a question only if its id has 1
   * to 128 visible ASCII characters. A message without an id is added or skipped together with the
   * one before it, and at least one message needs an id.
   *
   * Messages need a role and the form of the chat's format. An answer may have no parts. If one
   * message is malformed, the error names its index, and nothing is added. This can affect messages
   * that `keep` has saved, because it does not check them. With your own format, only roles and ids
   * are checked, and `question` is not called.
   *
   * All members are stored, so check messages that come from a user. Open tool calls are closed,
   * both in these messages and in the one before them. A call without messages creates no chat.
   */
  add(
    this: void,
    name: ChatName,
    messages: Message[],
    options?: { title?: string; at?: number },
  ): Promise<number>
  /**
   * Deletes all chats and answers of `keep` at an owner's name and below it, at any depth, and
   * erases them from the disk. It needs the grant `list`. If the key's grants cover only the folder
   * below the name, a chat or an answer with exactly that name remains.
   */
  erase(this: void, owner: ChatName): Promise<Erasure>
}
