// The reader of one stream. It catches up with pages, and then listens to server-sent events. Where
// events do not arrive, it long-polls.

import type { ServerEvent } from "../core/events.ts"
import { Failure } from "../core/failure.ts"
import type { Reply } from "../core/reply.ts"
import { join } from "../core/text.ts"
import { Content, fromBase64, isEmpty, type Data } from "./content.ts"
import { Detour, QUERY_ADVICE, type StreamFailure } from "./error.ts"
import type { Plan, Setback, Verdict } from "./read.ts"
import type { Batch, FollowOptions } from "./types.ts"

type Position = { offset: string; cursor?: string | null; isUpToDate: boolean; isClosed: boolean }

/** The server sends a first event at once. Without it in this time, a proxy holds events back. */
const FIRST_EVENT_MS = 3000

/** Times with long-polls, after connections in a row with no event, or an incomplete one. */
const POLLING_MS = [5000, 20_000, 80_000, 300_000]

/** A page counts only when it is complete, so pages shrink on a network that breaks them. */
const PAGE_BYTES = { least: 1 << 14, first: 1 << 20, most: 1 << 22 }

/** The offsets that name no place in a particular stream. */
const RELATIVE_OFFSET = /^(-1$|now|@|message:)/

/** Events change the line endings of text, unless they carry it as base64. */
const EXACT_EVENTS = "text/event-stream; encoding=base64"

const UNFILTERED =
  "the response is not filtered by `where`, or lacks the header Stream-Filtered. " +
  `${QUERY_ADVICE}, and returns that header`

export class OneStream {
  isFinished = false
  offset
  #mode: "page" | "long-poll" | "sse" | "look-back" = "page"
  #content: Content | undefined
  #cursor: string | null | undefined
  /** The last offset from the server. */
  #received = ""
  #waitsForStream
  #isRaw
  #hasFilter = false
  #isBehind = true
  #hasToldUpToDate = false
  #pageBytes = PAGE_BYTES.first
  #pollsUntil = 0
  #misses = 0
  #hasEvent = false
  /** The data events since the last control event. */
  #pending: string[] = []
  /**
   * A stored offset may lie inside a character. If the first text shows that, the reader looks back
   * for the beginning of that character.
   */
  #lookBack: "possible" | "due" | "past" = "possible"

  /**
   * @param options With `raw`, data of every type arrives as bytes, as the server has sent it. The
   *   server's pages compute offsets from them.
   */
  constructor({ offset, waitForStream, raw }: FollowOptions & { raw?: boolean }) {
    this.#isRaw = raw
    this.offset = offset ?? ""
    this.#waitsForStream = waitForStream
  }

  prepare(query: URLSearchParams, idleMs: number): Plan {
    this.offset ||= query.get("offset") ?? "-1"
    query.set("offset", this.offset)
    query.delete("live")
    this.#hasFilter = query.has("where")
    if (this.#lookBack === "due") {
      this.#mode = "look-back"
      // At most three bytes are missing, and each may be a message.
      query.set("offset", `${this.offset}-3`)
      return { firstByteMs: idleMs }
    }
    // Small pages would fold less.
    if (!query.has("page-size") && !query.has("fold")) query.set("page-size", `${this.#pageBytes}`)
    if (this.#isBehind) {
      this.#mode = "page"
      return { firstByteMs: idleMs }
    }
    this.#mode = performance.now() < this.#pollsUntil ? "long-poll" : "sse"
    query.set("live", this.#mode)
    if (this.#cursor) query.set("cursor", this.#cursor)
    if (this.#mode === "long-poll") {
      query.set("timeout", `${Math.ceil(idleMs / 2) / 1000}`)
      return { firstByteMs: idleMs, isLive: true }
    }
    this.#hasEvent = false
    this.#pending = []
    const firstByteMs = Math.min(FIRST_EVENT_MS, idleMs)
    return { firstByteMs, isLive: true, hasEvents: true, accept: EXACT_EVENTS }
  }

  beginEvents({ headers }: Reply) {
    this.#checkFilter(headers)
    if (!this.#content?.isJson && !headers.has("stream-sse-data-encoding")) throw new Detour()
  }

  /** @param json the body of a JSON stream in place of `bytes`, if it is text already */
  takePage(headers: Reply["headers"], bytes: Uint8Array, json?: string): Batch<any> | undefined {
    if (this.#mode === "sse") throw new Detour()
    this.#checkFilter(headers)
    const content = (this.#content ??= new Content(headers.get("content-type") ?? "", this.#isRaw))
    if (this.#mode === "look-back") {
      content.decode(bytes, false)
      this.#lookBack = "past"
      return undefined
    }
    const position = {
      offset: headers.get("stream-next-offset") ?? "",
      cursor: headers.get("stream-cursor"),
      isUpToDate: headers.get("stream-up-to-date") === "true",
      isClosed: headers.get("stream-closed") === "true",
    }
    const data = json ? content.fromArrays([json]) : this.#decode(content, bytes, position)
    const hasData = content.isJson ? !isEmpty(data) : bytes.length > 0
    // The server names the start of a page only if it has read from the beginning.
    const isFromEarlier = headers.has("stream-earliest-offset") && this.offset !== "-1"
    if (hasData && (position.offset === this.offset || isFromEarlier))
      throw new Failure("refused", `the response repeats earlier data. ${QUERY_ADVICE}`)
    const batch = this.#advance(data, position)
    if (!position.isUpToDate) this.#pageBytes = Math.min(2 * this.#pageBytes, PAGE_BYTES.most)
    return batch
  }

  takeEvent({ name, data }: ServerEvent): Batch<any> | undefined {
    this.#hasEvent = true
    if (name === "data") this.#pending.push(data)
    if (name !== "control") return undefined
    const control = JSON.parse(data)
    if (typeof control.streamNextOffset !== "string") throw new Error("an event has no offset")
    const position = {
      offset: control.streamNextOffset,
      cursor: control.streamCursor,
      isUpToDate: control.upToDate === true,
      isClosed: control.streamClosed === true,
    }
    const pending = this.#pending.splice(0)
    const content = this.#content
    if (!content) throw new Error("an event has come before the first page")
    const decoded = content.isJson
      ? content.fromArrays(pending)
      : this.#decode(content, join(pending.map(fromBase64)), position)
    return this.#advance(decoded, position)
  }

  end(failure: Setback, hasResponse: boolean, isInsideEvent: boolean): Verdict {
    const error = failure instanceof Detour ? undefined : failure
    if (this.#mode === "look-back" && [400, 410].includes(error?.status ?? 0)) {
      this.#lookBack = "past"
      return { failure: new Detour() }
    }
    const isMiss = this.#mode === "sse" && (!this.#hasEvent || isInsideEvent)
    if (this.#mode === "sse") {
      this.#misses = isMiss ? Math.min(this.#misses + 1, POLLING_MS.length) : 0
      if (this.#misses) this.#pollsUntil = performance.now() + POLLING_MS[this.#misses - 1]
    } else if (hasResponse && error?.code === "unavailable" && !error.status) {
      this.#pageBytes = Math.max(this.#pageBytes >> 3, PAGE_BYTES.least)
    }
    // A page is answered at once, so it shows soonest that the server is back.
    if (failure) this.#isBehind = true
    // If more than the events has failed, that page fails too.
    if (error && isMiss && (!error.status || error.code === "refused"))
      return { failure: new Detour() }
    return error?.code === "not_found" ? this.#missing(error) : { failure }
  }

  /** A proxy may drop the filter, and other servers ignore it. */
  #checkFilter(headers: Reply["headers"]) {
    if (this.#hasFilter && !headers.has("stream-filtered")) throw new Failure("refused", UNFILTERED)
  }

  #missing(error: StreamFailure): Verdict {
    if (!RELATIVE_OFFSET.test(this.offset)) return { failure: error.as("deleted") }
    if (this.#waitsForStream) {
      // All messages of the future stream are new.
      if (this.offset.startsWith("now")) this.offset = "-1"
      return { failure: error, mayRetry: true }
    }
    return { failure: error }
  }

  #decode(content: Content, bytes: Uint8Array, { isClosed }: Position) {
    if (this.#lookBack === "possible" && bytes.length) {
      const isDue = content.beginsInsideCharacter(bytes) && !RELATIVE_OFFSET.test(this.offset)
      this.#lookBack = isDue ? "due" : "past"
      if (isDue) throw new Detour()
    }
    return content.decode(bytes, isClosed)
  }

  /** Moves to the position after some data. Returns a batch if there is news. */
  #advance(data: Data, { offset, cursor, isUpToDate, isClosed }: Position) {
    // Other servers do not refuse the offsets of an earlier stream, but report an earlier end.
    if (offset < this.#received)
      throw new Failure("replaced", `the stream now ends before offset ${this.offset}`)
    const upToDate = isUpToDate || isClosed
    // A page without progress must not be requested again at once.
    this.#isBehind = !upToDate && offset !== this.offset
    this.offset = this.#received = offset
    this.#cursor = cursor ?? this.#cursor
    this.isFinished = isClosed
    if (isEmpty(data) && (!upToDate || this.#hasToldUpToDate)) return undefined
    this.#hasToldUpToDate = upToDate
    return this.#content?.batchOf(data, offset, upToDate)
  }
}
