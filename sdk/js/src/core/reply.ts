// A response whose body has arrived.

import { newDecoder, parseObject } from "./text.ts"

/** The headers of a response. Their names are in lower case. */
export type ReplyHeaders = Pick<Headers, "get" | "has"> & { keys(): Iterable<string> }

const LONGEST_RETRY_AFTER_MS = 3_600_000

const utf8 = newDecoder()

/** A response with its whole body, or the head of server-sent events. */
export class Reply {
  readonly ok: boolean
  readonly status: number
  readonly headers: ReplyHeaders
  readonly bytes: Uint8Array
  /** Whether it shows that no proxy lies between. The request must have asked for that. */
  readonly isDirect: boolean | undefined
  #text: string | undefined
  #parsed: Record<string, unknown> | undefined

  constructor(
    { status, headers, isDirect }: Pick<Reply, "status" | "headers"> & { isDirect?: boolean },
    bytes: Uint8Array,
  ) {
    this.ok = status >= 200 && status < 300
    this.status = status
    this.headers = headers
    this.bytes = bytes
    this.isDirect = isDirect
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

  /** The time that `Retry-After` asks to wait, in seconds or as a date. */
  get retryAfterMs() {
    const header = this.headers.get("retry-after") ?? ""
    const ms = /^\d+$/.test(header) ? 1000 * Number(header) : Date.parse(header) - Date.now()
    return ms > 0 ? Math.min(ms, LONGEST_RETRY_AFTER_MS) : 0
  }
}
