// The reader of many streams on one connection.

import type { ServerEvent } from "../core/events.ts"
import { Failure } from "../core/failure.ts"
import { join } from "../core/text.ts"
import {
  Content,
  NO_BYTES,
  UTF_8,
  fromBase64,
  markBlanks,
  refusalsOf,
  wholeLength,
  withoutBlanks,
  type Kind,
} from "./content.ts"
import { Detour, QUERY_ADVICE } from "./error.ts"
import type { Plan, Setback, Verdict } from "./read.ts"
import type { FollowManyOptions, Update, Updates } from "./types.ts"

type SentUpdate = Pick<Update<any>, "stream" | "offset" | "status"> & {
  messages?: unknown[]
  text?: string
  base64?: string
  charset?: string
}

/** The statuses after which a stream does not continue where it was. */
const JUMPS = ["trimmed", "replaced", "deleted"]

/** An event does not name the type of a stream, but the form of its data shows this much. */
const PROTOTYPES = {
  messages: refusalsOf("messages", "the type application/json"),
  text: refusalsOf("text", "a type text/*"),
  bytes: refusalsOf("bytes", "a binary type"),
}

/** The member for the data of an update, if it has any. */
function kindOf({ messages, base64, charset }: SentUpdate, text: string): Kind | undefined {
  if (messages) return "messages"
  if (text) return "text"
  // The bytes may be only the beginning of a character.
  return base64 ? (UTF_8.test(charset ?? "") ? "text" : "bytes") : undefined
}

/** The streams that a query asks for. */
class Selection {
  names
  prefix

  constructor(query: URLSearchParams) {
    this.names = new Set(query.getAll("stream"))
    this.prefix = query.get("prefix") ?? (this.names.size ? undefined : "")
  }

  has(name: string) {
    return this.names.has(name) || (this.prefix !== undefined && name.startsWith(this.prefix))
  }
}

export class ManyStreams {
  offset
  isFinished
  #prefix
  #streams
  /** The streams that the last request has asked for. */
  #selection = new Selection(new URLSearchParams())
  #hasToldUpToDate = false
  #hasEvent = false
  #mayBeBuffered = false
  /** The time after which a first event suggests a proxy that buffers. */
  #lateAt = 0
  /** The streams that were delivered. */
  #known: Set<string> = new Set()
  /** The streams whose last update was `closed`. */
  #closed = new Set()
  /**
   * The bytes of each stream's incomplete last character, as in "226.130". An offset is the id of an
   * event, followed by "~" and these entries if there are any, so that a later loop can complete them.
   */
  #begun = new URLSearchParams()

  constructor({ offset, prefix, streams }: FollowManyOptions) {
    if (typeof streams === "string") throw new TypeError("`streams` must be an array of names")
    this.offset = offset ?? ""
    this.#prefix = prefix
    this.#streams = [...(streams ?? [])]
    // The server would take an empty list for all streams.
    this.isFinished = Boolean(streams) && !this.#streams.length && prefix === undefined
  }

  prepare(query: URLSearchParams, idleMs: number): Plan {
    this.offset ||= query.get("offset") ?? "-1"
    const [id, ...begun] = this.offset.split("~")
    this.#begun = new URLSearchParams(begun.join("~"))
    query.set("offset", id)
    query.set("live", "sse")
    if (this.#prefix !== undefined) query.set("prefix", this.#prefix)
    const named = query.getAll("stream")
    for (const name of this.#streams) if (!named.includes(name)) query.append("stream", name)
    this.#selection = new Selection(query)
    this.#hasEvent = false
    this.#lateAt = performance.now() + idleMs / 2
    // There are no long-polls. A proxy that buffers passes the events on when the server ends the
    // connection, by default after a minute.
    return { firstByteMs: this.#mayBeBuffered ? 2 * idleMs : idleMs, isLive: true, hasEvents: true }
  }

  /** The only page is the empty one which says that all streams are closed. */
  takePage() {
    this.isFinished = true
    return undefined
  }

  takeEvent({ name, data, id }: ServerEvent): Updates<any> | undefined {
    if (!this.#hasEvent) this.#mayBeBuffered = performance.now() > this.#lateAt
    this.#hasEvent = true
    if (name === "control") throw new Error("this is one stream, not the base URL of a server")
    if (name !== "message") return undefined
    const {
      updates: sent,
      upToDate = false,
      deleted,
    }: { updates: SentUpdate[]; upToDate?: boolean; deleted?: { except: string[] } } = JSON.parse(
      data,
    )
    if (!id || !Array.isArray(sent)) throw new Error("an event has no id or no updates")
    const names = [...sent.map(({ stream }) => stream), ...(deleted?.except ?? [])]
    if (!names.every((stream) => this.#selection.has(stream)))
      throw new Failure("refused", `the response contains other streams. ${QUERY_ADVICE}`)
    const updates = deleted ? this.#deleteAllExcept(deleted.except) : []
    let marked: { messages: unknown[] }[] | undefined
    for (const [at, update] of sent.entries()) {
      const parseMarked = () => (marked ??= JSON.parse(markBlanks(data)).updates)[at].messages
      updates.push(this.#take(update, withoutBlanks(update.messages ?? [], parseMarked)))
    }
    const begun = String(this.#begun)
    this.offset = begun ? `${id}~${begun}` : id
    const { prefix, names: named } = this.#selection
    this.isFinished = upToDate && prefix === undefined && this.#closed.size === named.size
    if (!updates.length && !deleted && (!upToDate || this.#hasToldUpToDate)) return undefined
    this.#hasToldUpToDate = upToDate
    return { updates, json: data, offset: this.offset, upToDate, deletedExcept: deleted?.except }
  }

  end(failure: Setback): Verdict {
    this.#mayBeBuffered ||= !this.#hasEvent && performance.now() > this.#lateAt
    // Without the query, the URL of a folder is that of a stream.
    if (failure instanceof Detour || failure?.code !== "not_found") return { failure }
    const message = `${failure.message}. The URL must be that of a server or a folder. ${QUERY_ADVICE}`
    return { failure: new Failure("refused", message, failure.details) }
  }

  /** The server cannot name the streams that were deleted between two connections. */
  #deleteAllExcept(names: string[]) {
    const remaining = new Set(names)
    const gone = [...new Set([...this.#known, ...this.#begun.keys()])].filter(
      (stream) => !remaining.has(stream),
    )
    return gone.map((stream) => this.#take({ stream, status: "deleted" }, []))
  }

  #take(update: SentUpdate, messages: unknown[]): Update<any> {
    const { stream, offset, status, base64 } = update
    const bytes = base64 ? fromBase64(base64) : NO_BYTES
    if (status === "deleted") this.#known.delete(stream)
    else if (offset) this.#known.add(stream)
    if (status !== "closed") this.#closed.delete(stream)
    else if (this.#selection.prefix === undefined) this.#closed.add(stream)
    const text = this.#textOf(update, bytes)
    const kind = kindOf(update, text)
    const data = { messages, text, bytes }
    if (!kind) return { stream, kind: "messages", ...data, offset, status }
    const own = { stream, kind, [kind]: data[kind], ...(base64 && { bytes }), offset, status }
    return Object.setPrototypeOf(own, PROTOTYPES[kind])
  }

  /** Text that is not whole UTF-8 arrives as bytes with a `charset`. */
  #textOf({ stream, status = "", text = "", charset }: SentUpdate, bytes: Uint8Array) {
    if (JUMPS.includes(status)) this.#begun.delete(stream)
    const begun = this.#begun.get(stream)
    if (!begun && !(charset && bytes.length)) return text
    const label = charset ?? "utf-8"
    const all = join([Uint8Array.from(begun?.split(".") ?? [], Number), bytes])
    const mayContinue = UTF_8.test(label) && !text && status !== "closed"
    const end = mayContinue ? wholeLength(all) : all.length
    if (end < all.length) this.#begun.set(stream, all.subarray(end).join("."))
    else this.#begun.delete(stream)
    const content = new Content(`text/plain; charset=${label}`)
    return content.decode(all.subarray(0, end), true).text + text
  }
}
