// The one way to a stream server, in every runtime. An exchange sends a request, follows its
// redirects, and returns only a response that has passed the rule of `responses.ts`. Each wait has a
// time limit, and ends at once when the exchange is closed.

import { hasEvents } from "./events.ts"
import { currentPool, replacePool, type Pool } from "./pool.ts"
import { isFromServer, redirectOf, type Question } from "./responses.ts"
import { join, newDecoder, parseObject } from "./text.ts"

export type ReplyHeaders = Pick<Headers, "get" | "has"> & { keys(): Iterable<string> }
/** The body ends with one that has no value. */
export type Piece = { value?: Uint8Array }

/** A response whose body is still arriving. */
export interface Head {
  status: number
  headers: ReplyHeaders
  /** As in a response of `fetch`. */
  type?: string
  /** A carrier may pass pieces to `onPiece` while a `read` waits. */
  body: { read(): Piece | Promise<Piece>; onPiece?: (value: Uint8Array) => void }
}

/** A request to one address. */
interface Message {
  method: string
  /** With names in lower case. */
  headers?: Record<string, string>
  body?: string | Uint8Array
  credentials?: RequestInit["credentials"]
  cache?: "no-store"
  redirect?: "manual" | "follow"
}

export type Carrier = (url: string, message: Message) => { head: Promise<Head>; abort(): void }

/** The `configured` headers are the application's, and go to no other origin. */
export type Outgoing = Message &
  Question & { configured: Record<string, string>; carrier?: Carrier }

const MAX_REDIRECTS = 5

/** The part that is read of a body without data. A proxy's page may be endless. */
const MAX_ERROR_BYTES = 1 << 16

/** The longest part of a foreign response that a message quotes. */
const QUOTED_CHARACTERS = 200

const utf8 = newDecoder()

/** A response with its whole body, or the head of server-sent events. */
export class Reply {
  ok
  status
  headers
  bytes
  #text: string | undefined
  #parsed: ReturnType<typeof parseObject>

  constructor({ status, headers }: Pick<Head, "status" | "headers">, bytes: Uint8Array) {
    this.ok = status >= 200 && status < 300
    this.status = status
    this.headers = headers
    this.bytes = bytes
  }

  get text() {
    return (this.#text ??= utf8.decode(this.bytes))
  }

  json() {
    return (this.#parsed ??= parseObject(this.text))
  }

  /** The server's error code. */
  get problem() {
    const code = !this.ok && this.json()?.code
    return typeof code === "string" ? code : undefined
  }
}

/** A response that is not the server's own. It counts as an outage. */
export class NotFromServer extends Error {
  reply

  constructor(reply: Reply) {
    const { ok, status, text } = reply
    const cause = ok ? ", or a proxy removes headers such as Stream-Next-Offset" : ""
    const quote = JSON.stringify(text.slice(0, QUOTED_CHARACTERS))
    super(`the response (${status}) is not from a stream server${cause}: ${quote}`)
    this.reply = reply
  }
}

const byFetch: Carrier = (url, message) => {
  const aborter = new AbortController()
  const init = { ...message, signal: aborter.signal, ...currentPool().options }
  const head = Promise.resolve(fetch(url, init as RequestInit)).then((response) => {
    const { status, headers, type } = response
    return { status, headers, type, body: response.body?.getReader() ?? asOnePiece(response) }
  })
  return { head, abort: () => aborter.abort() }
}

/** The `fetch` of React Native has no `body`, and resolves only when all of it has arrived. */
function asOnePiece(response: Response) {
  let isRead = false
  async function read() {
    if (isRead) return {}
    isRead = true
    return { value: new Uint8Array(await response.arrayBuffer()) }
  }
  return { read }
}

export class Exchange {
  #idleMs
  #limitMs
  #closed: { reason: unknown } | undefined
  #interrupt: ((reason: unknown) => void) | undefined
  /** Set until the response has ended. */
  #abort: (() => void) | undefined
  #pool: Pool | undefined
  #head: Head | undefined

  /** @param idleMs the limit of each wait */
  constructor(idleMs: number) {
    this.#idleMs = this.#limitMs = idleMs
  }

  /** The headers of the response, whoever has sent it, once they have arrived. */
  get headers() {
    return this.#head?.headers
  }

  /**
   * Returns the server's own response, or throws `NotFromServer`. The body of a live read is left
   * for `read`.
   * @param firstByteMs the limit until the body begins
   */
  async send(url: string, outgoing: Outgoing, firstByteMs: number = this.#idleMs) {
    let { configured } = outgoing
    for (let target = url, redirects = 0; ; redirects++) {
      this.#limitMs = firstByteMs
      const reply = await this.#receive(target, outgoing, configured)
      const next = redirects < MAX_REDIRECTS && redirectOf(target, reply)
      if (!next) {
        if (isFromServer(outgoing, reply)) return reply
        throw new NotFromServer(reply)
      }
      configured = next.origin === new URL(url).origin ? outgoing.configured : {}
      target = next.href
    }
  }

  async #receive(url: string, outgoing: Outgoing, configured: Record<string, string>) {
    const { method, body, credentials, cache, carrier = byFetch } = outgoing
    const all = { ...configured, ...outgoing.headers }
    const message: Message = { method, headers: all, body, credentials, cache, redirect: "manual" }
    let head = await this.#start(carrier, url, message)
    if (head.type === "opaqueredirect") {
      // A browser hides the status and the target. It would pass the headers to any origin, and
      // might turn a write into a read.
      if (Object.keys(configured).length || !["GET", "HEAD"].includes(method))
        throw new Error("browsers follow no redirect for a write or `headers`. Use the final URL")
      head = await this.#start(carrier, url, { ...message, redirect: "follow" })
    }
    this.#head = head
    const { status, headers } = head
    const isLive = status === 200 && outgoing.isLive && hasEvents(headers)
    const hasData = status < 300 && (outgoing.result || headers.has("stream-next-offset"))
    const maxBytes = hasData ? Infinity : MAX_ERROR_BYTES
    const pieces = []
    for (let piece, size = 0; !isLive && (piece = await this.read());) {
      pieces.push(piece)
      if ((size += piece.length) > maxBytes) break
    }
    if (!isLive) this.#hangUp()
    return new Reply(head, join(pieces))
  }

  #start(carrier: Carrier, url: string, message: Message) {
    if (this.#closed) throw this.#closed.reason
    const { head, abort } = carrier(url, message)
    this.#head = undefined
    this.#pool = currentPool()
    this.#abort = abort
    return this.wait(head)
  }

  /** @param limitMs shortens the limit for the next piece of the body */
  expectWithin(limitMs: number) {
    this.#limitMs = Math.min(this.#limitMs, limitMs)
  }

  /** Returns the next piece of the body, or nothing at its end. */
  async read() {
    if (this.#closed) throw this.#closed.reason
    const piece = (this.#abort && this.#head?.body.read()) ?? {}
    const { value } = "then" in piece ? await this.wait(piece) : piece
    this.#limitMs = this.#idleMs
    if (!value) this.#abort = undefined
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

  async wait<T>(promise: T | Promise<T>): Promise<T> {
    const timer = this.#limitMs < Infinity ? setTimeout(this.#giveUp, this.#limitMs) : undefined
    try {
      return await new Promise((resolve, reject) => {
        this.#interrupt = reject
        if (this.#closed) reject(this.#closed.reason)
        Promise.resolve(promise).then(resolve, reject)
      })
    } finally {
      clearTimeout(timer)
    }
  }

  #giveUp = () => {
    replacePool(this.#pool)
    this.close(new Error(`nothing has arrived for ${this.#limitMs} ms`))
  }

  /** @param reason rejects the current wait, and all later ones */
  close(reason?: unknown) {
    this.#closed ??= { reason }
    this.#interrupt?.(reason)
    this.#hangUp()
  }

  #hangUp() {
    this.#abort?.()
    this.#abort = undefined
  }
}
