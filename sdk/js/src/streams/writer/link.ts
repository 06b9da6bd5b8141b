// A writer's way to its stream: the current credentials, and what follows a failed request.

import { identityOf, nameOf, parseUrl, streamAt, type Stream } from "../../core/credentials.ts"
import { Failure } from "../../core/failure.ts"
import type { Reply } from "../../core/reply.ts"
import { refusal, request, type Init } from "../../core/request.ts"
import { Retries } from "../../core/retry.ts"
import { explained, type StreamErrorCode, type StreamFailure } from "../error.ts"
import { statusReporter } from "../status.ts"
import type { Renewable } from "../types.ts"
import type { WriterOptions } from "./types.ts"

const REQUEST_MS = 30_000
/** It still fits into a timer. */
const LONGEST_REQUEST_MS = 2e9

/** Time for which shared requests reuse the results of the functions `url` and `headers`. */
export const FRESH_MS = 1000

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

/**
 * A query may be a credential. Without a parameter it is rather the end of a name, and writers of
 * different names would share a stream.
 */
function streamUrl(url: string | URL) {
  const href = parseUrl(url)
  if (/^[^?]*\?[^=]*$/.test(href))
    throw new TypeError("the query of `url` has no `name=value`. In a name, write `?` as `%3F`")
  return href
}

export class Link {
  #renew
  #report
  #retries
  #renewedAt = -Infinity
  #aborter = new AbortController()
  /** Aborted when the writer ends. */
  signal = this.#aborter.signal
  /** It is replaced when the address or the credentials change. */
  stream: Stream

  constructor(url: Renewable<string | URL>, options: WriterOptions, finalProblems?: string[]) {
    const { onStatus, requestTimeout = REQUEST_MS } = options
    if (!(requestTimeout > 0)) throw new TypeError("`requestTimeout` must be milliseconds above 0")
    const given = { ...streamAt(url, options, streamUrl), finalProblems }
    this.#renew = given.renew
    this.#report = statusReporter(onStatus)
    this.#retries = new Retries(given)
    this.stream = {
      ...given,
      limitMs: Math.min(requestTimeout, LONGEST_REQUEST_MS),
      renew: given.renew && (() => this.renew()),
    }
  }

  /** Whether a shared request may use `stream` as it is. */
  get isFresh() {
    return !this.stream.renew || performance.now() - this.#renewedAt < FRESH_MS
  }

  /** Calls the functions `url` and `headers`. */
  async renew() {
    const changes = await this.#renew?.()
    const old = this.stream
    const stream = { ...old, ...changes }
    if (stream.url !== old.url || identityOf(stream) !== identityOf(old)) this.stream = stream
    this.#renewedAt = performance.now()
    return this.stream
  }

  /**
   * Repeats a request until it succeeds, or the server sends a status of `accept`. Throws any other
   * refusal.
   */
  async request(init: Init) {
    const report = (failure: Failure) => this.#report(this.explain(failure))
    try {
      const reply = await request(this.stream, { ...init, signal: this.signal }, report)
      this.succeed()
      return reply
    } catch (error) {
      throw error instanceof Failure ? this.explain(error) : error
    }
  }

  /** Notes that the server has answered. */
  succeed() {
    this.#retries.reset()
    this.#report()
  }

  /** Returns the pause before the next attempt of an append, or nothing if the failure is final. */
  pauseAfter(failure: StreamFailure) {
    this.#renewedAt = -Infinity
    const pauseMs = this.#retries.after(failure)
    if (pauseMs !== undefined) this.#report(failure)
    return pauseMs
  }

  /** What the failure of a request means for a writer. */
  explain(failure: Failure): StreamFailure {
    const general = explained(failure, this.#subject)
    const { reply } = failure.details
    if (!reply || general.code === "unavailable") return general
    return general.as(codeOf(reply) ?? (general.code === "not_found" ? "deleted" : general.code))
  }

  /** The failure for a response of `accept` that the writer cannot use. */
  refusal(reply: Reply) {
    return this.explain(refusal(this.stream, "POST", reply))
  }

  failure(code: StreamErrorCode, reason: string) {
    return new Failure(code, reason).about(this.#subject)
  }

  reworded(failure: StreamFailure, reason: string) {
    return failure.about(this.#subject, reason)
  }

  get #subject() {
    return `Cannot write ${nameOf(this.stream)}`
  }

  /** Ends the current request, unless it is shared. */
  abort(reason?: unknown) {
    this.#aborter.abort(reason)
  }
}
