// The requests of a worker. Each is sent once: a hidden retry would leave the start of a lease
// unknown, or let one stream delay the others.

import { parseUrl, streamAt, type Stream } from "../../core/credentials.ts"
import { Failure, hasCode, hasProblem } from "../../core/failure.ts"
import type { Reply } from "../../core/reply.ts"
import { attempt, type Init } from "../../core/request.ts"
import { membersOf } from "../../core/text.ts"
import { Detour, explained, type StreamFailure } from "../error.ts"
import { OneStream } from "../one.ts"
import { read } from "../read.ts"
import type { Report } from "../status.ts"
import type { Subscription as Configuration, WorkOptions } from "./types.ts"

export type Item = { path: string; acked_offset: string; tail_offset: string; has_pending: boolean }
export type Claimed = {
  wake_id: string
  generation: number
  token: string
  lease_ttl_ms: number
  streams: Item[]
}

/** `refusal` is the protocol's code, such as `FENCED`. */
type Outcome =
  | { reply: Reply; error?: undefined; refusal?: undefined }
  | { reply?: undefined; error: StreamFailure; refusal?: unknown }

const SUBSCRIPTION_URL = /^(.+?)\/__ds\/subscriptions\/[^/?#]+$/
const JSON_TYPE = { "content-type": "application/json" }

/** Workers need only the newest wake. */
const KEPT_WAKES = "1000"

/** The server answers a tenant as it answers a wrong path, and no retry cures either. */
const NO_SUBSCRIPTIONS =
  "404 the server offers no subscriptions here. A key with a tenant cannot use them, so give the " +
  "worker a key without a tenant. Otherwise check the URL"

export class Subscription {
  #url
  #base
  /** The subscription, whose credentials apply to all requests. */
  #access: Stream

  constructor(url: string | URL, options: WorkOptions) {
    const [whole, base] = SUBSCRIPTION_URL.exec(parseUrl(url)) ?? []
    if (!whole || /[?#]/.test(whole))
      throw new TypeError("`url` must end with /__ds/subscriptions/ID, and have no query")
    this.#url = whole
    this.#base = base
    this.#access = { ...streamAt(whole, options), isBackground: true }
  }

  async create({ pattern, streams, wakeStream, lease }: Configuration, signal: AbortSignal) {
    await this.#ensureWakeStream(wakeStream, signal)
    const body = JSON.stringify({
      type: "pull-wake",
      pattern,
      streams,
      wake_stream: wakeStream,
      lease_ttl_ms: lease,
    })
    const init = { method: "PUT", headers: JSON_TYPE, body, result: "id", signal }
    const { error } = await this.#send(this.#url, init)
    if (error) throw error
  }

  /** It looks first, because a worker may lack the grant `create`. */
  async #ensureWakeStream(name: string, signal: AbortSignal) {
    const url = this.#urlOf(name)
    const look = () => this.#send(url, { method: "GET", query: { offset: "now" }, signal })
    let found = await look()
    if (found.error?.code === "not_found") {
      const headers = { ...JSON_TYPE, "stream-retention-max-messages": KEPT_WAKES }
      const { error } = await this.#send(url, { method: "PUT", headers, signal })
      if (error && error.status !== 409) throw error
      found = await look()
    }
    if (found.error) throw found.error
    if (!found.reply.headers.get("content-type")?.startsWith("application/json"))
      throw new Failure("refused", `the wake stream ${url} must be a JSON stream`)
  }

  /** Yields at once, and then after each wake. It ends only with an error. */
  async *wakes(signal: AbortSignal, report: Report) {
    const query = { limit: "1" }
    const found = await this.#send(this.#url, { method: "GET", query, result: "id", signal })
    if (found.error) throw found.error
    const name = found.reply.json()?.wake_stream
    if (typeof name !== "string")
      throw new Failure("refused", `${this.#url} delivers by webhook, so it has no workers`)
    const stream = { ...this.#access, url: this.#urlOf(name) }
    try {
      yield* read(new OneStream({ offset: "now" }), stream, { signal }, report)
    } catch (error) {
      const hasLostWakes = error instanceof Failure && hasCode(error, "trimmed", "replaced")
      // The next claim finds the work of all lost wakes.
      throw hasLostWakes ? error.as("unavailable") : error
    }
    throw new Failure("closed", `the wake stream ${this.#urlOf(name)} was closed`)
  }

  /**
   * Returns nothing if there is no work, or another worker has it. A wake announces further work.
   */
  async claim(worker: string, signal: AbortSignal) {
    const body = JSON.stringify({ worker })
    const init = { method: "POST", headers: JSON_TYPE, body, result: "token", signal }
    const { reply, error, refusal } = await this.#send(`${this.#url}/claim`, init)
    if (refusal === "NO_PENDING_WORK" || refusal === "ALREADY_CLAIMED") return undefined
    if (error) throw error
    return reply.json() as Claimed
  }

  /** @param offsets by stream */
  acknowledge(
    { wake_id, generation, token }: Claimed,
    offsets: [string, string][],
    done: boolean,
    signal: AbortSignal,
  ) {
    const acks = offsets.map(([stream, offset]) => ({ stream, offset }))
    const body = JSON.stringify({ wake_id, generation, acks, done })
    const headers = { ...JSON_TYPE, authorization: `Bearer ${token}` }
    return this.#send(`${this.#url}/ack`, { method: "POST", headers, body, result: "ok", signal })
  }

  /** Reads the next page of a stream. Returns nothing if it contains no news. */
  async read(name: string, reader: OneStream, signal: AbortSignal) {
    const url = this.#urlOf(name)
    // Text that begins inside a character takes further requests.
    for (const { offset } = reader; reader.offset === offset;) {
      const parameters = new URLSearchParams()
      if (reader.prepare(parameters, 0).isLive) break
      const query = Object.fromEntries(parameters)
      const { reply, error } = await this.#send(url, { method: "GET", query, signal })
      try {
        if (error) throw error
        const batch = reader.takePage(reply.headers, reply.bytes)
        if (batch) return batch
      } catch (cause) {
        const isKnown = cause instanceof Failure || cause instanceof Detour
        const thrown = isKnown ? cause : malformed(url, cause)
        const { failure } = reader.end(thrown, true, false)
        if (failure instanceof Failure) throw failure
      }
    }
    return undefined
  }

  #urlOf(name: string) {
    return `${this.#base}/${name.split("/").map(encodeURIComponent).join("/")}`
  }

  async #send(url: string, init: Init): Promise<Outcome> {
    const outcome = await attempt({ ...this.#access, url }, init)
    if (!(outcome instanceof Failure)) return { reply: outcome }
    const subject = `${init.method} ${url}`
    const error = explained(outcome, subject)
    const refusal = membersOf(outcome.details.reply?.json()?.error).code
    if (refusal === "SUBSCRIPTION_NOT_FOUND") return { error: error.as("not_found"), refusal }
    if (url === this.#url && hasProblem(error, "not_found"))
      return { error: error.as("refused").about(subject, NO_SUBSCRIPTIONS) }
    return { error, refusal }
  }
}

const malformed = (url: string, cause: unknown) =>
  new Failure("unavailable", `GET ${url}: the response is malformed`, { status: 200, cause })
