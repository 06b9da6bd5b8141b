// Sends the requests of a reader, until it is finished or cancelled, or the server refuses.

import { EventParser, type ServerEvent } from "../client/events.ts"
import { Exchange, NotFromServer, type Outgoing, type Reply } from "../client/exchange.ts"
import { isControlFlow } from "../client/foreign.ts"
import { sleep } from "../client/time.ts"
import { parseUrl, renew } from "./arguments.ts"
import { Detour, StreamError, errorOf, errorOfUnexpected } from "./error.ts"
import { Retries, retryAfterMs } from "./retries.ts"
import { statusReporter } from "./status.ts"
import type { ReadOptions as Options, Renewable } from "./types.ts"

type Address = Renewable<string | URL>
export type Failure = StreamError | Detour | undefined
export type Verdict = { failure: Failure; mayRetry?: boolean }
export type Plan = { firstByteMs: number; isLive?: boolean; hasEvents?: boolean; accept?: string }

export interface Reader<Batch> {
  offset: string
  isFinished: boolean
  /** Completes the query of the next request. */
  prepare: (query: URLSearchParams, idleMs: number) => Plan
  /** May throw a `Detour`. */
  beginEvents?: (reply: Reply) => void
  takePage: (headers: Reply["headers"], body: Uint8Array) => Batch | undefined
  takeEvent: (event: ServerEvent) => Batch | undefined
  /** Learns how a request has ended, and interprets it. */
  end: (failure: Failure, hasResponse: boolean, isInsideEvent: boolean) => Verdict
}

/** Three keep-alive comments of the server. */
const IDLE_MS = 45_000
/** Twice this time still fits into a timer. */
const LONGEST_IDLE_MS = 1e9

/** Outside of browsers, most of these members are missing. */
const scope: Record<string, any> = globalThis

/** The signals of React Native have neither this method nor a reason. */
function throwIfAborted(signal: AbortSignal | undefined) {
  if (!signal?.aborted) return
  throw signal.reason ?? Object.assign(new Error("The read was aborted."), { name: "AbortError" })
}

class Session<Batch> {
  #reader
  #url
  #options
  #idleMs
  #retries = new Retries()
  #exchange: Exchange | undefined
  #pause: AbortController | undefined
  #plan: Plan | undefined
  /** The URL without its query, which may contain a credential. */
  #name = "the stream"
  #report

  constructor(reader: Reader<Batch>, url: Address, options: Options) {
    const { headers, idleTimeout = IDLE_MS } = options
    // No retry can correct these.
    if (typeof url !== "function") parseUrl(url)
    if (typeof headers !== "function") new Headers(headers)
    if (typeof reader.offset !== "string") throw new TypeError("`offset` must be a string")
    if (!(idleTimeout > 0)) throw new TypeError("`idleTimeout` must be milliseconds above 0")
    this.#reader = reader
    this.#url = url
    this.#options = options
    this.#report = statusReporter(options.onStatus)
    this.#idleMs = Math.min(idleTimeout, LONGEST_IDLE_MS)
  }

  async *run(): AsyncGenerator<Batch, void, undefined> {
    const { signal } = this.#options
    // After a change of networks, the old connection is usually dead without an error.
    const interrupt = () => {
      this.#exchange?.close(new Detour())
      this.#pause?.abort()
    }
    signal?.addEventListener("abort", interrupt)
    scope.addEventListener?.("online", interrupt)
    try {
      while (!this.#reader.isFinished) {
        throwIfAborted(signal)
        this.#pause = new AbortController()
        const pauseMs = yield* this.#attempt()
        if (pauseMs && !this.#reader.isFinished) await sleep(pauseMs, this.#pause.signal)
      }
    } finally {
      signal?.removeEventListener("abort", interrupt)
      scope.removeEventListener?.("online", interrupt)
    }
  }

  /** Yields the batches of one request, and returns the pause before the next one. */
  async *#attempt(): AsyncGenerator<Batch, number, undefined> {
    const { signal } = this.#options
    const reader = this.#reader
    const exchange = (this.#exchange = new Exchange(this.#idleMs))
    const parser = new EventParser()
    const { offset } = reader
    let began = performance.now()
    let failure: Failure
    this.#plan = undefined
    let reply: Reply | undefined
    try {
      const { url, outgoing, firstByteMs } = await this.#prepare(exchange)
      began = performance.now()
      reply = await exchange.send(url.href, outgoing, firstByteMs)
      if (!reply.ok) throw errorOf(reply)
      if (outgoing.isLive && reply.status === 200) {
        reader.beginEvents?.(reply)
      } else {
        const batch = reader.takePage(reply.headers, reply.bytes)
        this.#report()
        if (batch) yield batch
      }
      for (let bytes; (bytes = await exchange.read());) {
        this.#report()
        for (const event of parser.push(bytes)) {
          throwIfAborted(signal)
          const batch = reader.takeEvent(event)
          if (batch) yield batch
          if (reader.isFinished) return 0
        }
        // The server sends whole events, but a proxy may hold the rest until its buffer is full.
        if (parser.isInsideEvent) exchange.expectWithin(firstByteMs)
      }
    } catch (cause) {
      throwIfAborted(signal)
      if (isControlFlow(cause)) throw cause
      failure = this.#describe(cause)
    } finally {
      exchange.close()
    }
    const { headers } = exchange
    const { pauseMs, error } = this.#retries.after({
      ...(this.#plan ? reader.end(failure, Boolean(headers), parser.isInsideEvent) : { failure }),
      isLive: Boolean(headers && Object(this.#plan).isLive),
      hasAdvanced: Boolean(reply?.ok) && reader.offset !== offset,
      lastedMs: performance.now() - began,
      retryAfterMs: retryAfterMs(headers?.get("retry-after"), Date.now()),
    })
    if (error) this.#report(error)
    return pauseMs
  }

  async #prepare(exchange: Exchange) {
    const { headers: given, credentials } = this.#options
    try {
      const url = parseUrl(await exchange.wait(renew(this.#url)))
      this.#name = url.origin + url.pathname
      const configured = Object.fromEntries(new Headers(await exchange.wait(renew(given))))
      this.#plan = this.#reader.prepare(url.searchParams, this.#idleMs)
      const { firstByteMs, hasEvents, accept } = this.#plan
      const outgoing: Outgoing = {
        method: "GET",
        configured,
        headers: {
          // Node.js needs more time to decompress than to parse. Browsers ignore this header.
          "accept-encoding": configured["accept-encoding"] ?? "identity",
          ...(accept && { accept }),
        },
        credentials,
        // A browser's cache may hold the pages of an earlier stream with this name.
        cache: "no-store",
        isLive: hasEvents,
        isEndless: true,
      }
      return { url, outgoing, firstByteMs }
    } catch (cause) {
      if (cause instanceof Detour || isControlFlow(cause)) throw cause
      const message = `the function \`url\` or \`headers\` has failed: ${cause}`
      throw new StreamError("unavailable", message, { cause })
    }
  }

  #describe(cause: unknown) {
    if (cause instanceof Detour) return cause
    const { message, code } = Object(Object(cause).cause ?? cause)
    // Browsers do not tell scripts why a request has failed.
    const isVague = scope.document && cause instanceof TypeError && !this.#exchange?.headers
    const reason = `${message || code}${isVague ? " (check the network, the URL and CORS)" : ""}`
    let error
    if (cause instanceof StreamError) error = cause
    else if (cause instanceof NotFromServer) error = errorOfUnexpected(cause)
    else error = new StreamError("unavailable", reason, { cause })
    error.message = `Cannot read ${this.#name}: ${error.message}`
    return error
  }
}

export const read = <Batch>(reader: Reader<Batch>, url: Address, options: Options) =>
  new Session(reader, url, options).run()
