// Sends the requests of a reader, until it is finished or cancelled, or the server refuses.

import { nameOf, renewed, type Stream } from "../core/credentials.ts"
import { EventParser, type ServerEvent } from "../core/events.ts"
import { Exchange, networkError } from "../core/exchange.ts"
import { Failure } from "../core/failure.ts"
import { isControlFlow } from "../core/foreign.ts"
import type { Reply } from "../core/reply.ts"
import { refusal } from "../core/request.ts"
import { Retries } from "../core/retry.ts"
import { host } from "../core/host.ts"
import { sleep } from "../core/time.ts"
import { Detour, QUERY_ADVICE, explained, type StreamFailure } from "./error.ts"
import type { Report } from "./status.ts"
import type { ReadOptions } from "./types.ts"

/** Why a request has ended early, if it has. */
export type Setback = StreamFailure | Detour | undefined
export type Verdict = { failure: Setback; mayRetry?: boolean }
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
  end: (failure: Setback, hasResponse: boolean, isInsideEvent: boolean) => Verdict
}

/** Three keep-alive comments of the server. */
const IDLE_MS = 45_000
/** Twice this time still fits into a timer. */
const LONGEST_IDLE_MS = 1e9

/** A live read that ends sooner, and without data, has not waited, as during a shutdown. */
const SHORT_MS = 250

/** The signals of React Native have neither this method nor a reason. */
function throwIfAborted(signal: AbortSignal | undefined) {
  if (!signal?.aborted) return
  throw signal.reason ?? Object.assign(new Error("The read was aborted."), { name: "AbortError" })
}

class Session<Batch> {
  #reader
  #stream
  #signal
  #idleMs
  #report
  #retries
  #exchange: Exchange | undefined
  /** Ends the current request, and the pause after it. */
  #interruption = new AbortController()

  constructor(reader: Reader<Batch>, stream: Stream, options: ReadOptions, report: Report) {
    const { signal, idleTimeout = IDLE_MS } = options
    // No retry can correct these.
    if (typeof reader.offset !== "string") throw new TypeError("`offset` must be a string")
    if (!(idleTimeout > 0)) throw new TypeError("`idleTimeout` must be milliseconds above 0")
    this.#reader = reader
    this.#stream = stream
    this.#signal = signal
    this.#idleMs = Math.min(idleTimeout, LONGEST_IDLE_MS)
    this.#report = report
    this.#retries = new Retries(stream)
  }

  async *run(): AsyncGenerator<Batch, void, undefined> {
    const signal = this.#signal
    // After a change of networks, the old connection is usually dead without an error.
    const interrupt = () => {
      this.#interruption.abort()
      this.#exchange?.close()
    }
    signal?.addEventListener("abort", interrupt)
    host.addEventListener?.("online", interrupt)
    try {
      while (!this.#reader.isFinished) {
        throwIfAborted(signal)
        this.#interruption = new AbortController()
        const pauseMs = yield* this.#attempt()
        if (pauseMs && !this.#reader.isFinished) await sleep(pauseMs, this.#interruption.signal)
      }
    } finally {
      signal?.removeEventListener("abort", interrupt)
      host.removeEventListener?.("online", interrupt)
    }
  }

  /** Yields the batches of one request, and returns the pause before the next one. */
  async *#attempt(): AsyncGenerator<Batch, number, undefined> {
    const reader = this.#reader
    const exchange = (this.#exchange = new Exchange(this.#idleMs))
    const parser = new EventParser()
    const { offset } = reader
    let began = 0
    let plan: Plan | undefined
    let reply: Reply | undefined
    let failure: Setback
    try {
      this.#stream = await renewed(this.#stream, exchange)
      const url = new URL(this.#stream.url)
      plan = reader.prepare(url.searchParams, this.#idleMs)
      began = performance.now()
      reply = await this.#send(exchange, url, plan)
      if (plan.hasEvents && reply.status === 200) {
        reader.beginEvents?.(reply)
      } else {
        const batch = reader.takePage(reply.headers, reply.bytes)
        this.#report()
        if (batch) yield batch
      }
      for (let bytes; (bytes = await exchange.read());) {
        this.#report()
        for (const event of parser.push(bytes)) {
          throwIfAborted(this.#signal)
          const batch = reader.takeEvent(event)
          if (batch) yield batch
          if (reader.isFinished) return 0
        }
        // The server sends whole events, but a proxy may hold the rest until its buffer is full.
        if (parser.isInsideEvent) exchange.expectWithin(plan.firstByteMs)
      }
    } catch (thrown) {
      throwIfAborted(this.#signal)
      failure = this.#describe(thrown, exchange.hasResponse)
    } finally {
      exchange.close()
    }
    const { hasResponse } = exchange
    const verdict = plan ? reader.end(failure, hasResponse, parser.isInsideEvent) : { failure }
    if (verdict.failure instanceof Detour) return this.#pauseAfter(undefined)
    const isLive = hasResponse && plan?.isLive
    const hasWaited = isLive && performance.now() - began >= SHORT_MS && !verdict.failure?.status
    const isHealthy = hasWaited || (reply && reader.offset !== offset)
    if (isHealthy) this.#retries.reset()
    if (verdict.failure) return this.#pauseAfter(verdict.failure, verdict.mayRetry)
    // A live read that has ended at once must not be repeated at once.
    return this.#pauseAfter(undefined, isLive && !isHealthy)
  }

  async #send(exchange: Exchange, url: URL, { hasEvents, accept, firstByteMs }: Plan) {
    const stream = { ...this.#stream, url: url.href }
    // The first request tells Next.js that a page is dynamic.
    this.#stream = { ...this.#stream, isBackground: true }
    const outgoing = { method: "GET", headers: { ...(accept && { accept }) }, isLive: hasEvents }
    const reply = await exchange.send(stream, outgoing, firstByteMs)
    if (!reply.ok) throw refusal(stream, "GET", reply)
    return reply
  }

  /**
   * Reports a failure that is retried, and throws one that is final.
   * @param mustPause whether to pause and retry, whatever the outcome was
   */
  #pauseAfter(failure: StreamFailure | undefined, mustPause?: boolean) {
    const pauseMs = mustPause ? this.#retries.pause(failure) : this.#retries.after(failure)
    if (pauseMs === undefined) throw failure
    if (failure) this.#report(failure)
    return pauseMs
  }

  #describe(thrown: unknown, hasResponse: boolean): Setback {
    if (this.#interruption.signal.aborted || thrown instanceof Detour) return new Detour()
    const failure = thrown instanceof Failure ? thrown : brokenOff(thrown)
    if (isControlFlow(failure.cause)) throw failure.cause
    const subject = `Cannot read ${nameOf(this.#stream)}`
    if (failure.details.foreign) return unexpected(failure, failure.details.foreign).about(subject)
    // Browsers do not tell scripts why a request has failed.
    if (host.document && failure.cause instanceof TypeError && !hasResponse)
      return failure.about(subject, `${failure.message} (check the network, the URL and CORS)`)
    return explained(failure, subject)
  }
}

/** The failure of a response that has broken off, or is malformed. */
const brokenOff = (cause: unknown) =>
  new Failure("unavailable", networkError(cause).reason, { cause })

/**
 * The failure for a response that has not passed as the server's own. A page or a listing in place of
 * events is the server's answer to a request without its query, so no retry helps.
 */
function unexpected({ message, details }: Failure, { ok, status, headers }: Reply): StreamFailure {
  if (!ok || !(headers.has("stream-next-offset") || headers.has("stream-extensions")))
    return new Failure("unavailable", message, { ...details, status })
  const reason = `the response is a page or a listing that was not requested. ${QUERY_ADVICE}`
  return new Failure("refused", reason, { status })
}

/** Yields the batches of a reader, and throws a failure if the server refuses. */
export const read = <Batch>(
  reader: Reader<Batch>,
  stream: Stream,
  options: ReadOptions,
  report: Report,
) => new Session(reader, stream, options, report).run()
