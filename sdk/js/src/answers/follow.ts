// Follows a stream by the cheapest way: the feed of a writer in this process, one connection of
// server-sent events, or long-polls. The first two only carry data. Whenever they end, a long-poll
// finds out why.

import { EventParser } from "../core/events.ts"
import { Exchange } from "../core/exchange.ts"
import type { Incarnation } from "../core/incarnation.ts"
import { parseObject } from "../core/text.ts"
import { deferred } from "../core/time.ts"
import { Feed } from "./feed.ts"
import { readPage, type Page } from "./pages.ts"

export type Start = Pick<Page, "text" | "offset" | "isClosed" | "isUpToDate">

interface Options {
  signal: AbortSignal
  /** Time of one long-poll. */
  waitMs: number
  /** Returns a promise to pause. */
  onText: (text: string, offset: string) => unknown
  /**
   * Gets the time without data during which the server was reachable: while it is away, the writer
   * cannot send heartbeats either.
   */
  onSilence?: (ms: number, offset: string) => unknown
  checkPage?: (page: Page) => void
  /** Of a writer that belongs to the same request. */
  feed?: Feed
}

/**
 * The server sends a first event at once. Without it in this time, a proxy holds the events back.
 */
const FIRST_EVENT_MS = 1000

/**
 * Times with long-polls after connections in a row that have brought no event. The first may be due
 * to load or a restart.
 */
const POLLING_MS = [0, 3000, 30_000]

/**
 * Events of a connection after which it looks for a local writer. A reader may come before the
 * writer has begun.
 */
const FEED_LOOKS = 5

class Follower {
  #incarnation
  #options
  #isClosed = false
  #isUpToDate = false
  #heardAt = performance.now()
  #pollsUntil = -Infinity
  #failures = 0
  #cursor: string | null = null
  #paused: unknown
  offset = ""
  /** Leaves the feed or the connection. */
  detach: (error?: unknown) => void = () => {}

  constructor(incarnation: Incarnation, options: Options) {
    this.#incarnation = incarnation
    this.#options = options
  }

  async run(page: Start) {
    const { signal } = this.#options
    this.#isUpToDate = page.isUpToDate
    this.accept(page.text, page.offset, page.isClosed)
    for (let mayListen = true; ;) {
      if (this.#paused) await this.#resume()
      if (this.#isClosed || signal.aborted) return
      const feed = this.#feed()
      if (mayListen && (feed || this.#mayConnect())) {
        await this.#listen(feed)
        mayListen = !feed && Boolean(this.#feed())
      } else {
        mayListen = await this.#poll()
      }
    }
  }

  accept(text: string, offset: string, isClosed: boolean) {
    this.offset = offset
    this.#isClosed = isClosed
    try {
      const result = text && this.#options.onText(text, offset)
      if (result instanceof Promise) this.#paused = result
    } catch (error) {
      // The caller may be a writer, which must not fail for its readers.
      this.#paused = Promise.reject(error)
    }
    if (this.#paused || isClosed) this.detach()
  }

  async #resume() {
    await this.#paused
    this.#paused = undefined
    this.#heardAt = performance.now()
  }

  /** The feed of the stream, if this reader is not behind it. */
  #feed() {
    const feed = this.#options.feed ?? Feed.of(this.#incarnation)
    return feed?.isOpen && this.offset >= feed.offset ? feed : undefined
  }

  /** The events of other servers do not show that a stream was replaced. */
  #mayConnect() {
    return (
      Boolean(this.#incarnation.id) && this.#isUpToDate && performance.now() >= this.#pollsUntil
    )
  }

  /** Returns whether there was data. */
  async #poll() {
    const { signal, waitMs, onSilence, checkPage } = this.#options
    const page = await readPage(this.#incarnation.stream, this.offset, {
      waitMs,
      signal,
      cursor: this.#cursor,
    })
    checkPage?.(page)
    this.#cursor = page.headers.get("stream-cursor")
    this.#isUpToDate = page.isUpToDate
    this.accept(page.text, page.offset, page.isClosed)
    if (page.text || page.isRepeated || page.isClosed) this.#heardAt = performance.now()
    else await onSilence?.(performance.now() - this.#heardAt, this.offset)
    return Boolean(page.text)
  }

  async #listen(feed: Feed | undefined) {
    const { signal } = this.#options
    const ended = deferred<unknown>()
    let leave = () => void feed?.listeners.delete(this)
    const abort = () => this.detach()
    this.detach = (error) => {
      this.detach = () => {}
      leave()
      ended.resolve(error)
    }
    signal.addEventListener("abort", abort)
    if (feed) feed.listeners.add(this)
    else leave = this.#connect()
    const error = await ended.promise
    signal.removeEventListener("abort", abort)
    if (error) throw error
    if (feed) this.#heardAt = performance.now()
  }

  /**
   * Reads server-sent events until they pause for longer than a heartbeat. Returns the function
   * that disconnects.
   */
  #connect() {
    let isLocal = false
    let looks = FEED_LOOKS
    let isConnected = true
    let hasEvent = false
    const end = () => isConnected && this.detach()
    const events = new Events((text, offset, isClosed) => {
      if (!isConnected) return
      hasEvent = true
      if (text) this.#heardAt = performance.now()
      this.accept(text, offset, isClosed)
      isLocal ||= looks-- > 0 && Boolean(Feed.of(this.#incarnation))
      if (isLocal && this.#feed()) end()
    })
    const check = () => {
      const left = this.#heardAt + 1.2 * this.#options.waitMs - performance.now()
      if (hasEvent && left > 0) timer = setTimeout(check, Math.ceil(left))
      else end()
    }
    let timer = setTimeout(check, Math.min(FIRST_EVENT_MS, 1.2 * this.#options.waitMs))
    const exchange = new Exchange(Infinity)
    this.#readEvents(exchange, events).then(end, end)
    return () => {
      isConnected = false
      if (hasEvent) this.#failures = 0
      else
        this.#pollsUntil =
          performance.now() + POLLING_MS[Math.min(this.#failures++, POLLING_MS.length - 1)]
      clearTimeout(timer)
      exchange.close()
      return undefined
    }
  }

  async #readEvents(exchange: Exchange, events: Events) {
    const query = { offset: this.offset, live: "sse" }
    const outgoing = { method: "GET", query, isLive: true, isBackground: true }
    const { ok, headers } = await exchange.send(this.#incarnation.stream, outgoing)
    if (!ok || headers.has("stream-sse-data-encoding")) return
    await exchange.forward((bytes) => events.push(bytes))
  }
}

/** Decodes a live read. Data counts only with the control event after it, which has its offset. */
class Events {
  #parser = new EventParser()
  #onPage
  #data = ""

  constructor(onPage: (text: string, offset: string, isClosed: boolean) => void) {
    this.#onPage = onPage
  }

  push(bytes: Uint8Array) {
    for (const { name, data } of this.#parser.push(bytes)) {
      if (name === "data") this.#data += data
      if (name === "control") this.#control(parseObject(data) ?? {})
    }
  }

  #control({ streamNextOffset, streamClosed }: Record<string, unknown>) {
    if (typeof streamNextOffset !== "string") return
    this.#onPage(this.#data, streamNextOffset, streamClosed === true)
    this.#data = ""
  }
}

/**
 * Passes on the text of a page, and all that follows. Resolves when the stream is closed or the
 * signal is aborted.
 */
export async function follow(incarnation: Incarnation, page: Start, options: Options) {
  try {
    await new Follower(incarnation, options).run(page)
  } catch (error) {
    if (!options.signal.aborted) throw error
  }
}
