// The requests of a worker. Each is sent once: a hidden retry would leave the start of a lease
// unknown, or let one stream delay the others.

import type { Reply } from "../../client/exchange.ts"
import { attempt, type Init } from "../../client/request.ts"
import { parseUrl } from "../arguments.ts"
import { Detour, StreamError, errorOf } from "../error.ts"
import type { OneStream } from "../one.ts"
import { follow } from "../readers.ts"
import type { ReadOptions } from "../types.ts"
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
  | { reply?: undefined; error: StreamError; refusal?: string }

const SUBSCRIPTION_URL = /^(.+?)\/__ds\/subscriptions\/[^/?#]+$/
const JSON_TYPE = { "content-type": "application/json" }

/** Workers need only the newest wake. */
const KEPT_WAKES = "1000"

/** The server answers a tenant as it answers a wrong path, and no retry cures either. */
const NO_SUBSCRIPTIONS =
  "404 the server offers no subscriptions here. A key with a tenant cannot use them, so give the " +
  "worker a key without a tenant. Otherwise check the URL"

/** The time that the server has asked a failed request to wait. */
export const retryAfterOf = (error: StreamError) => 1000 * (Object(error.cause).retryAfter || 0)

export class Subscription {
  #url
  #base
  #access
  #options

  constructor(url: string | URL, { headers, credentials }: WorkOptions) {
    const [whole, base] = SUBSCRIPTION_URL.exec(parseUrl(url).href) ?? []
    if (!whole || /[?#]/.test(whole))
      throw new TypeError("`url` must end with /__ds/subscriptions/ID, and have no query")
    this.#url = whole
    this.#base = base
    this.#options = { headers, credentials }
    const given =
      typeof headers === "function"
        ? { headers: {}, renew: async () => ({ headers: await headers() }) }
        : { headers: Object.fromEntries(new Headers(headers)) }
    this.#access = { ...given, credentials, retryMs: 0 }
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
      throw new StreamError("refused", `the wake stream ${url} must be a JSON stream`)
  }

  /** Yields at once, and then after each wake. It ends only with an error. */
  async *wakes(signal: AbortSignal, onStatus: ReadOptions["onStatus"]) {
    const query = { limit: "1" }
    const found = await this.#send(this.#url, { method: "GET", query, result: "id", signal })
    if (found.error) throw found.error
    const name = found.reply.json()?.wake_stream
    if (typeof name !== "string")
      throw new StreamError("refused", `${this.#url} delivers by webhook, so it has no workers`)
    try {
      yield* follow(this.#urlOf(name), { ...this.#options, offset: "now", signal, onStatus })
    } catch (cause) {
      if (!(cause instanceof StreamError && ["trimmed", "replaced"].includes(cause.code)))
        throw cause
      // The next claim finds the work of all lost wakes.
      throw new StreamError("unavailable", cause.message, { cause })
    }
    throw new StreamError("closed", `the wake stream ${this.#urlOf(name)} was closed`)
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
        const isKnown = cause instanceof StreamError || cause instanceof Detour
        const thrown = isKnown ? cause : malformed(url, cause)
        const { failure } = reader.end(thrown, true, false)
        if (failure instanceof StreamError) throw failure
      }
    }
    return undefined
  }

  #urlOf(name: string) {
    return `${this.#base}/${name.split("/").map(encodeURIComponent).join("/")}`
  }

  async #send(url: string, init: Init): Promise<Outcome> {
    const cause = await attempt({ ...this.#access, url }, { ...init, isEndless: true })
    if (!(cause instanceof Error)) return { reply: cause }
    const { reply } = cause
    if (!reply) return { error: new StreamError("unavailable", cause.message, { cause }) }
    const error = errorOf(reply)
    error.message = `${init.method} ${url}: ${error.message}`
    error.cause = cause
    const refusal = Object(reply.json()?.error).code
    if (refusal === "SUBSCRIPTION_NOT_FOUND") error.code = "not_found"
    if (url === this.#url && reply.problem === "not_found") {
      error.code = "refused"
      error.message = `${init.method} ${url}: ${NO_SUBSCRIPTIONS}`
    }
    return { error, refusal }
  }
}

const malformed = (url: string, cause: unknown) =>
  new StreamError("unavailable", `GET ${url}: the response is malformed`, { status: 200, cause })
