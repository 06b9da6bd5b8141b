// Where a stream is, and with which credentials its requests are sent.

import { Failure } from "./failure.ts"
import { ENDLESS, type Policy } from "./retry.ts"
import { host } from "./host.ts"

type Renewable<Value> = Value | (() => Value | Promise<Value>)

/** A function that sends a request as `fetch` does. */
export type Fetch = (url: string, init: RequestInit) => Promise<Response>

/** Everything that tells the server who is asking. */
export interface Credentials {
  /** The application's headers, with names in lower case. They go to no other origin. */
  headers: Record<string, string>
  /** As for `fetch`. */
  credentials?: "omit" | "same-origin" | "include"
  /** The application's own `fetch`, which may add a certificate or a header. */
  fetch?: Fetch
  /** Explains a 401. */
  whyNoKey?: string
}

export interface Stream extends Credentials, Policy {
  url: string
  /** Replaces the usual limit of each wait for the network. */
  limitMs?: number
  /** Returns the members that may have changed. It is called before each attempt. */
  renew?: () => Promise<Partial<Pick<Stream, "url" | "headers">>>
  /** Whether no page of Next.js can depend on its requests. */
  isBackground?: boolean
}

type GivenHeaders = Record<string, string> | Headers | undefined

/** Parsing removes such a segment, so a part of a name could lead to another user's stream. */
const DOT_SEGMENT = /^[^?]*\/(\.|%2e){1,2}(\/|\?|$)/i
/** A relative URL may begin with them. */
const LEADING_DOTS = /^[./]+/

/** Returns the absolute form of a URL, or throws a `TypeError`. */
export function parseUrl(url: string | URL) {
  // A page would take "undefined" or "[object Promise]" for a relative URL.
  const isUrl = typeof url === "string" || Boolean(url?.href)
  const parsed = isUrl && new URL(url, host.document?.baseURI ?? host.location?.href)
  // The fragment is never sent, so different names would reach the same stream.
  if (parsed && parsed.href.includes("#"))
    throw new TypeError("`url` must have no fragment. In a name, write `#` as `%23`")
  if (DOT_SEGMENT.test(`${url}`.replace(LEADING_DOTS, "")))
    throw new TypeError("`url` must have no segment `.` or `..`")
  if (parsed && /^https?:$/.test(parsed.protocol) && !parsed.username && !parsed.password)
    return parsed.href
  throw new TypeError("`url` must be an HTTP or HTTPS URL without a user name or password")
}

const parseHeaders = (headers: GivenHeaders) => Object.fromEntries(new Headers(headers))

/**
 * The stream of a reader, writer or worker, whose `url` and `headers` may be functions. Throws a
 * `TypeError` for a mistake that no retry can correct.
 */
export function streamAt(
  url: Renewable<string | URL>,
  options: Pick<Credentials, "credentials" | "fetch"> & { headers?: Renewable<GivenHeaders> },
  parse = parseUrl,
): Stream {
  const { headers, credentials, fetch } = options
  if (fetch !== undefined && typeof fetch !== "function")
    throw new TypeError("`fetch` must be a function")
  const renew = async () => ({
    ...(typeof url === "function" && { url: parse(await url()) }),
    ...(typeof headers === "function" && { headers: parseHeaders(await headers()) }),
  })
  return {
    ...ENDLESS,
    url: typeof url === "function" ? "the stream" : parse(url),
    headers: typeof headers === "function" ? {} : parseHeaders(headers),
    credentials,
    fetch,
    renew: typeof url === "function" || typeof headers === "function" ? renew : undefined,
  }
}

/** The stream with its current address and credentials. `exchange` limits the wait for them. */
export async function renewed(
  stream: Stream,
  exchange: { wait<Value>(promise: Promise<Value>): Promise<Value> },
): Promise<Stream> {
  try {
    return stream.renew ? { ...stream, ...(await exchange.wait(stream.renew())) } : stream
  } catch (cause) {
    const message = `the function \`url\` or \`headers\` has failed: ${cause}`
    throw new Failure("unavailable", message, { cause })
  }
}

/** The URL for a message. Its query may contain a credential. */
export const nameOf = ({ url }: Pick<Stream, "url">) => url.split("?")[0]

const fetchIds = new WeakMap<Fetch, number>()
let fetchCount = 0

/** A text that is equal only for equal credentials, which may therefore share requests and data. */
export function identityOf({ headers, credentials, fetch }: Credentials) {
  if (fetch && !fetchIds.has(fetch)) fetchIds.set(fetch, ++fetchCount)
  return JSON.stringify([headers, credentials, fetch && fetchIds.get(fetch)])
}
