// A writer's way to its stream: the current credentials, and what follows a failed request.

import type { Failure } from "../../client/error.ts"
import type { Reply } from "../../client/exchange.ts"
import { isControlFlow } from "../../client/foreign.ts"
import { attempt, type Init, type Stream } from "../../client/request.ts"
import { sleep } from "../../client/time.ts"
import { parseUrl, renew } from "../arguments.ts"
import { StreamError, errorOf, type StreamErrorCode } from "../error.ts"
import { Retries, retryAfterMs } from "../retries.ts"
import { statusReporter } from "../status.ts"
import type { ReadOptions, Renewable } from "../types.ts"
import type { WriterOptions } from "./types.ts"

const REQUEST_MS = 30_000
/** It still fits into a timer. */
const LONGEST_REQUEST_MS = 2e9

/** Time for which shared requests reuse the results of the functions `url` and `headers`. */
export const FRESH_MS = 1000

/** Statuses that other servers of the protocol send in plain text, but so may a proxy. */
const AMBIGUOUS = [400, 409, 412]

/**
 * The meaning of a refusal for a writer, if it differs from that for a reader. Other servers send
 * no error codes, so headers decide.
 */
function codeOf({ status, headers, problem }: Reply): StreamErrorCode | undefined {
  if (status === 403 && headers.has("producer-epoch")) return "superseded"
  if (status === 409 && headers.has("stream-closed")) return "closed"
  // With the last two, the server has forgotten what it had acknowledged.
  if (status === 412 || headers.has("producer-expected-seq") || problem === "epoch_not_at_zero")
    return "replaced"
  return status === 413 ? "too_large" : undefined
}

const normalized = (headers: ReadOptions["headers"]) =>
  Object.fromEntries(new Headers(headers as Headers))

/**
 * A query may be a credential. Without a parameter it is rather the end of a name, and writers of
 * different names would share a stream.
 */
function streamUrl(url: string | URL) {
  const { href } = parseUrl(url)
  if (/^[^?]*\?[^=]*$/.test(href))
    throw new TypeError("the query of `url` has no `name=value`. In a name, write `?` as `%3F`")
  return href
}

export class Link {
  #url
  #headers
  #report
  #retries = new Retries()
  #renewedAt = -Infinity
  #aborter = new AbortController()
  /** The settings of each single request. */
  init = { isEndless: true, signal: this.#aborter.signal }
  /** Whether the server is known to be Streamkeeper, whose refusals all have an error code. */
  hasErrorCodes = false
  /** It is replaced when the address or the credentials change. */
  stream: Stream

  constructor(
    url: Renewable<string | URL>,
    { headers, credentials, onStatus, requestTimeout = REQUEST_MS }: WriterOptions,
  ) {
    if (!(requestTimeout > 0)) throw new TypeError("`requestTimeout` must be milliseconds above 0")
    this.#url = url
    this.#headers = headers
    this.#report = statusReporter(onStatus)
    const isFixed = typeof url !== "function" && typeof headers !== "function"
    this.stream = {
      url: typeof url === "function" ? "the stream" : streamUrl(url),
      headers: typeof headers === "function" ? {} : normalized(headers),
      credentials,
      retryMs: Infinity,
      limitMs: Math.min(requestTimeout, LONGEST_REQUEST_MS),
      renew: isFixed ? undefined : () => this.renew(),
    }
  }

  /** Whether a shared request may use `stream` as it is. */
  get isFresh() {
    return !this.stream.renew || performance.now() - this.#renewedAt < FRESH_MS
  }

  /** Calls the functions `url` and `headers`. */
  async renew() {
    const url = streamUrl(await renew(this.#url))
    const headers = normalized(await renew(this.#headers))
    const { stream } = this
    if (url !== stream.url || JSON.stringify(headers) !== JSON.stringify(stream.headers))
      this.stream = { ...stream, url, headers }
    this.#renewedAt = performance.now()
    return this.stream
  }

  /**
   * Repeats a request until it succeeds, or the server sends a status of `accept`. Throws any other
   * refusal.
   */
  async request({ accept, ...init }: Init) {
    const { signal } = this.#aborter
    for (;;) {
      const outcome = await attempt(this.stream, { ...init, ...this.init })
      if (signal.aborted) throw signal.reason
      if (!(outcome instanceof Error)) return this.succeed(outcome)
      if (isControlFlow(outcome.cause)) throw outcome.cause
      const { reply } = outcome
      const error = this.explain(outcome)
      if (reply && error.code !== "unavailable" && accept?.includes(reply.status))
        return this.succeed(reply)
      await sleep(this.pauseAfter(error, outcome), signal)
    }
  }

  /** Notes that the server has answered. */
  succeed<Answer>(answer: Answer) {
    this.#retries.after({ hasAdvanced: true, lastedMs: 0, retryAfterMs: 0 })
    this.#report()
    return answer
  }

  /**
   * Returns the pause before the next attempt, or throws the error if it is final.
   * @param failure its origin
   */
  pauseAfter(error: StreamError, { reply, retryAfter }: Failure) {
    this.#renewedAt = -Infinity
    const header = reply?.headers.get("retry-after") ?? String(retryAfter)
    const next = this.#retries.after({
      failure: error,
      hasAdvanced: false,
      lastedMs: 0,
      retryAfterMs: retryAfterMs(header, Date.now()),
    })
    if (next.error) this.#report(next.error)
    return next.pauseMs
  }

  explain({ reply, message, status, cause }: Failure) {
    if (!reply || this.#isFromProxy(reply) || reply.status >= 500)
      return this.error("unavailable", message, { status, cause })
    return this.refusal(reply)
  }

  refusal(reply: Reply) {
    const { code, message, status } = errorOf(reply)
    return this.error(codeOf(reply) ?? (code === "not_found" ? "deleted" : code), message, {
      status,
    })
  }

  error(...[code, message, details]: ConstructorParameters<typeof StreamError>) {
    // The query may contain a credential.
    return new StreamError(
      code,
      `Cannot write ${this.stream.url.split("?")[0]}: ${message}`,
      details,
    )
  }

  #isFromProxy({ status, headers, problem }: Reply) {
    if (!AMBIGUOUS.includes(status)) return false
    const type = headers.get("content-type") ?? ""
    if (problem && type.startsWith("application/problem+json")) return false
    return this.hasErrorCodes || type.startsWith("text/html")
  }

  /** Ends the current request, unless it is shared. */
  abort(reason?: unknown) {
    this.#aborter.abort(reason)
  }
}
