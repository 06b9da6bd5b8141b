// Carries requests on Node.js by the dispatcher behind `fetch`, which has the application's proxy
// and CA, and costs a fraction of `fetch` itself. It neither decompresses nor slows a download.

import type { Carrier, Head, Outgoing, Piece, ReplyHeaders } from "./exchange.ts"
import { authorOf } from "./foreign.ts"
import { currentPool, globalDispatcher } from "./pool.ts"
import { canShare } from "./transport.ts"

let known: { fetch?: unknown; author?: ReturnType<typeof authorOf> } = {}

/** The last URL, parsed. Most requests go to the batch route. */
let target = { url: "", origin: "", path: "" }

const isNext = () => "__nextPatched" in fetch

/**
 * The members of a request that choose its way. An application that has replaced `fetch` expects to
 * see all requests. Next.js only needs those that a page may depend on.
 */
export function wayFor(isFrequent: boolean | undefined): Pick<Outgoing, "carrier" | "cache"> {
  if (known.fetch !== fetch) known = { fetch, author: authorOf(fetch) }
  const mayBypass = known.author === "node" || (isFrequent && known.author === "next")
  if (mayBypass && canShare && globalDispatcher()) return { carrier: byDispatcher }
  // Older Workers throw for the option `cache`.
  return canShare || isNext() ? { cache: "no-store" } : {}
}

/** A body that arrives whether or not it is read. */
class Body {
  #pieces: Piece[] = []
  #failure: { error: unknown } | undefined
  onPiece: ((value: Uint8Array) => void) | undefined
  #reader: { resolve(piece: Piece): void; reject(error: unknown): void } | undefined

  read(): Piece | Promise<Piece> {
    const piece = this.#pieces.shift()
    if (piece) return piece
    if (this.#failure) throw this.#failure.error
    return new Promise((resolve, reject) => (this.#reader = { resolve, reject }))
  }

  push(piece: Piece) {
    if (this.#reader && this.onPiece && piece.value) return this.onPiece(piece.value)
    if (this.#reader) this.#reader.resolve(piece)
    else this.#pieces.push(piece)
    this.#reader = undefined
  }

  fail(error: unknown) {
    this.#failure = { error }
    this.#reader?.reject(error)
  }
}

const byDispatcher: Carrier = (url, { method, headers, body: sent }) => {
  let isAborted = false
  let abortRequest = () => {}
  const body = new Body()
  const head = new Promise<Head>((resolve, reject) => {
    const handler = {
      onConnect(abort: () => void) {
        abortRequest = abort
        if (isAborted) abort()
      },
      /** @param raw names and values in turn, as buffers */
      onHeaders(status: number, raw: Uint8Array[]) {
        if (status >= 200) resolve({ status, headers: headersOf(raw), body })
        return true
      },
      onData(value: Uint8Array) {
        body.push({ value })
        return true
      },
      onComplete: () => body.push({}),
      onError(error: unknown) {
        reject(error)
        body.fail(error)
      },
    }
    if (target.url !== url) {
      const { origin, pathname, search } = new URL(url)
      target = { url, origin, path: pathname + search }
    }
    const { origin, path } = target
    const all = { "user-agent": "streamkeeper", ...headers, "accept-encoding": "identity" }
    // Without `reset`, the connection is closed after a HEAD.
    const options = { origin, path, method, headers: all, body: sent, reset: false }
    const dispatcher = currentPool().options?.dispatcher ?? globalDispatcher()
    dispatcher?.dispatch(options, handler)
  })
  function abort() {
    isAborted = true
    // The parser may be running now.
    queueMicrotask(() => abortRequest())
  }
  return { head, abort }
}

function headersOf(raw: Uint8Array[]): ReplyHeaders {
  function get(name: string) {
    for (let at = 0; at < raw.length; at += 2) {
      if (raw[at].length === name.length && raw[at].toString().toLowerCase() === name)
        return raw[at + 1].toString()
    }
    return null
  }
  const keys = () => raw.filter((_, at) => at % 2 === 0).map((name) => `${name}`.toLowerCase())
  return { get, has: (name) => get(name) !== null, keys }
}
