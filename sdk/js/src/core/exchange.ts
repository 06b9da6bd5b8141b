// The one way to a stream server, in every runtime. An exchange sends a request, follows its
// redirects, and returns only a response that has passed the rule of `responses.ts`. Each wait has a
// time limit, and ends at once when the exchange is closed.

import { byFetch } from "./by-fetch.ts"
import { byNode } from "./by-node.ts"
import type { Carrier, Head, Message, Transfer } from "./carrier.ts"
import type { Stream } from "./credentials.ts"
import { hasEvents } from "./events.ts"
import { Failure } from "./failure.ts"
import { isNext } from "./foreign.ts"
import { Reply } from "./reply.ts"
import { isFromServer, redirectOf, type Question } from "./responses.ts"
import { isNode } from "./runtime.ts"
import { join, membersOf } from "./text.ts"

/** A request to a stream. */
export interface Outgoing extends Pick<Question, "method" | "result" | "isLive"> {
  query?: Record<string, string>
  headers?: Record<string, string>
  body?: string | Uint8Array
  /** Whether no page of Next.js can depend on it, or an earlier request has told Next.js so. */
  isBackground?: boolean
}

const MAX_REDIRECTS = 5

/** The part that is read of a body without data. A proxy's page may be endless. */
const MAX_ERROR_BYTES = 1 << 16

/** The longest part of a foreign response that a message quotes. */
const QUOTED_CHARACTERS = 200

/** Error codes of Node.js for a connection that the peer has closed. */
const CLOSED = ["UND_ERR_SOCKET", "ECONNRESET", "EPIPE"]

/** Next.js learns only through its `fetch` that a page is dynamic. */
function carrierOf(stream: Stream, { isBackground = stream.isBackground }: Outgoing): Carrier {
  if (isNode && !stream.fetch && (isBackground || !isNext())) return byNode
  return (url, message) => byFetch(url, message, stream.fetch)
}

export class Exchange {
  #idleMs: number
  #limitMs: number
  #closed: { reason: unknown } | undefined
  #interrupt: ((reason: unknown) => void) | undefined
  /** Set until the response has ended. */
  #transfer: Transfer | undefined
  #head: Head | undefined

  /** @param idleMs the limit of each wait */
  constructor(idleMs: number) {
    this.#idleMs = this.#limitMs = idleMs
  }

  /** Whether the head of a response has arrived, whoever has sent it. */
  get hasResponse() {
    return this.#head !== undefined
  }

  /**
   * Returns the server's own response, or throws a `Failure` with the code `unavailable`. The body
   * of a live read is left for `read`.
   *
   * @param firstByteMs the limit until the body begins
   */
  async send(stream: Stream, outgoing: Outgoing, firstByteMs = this.#idleMs) {
    const { method, result, isLive, headers = {} } = outgoing
    let reply
    try {
      reply = await this.#followRedirects(stream, outgoing, firstByteMs)
    } catch (cause) {
      const { reason, isClosed } = networkError(cause)
      const isStale = isClosed && !this.#head
      throw new Failure("unavailable", `the server does not answer (${reason})`, { cause, isStale })
    }
    const isBound = "Stream-Incarnation" in headers
    if (isFromServer({ method, result, isLive, isBound, isEndless: stream.isEndless }, reply))
      return reply
    throw notFromServer(reply)
  }

  async #followRedirects(stream: Stream, outgoing: Outgoing, firstByteMs: number) {
    const url = urlOf(stream, outgoing)
    for (let target = url, configured = stream.headers, redirects = 0; ; redirects++) {
      this.#limitMs = firstByteMs
      const head = await this.#ask(target, stream, outgoing, configured)
      const reply = new Reply(head, await this.#bodyOf(head, outgoing))
      const next = redirects < MAX_REDIRECTS && redirectOf(target, reply)
      if (!next) return reply
      configured = next.origin === new URL(url).origin ? stream.headers : {}
      target = next.href
    }
  }

  /** @param configured the application's headers, if this address may receive them */
  async #ask(url: string, stream: Stream, outgoing: Outgoing, configured: Stream["headers"]) {
    const { method, body, headers: own } = outgoing
    // Node.js needs more time to decompress than to parse. Browsers ignore this header.
    const headers: Message["headers"] = { "accept-encoding": "identity", ...configured }
    for (const name in own) headers[name.toLowerCase()] = own[name]
    const { credentials } = stream
    const message: Message = { method, headers, body, credentials, redirect: "manual" }
    const carrier = carrierOf(stream, outgoing)
    const head = await this.#start(carrier, url, message)
    if (head.type !== "opaqueredirect") return head
    // A browser hides the status and the target. It would pass the headers to any origin, and might
    // turn a write into a read.
    if (Object.keys(configured).length || !["GET", "HEAD"].includes(method))
      throw new Error("browsers follow no redirect for a write or `headers`. Use the final URL")
    return this.#start(carrier, url, { ...message, redirect: "follow" })
  }

  #start(carrier: Carrier, url: string, message: Message) {
    if (this.#closed) throw this.#closed.reason
    this.#head = undefined
    this.#transfer = carrier(url, message)
    return this.wait(this.#transfer.head)
  }

  async #bodyOf(head: Head, { isLive, result }: Outgoing) {
    this.#head = head
    const { status, headers } = head
    if (status === 200 && isLive && hasEvents(headers)) return join([])
    const hasData = status < 300 && (result || headers.has("stream-next-offset"))
    const maxBytes = hasData ? Infinity : MAX_ERROR_BYTES
    const pieces = []
    for (let piece, size = 0; size <= maxBytes && (piece = await this.read());) {
      pieces.push(piece)
      size += piece.length
    }
    this.#hangUp()
    return join(pieces)
  }

  /** Shortens the limit for the next piece of the body. */
  expectWithin(limitMs: number) {
    this.#limitMs = Math.min(this.#limitMs, limitMs)
  }

  /** Returns the next piece of the body, or nothing at its end. */
  async read() {
    if (this.#closed) throw this.#closed.reason
    const piece = (this.#transfer && this.#head?.body.read()) ?? {}
    const { value } = "then" in piece ? await this.wait(piece) : piece
    this.#limitMs = this.#idleMs
    if (!value) this.#transfer = undefined
    return value
  }

  /**
   * Passes on the rest of the body, which saves a tenth of a token's cost beside `read`. The time
   * limit may then apply to the whole.
   */
  async forward(onPiece: (value: Uint8Array) => void) {
    if (this.#head) this.#head.body.onPiece = onPiece
    for (let piece; (piece = await this.read());) onPiece(piece)
  }

  async wait<Value>(promise: Promise<Value>) {
    const timer = this.#limitMs < Infinity ? setTimeout(this.#giveUp, this.#limitMs) : undefined
    // The timer keeps no program whose tests have replaced `setTimeout`.
    this.#transfer?.keepProgram?.(true)
    try {
      return await new Promise<Value>((resolve, reject) => {
        this.#interrupt = reject
        if (this.#closed) reject(this.#closed.reason)
        promise.then(resolve, reject)
      })
    } finally {
      clearTimeout(timer)
      this.#transfer?.keepProgram?.(false)
    }
  }

  #giveUp = () => {
    this.#transfer?.avoidConnections()
    this.close(new Error(`nothing has arrived for ${this.#limitMs} ms`))
  }

  /** @param reason rejects the current wait, and all later ones */
  close(reason?: unknown) {
    this.#closed ??= { reason }
    this.#interrupt?.(reason)
    this.#hangUp()
  }

  #hangUp() {
    this.#transfer?.abort()
    this.#transfer = undefined
  }
}

const urlOf = ({ url }: Stream, { query }: Outgoing) =>
  query ? `${url}${url.includes("?") ? "&" : "?"}${new URLSearchParams(query)}` : url

/** What has gone wrong with a connection. `fetch` wraps that in an error of its own. */
export function networkError(thrown: unknown) {
  const { message, code } = membersOf(membersOf(thrown).cause ?? thrown)
  return { reason: `${message || code}`, isClosed: CLOSED.includes(`${code}`) }
}

/** A response that is not the server's own counts as an outage. */
function notFromServer(foreign: Reply) {
  const { ok, status, text, retryAfterMs } = foreign
  const cause = ok ? ", or a proxy removes headers such as Stream-Next-Offset" : ""
  const quote = JSON.stringify(text.slice(0, QUOTED_CHARACTERS))
  const message = `the response (${status}) is not from a stream server${cause}: ${quote}`
  return new Failure("unavailable", message, { foreign, retryAfterMs })
}
