// The requests of a worker. `work` and reads are sent once: a hidden retry would leave the start of a
// lease unknown, or let one stream delay the others.

import { parseUrl, streamAt, type Stream } from "../../core/credentials.ts"
import { Failure, hasProblem } from "../../core/failure.ts"
import type { Reply, ReplyHeaders } from "../../core/reply.ts"
import { attempt, type Init } from "../../core/request.ts"
import { ENDLESS, retry } from "../../core/retry.ts"
import { membersOf, toJson } from "../../core/text.ts"
import { JSON_TYPE, NO_BYTES } from "../content.ts"
import { Detour, explained, type StreamFailure } from "../error.ts"
import { OneStream } from "../one.ts"
import type { Report } from "../status.ts"
import type { Batch } from "../types.ts"
import { urlOf } from "./names.ts"
import type { Subscription as Configuration, WorkOptions } from "./types.ts"
import type { Grant, Page, WorkRequest, WorkResponse } from "./wire.ts"

/** One page of a stream, and the offset after it. */
type Progress = { batch: Batch | undefined; offset: string }

const SUBSCRIPTION_URL = /^(.+?)\/__ds\/subscriptions\/[^/?#]+$/
const JSON_HEADERS = { "content-type": "application/json" }

/** The server answers a tenant as it answers a wrong path, and no retry cures either. */
const NO_SUBSCRIPTIONS =
  "404 the server offers no subscriptions here. A key with a tenant cannot use them, so give the " +
  "worker a key without a tenant. Otherwise check the URL"

const NO_HOLDS = "the server is too old for this worker. Upgrade it"
const NO_IDLE = "the server is too old for `untilIdle`. Upgrade it"

const utf8 = new TextEncoder()

export class Subscription {
  /** The URL of the server's streams. */
  base
  #url
  /** The subscription, whose credentials apply to all requests. */
  #access: Stream

  constructor(url: string | URL, options: WorkOptions) {
    const [whole, base] = SUBSCRIPTION_URL.exec(parseUrl(url)) ?? []
    if (!whole || /[?#]/.test(whole))
      throw new TypeError("`url` must end with /__ds/subscriptions/ID, and have no query")
    this.#url = whole
    this.base = base
    this.#access = { ...streamAt(whole, options), isBackground: true }
  }

  /** Tries until the subscription exists, or the server refuses. */
  async create(configuration: Configuration, signal: AbortSignal, onRetry: Report) {
    const { pattern, streams, lease, from = "empty" } = configuration
    const body = JSON.stringify({ type: "pull-wake", pattern, streams, from, lease_ttl_ms: lease })
    const init = { method: "PUT", headers: JSON_HEADERS, body, result: "id", signal }
    await retry(ENDLESS, () => this.#send(this.#url, init), { signal, onRetry })
  }

  /** Returns nothing if the server has ended the request without an answer. */
  async work(request: WorkRequest, limitMs: number, signal: AbortSignal) {
    const url = `${this.#url}/work`
    const init = { method: "POST", headers: JSON_HEADERS, body: toJson(request), result: "held" }
    const reply = await this.#send(url, { ...init, limitMs, signal })
    if (reply instanceof Failure) return reply
    if (reply.status === 204) return undefined
    const response = reply.json()
    return isWorkResponse(response) ? response : malformed(`POST ${url}`)
  }

  /**
   * Throws if the server never reports `idle`. The same release has added `runnable` to the backlog.
   * Returns whether the server has answered.
   */
  async checkReportsIdle(signal: AbortSignal) {
    const url = `${this.#url}/backlog`
    const init = { method: "GET", query: { limit: "1" }, result: "backlog", signal }
    const reply = await this.#send(url, init)
    if (reply instanceof Failure) return false
    if ("runnable" in membersOf(reply.json()?.backlog)) return true
    throw new Failure("refused", NO_IDLE).about(`GET ${url}`)
  }

  /** Returns the page that a grant carries, if that is usable without a request. */
  unpack({ batch: page, offset }: Grant): Progress | undefined {
    if (!page) return undefined
    const reader = new OneStream({ offset })
    try {
      const batch = JSON_TYPE.test(page.content_type)
        ? reader.takePage(headersOf(page), NO_BYTES, page.body)
        : reader.takePage(headersOf(page), utf8.encode(page.body))
      return { batch, offset: reader.offset }
    } catch {
      // `read` looks back for the beginning of a character, and describes any other problem.
      return undefined
    }
  }

  /** Reads the page at the offset of a grant. */
  async read(grant: Grant, pageSize: number, signal: AbortSignal) {
    const url = urlOf(this.base, grant.stream)
    const reader = new OneStream({ offset: grant.offset })
    // Text that begins inside a character takes further requests.
    for (;;) {
      const parameters = new URLSearchParams()
      reader.prepare(parameters, 0)
      const isPage = parameters.get("offset") === grant.offset
      if (isPage) {
        parameters.set("page-size", `${pageSize}`)
        parameters.set("whole-lines", "true")
      }
      const query = Object.fromEntries(parameters)
      const reply = await this.#send(url, { method: "GET", query, signal })
      try {
        if (reply instanceof Failure) throw reply
        const batch = reader.takePage(reply.headers, reply.bytes)
        if (isPage) return { batch, offset: reader.offset } satisfies Progress
      } catch (cause) {
        const isKnown = cause instanceof Failure || cause instanceof Detour
        const { failure } = reader.end(
          isKnown ? cause : malformed(`GET ${url}`, cause),
          true,
          false,
        )
        if (failure instanceof Failure) return failure
      }
    }
  }

  async #send(url: string, init: Init): Promise<Reply | StreamFailure> {
    const outcome = await attempt({ ...this.#access, url }, init)
    if (!(outcome instanceof Failure)) return outcome
    const subject = `${init.method} ${url}`
    const error = explained(outcome, subject)
    if (!url.startsWith(this.#url)) return error
    if (hasProblem(error, "subscription_not_found")) return error.as("not_found")
    if (hasProblem(error, "not_found")) return error.as("refused").about(subject, NO_SUBSCRIPTIONS)
    if (lacksHolds(error)) return error.as("refused").about(subject, NO_HOLDS)
    return error
  }
}

/** Such a server lacks the route `work`, or the member `from`, `begun` or `pause_ms`. */
const lacksHolds = (error: StreamFailure) =>
  hasProblem(error, "reserved_name") ||
  (hasProblem(error, "invalid_request") &&
    /no member "from"|\b(begun|pause_ms)\b/.test(error.message))

const isWorkResponse = (body: Partial<WorkResponse> | undefined): body is WorkResponse =>
  typeof body?.lease_ms === "number" && Array.isArray(body.held) && Array.isArray(body.granted)

function headersOf(page: Page): ReplyHeaders {
  const values: Record<string, string> = {
    "content-type": page.content_type,
    "stream-next-offset": page.next_offset,
    "stream-up-to-date": `${page.up_to_date}`,
    "stream-closed": `${page.closed}`,
  }
  return {
    get: (name) => values[name] ?? null,
    has: (name) => name in values,
    keys: () => Object.keys(values),
  }
}

const malformed = (subject: string, cause?: unknown): StreamFailure =>
  new Failure("unavailable", `${subject}: the response is malformed`, { status: 200, cause })
