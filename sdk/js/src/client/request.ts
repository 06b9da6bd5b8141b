// Requests that are repeated, with pauses, until a server that restarts is back.

import { wayFor } from "./dispatcher.ts"
import { AnswerError, type Failure } from "./error.ts"
import { Exchange, NotFromServer, type Outgoing, type Reply } from "./exchange.ts"
import { isControlFlow } from "./foreign.ts"
import { MISSING } from "./responses.ts"
import { Backoff, sleep } from "./time.ts"

export { sleep } from "./time.ts"

export interface Stream {
  url: string
  /** Of each request. */
  headers: Record<string, string>
  /** Explains a 401, if a key was withheld from this server. */
  whyNoKey?: string
  /** Time for which a request that fails is repeated. */
  retryMs: number
  /** Replaces the usual limit of each wait for the network. */
  limitMs?: number
  /** As for `fetch`. */
  credentials?: RequestInit["credentials"]
  /** Is called before each attempt. */
  renew?: () => Renewed | Promise<Renewed>
  /** Whether its requests serve a chat's route, and so never a page. */
  isRoute?: boolean
}

type Renewed = { url?: string | URL; headers?: ConstructorParameters<typeof Headers>[0] }

export interface Init {
  method: string
  query?: Record<string, string>
  headers?: Record<string, string>
  body?: string | Uint8Array
  /** Statuses besides 2xx that are returned. */
  accept?: number[]
  /** A member of the JSON that a success contains in place of an offset. */
  result?: string
  /** Whether it is made for tokens or turns. */
  isFrequent?: boolean
  /** As for the rule in `responses.ts`. */
  isEndless?: boolean
  /** Replaces the limit of the stream. */
  limitMs?: number
  /** Time for which the server may hold the request. */
  waitMs?: number
  signal?: AbortSignal
}

/**
 * A connection to a machine that has lost power reports no error, so each wait has a time limit.
 */
const ATTEMPT_MS = 10_000

/** Error codes of Node.js for a connection that the peer has closed. */
const CLOSED = ["UND_ERR_SOCKET", "ECONNRESET", "EPIPE"]

/** A response that is not the server's own. It counts as an outage. */
export class ForeignResponse extends AnswerError {}

/** The function `renew` of a stream has thrown, or has taken too long. */
class FailedRenewal extends Error {}

/** The beginning of a message. The query may contain a credential. */
const nameOf = ({ url }: Stream, method: string) => `${method} ${url.split("?")[0]}`

/**
 * Whether a request is repeated, and fails as `unavailable`. This includes every status after which
 * it may have been applied (sdk/cases/error-codes.json). Any other refusal has written nothing.
 */
const isTemporary = (status: number) =>
  [408, 429].includes(status) || (status >= 500 && ![501, 507].includes(status))

/**
 * Sends a request that is safe to repeat, and repeats it while the server cannot be reached or is
 * not available.
 */
export async function request(
  stream: Stream,
  init: Init,
): Promise<Reply & { isRepeated: boolean }> {
  for (let backoff, wasUnauthorized = false; ;) {
    const reply = await attempt(stream, init)
    if (init.signal?.aborted) throw init.signal.reason
    if (!(reply instanceof Error)) return Object.assign(reply, { isRepeated: Boolean(backoff) })
    if (isControlFlow(reply.cause)) throw reply.cause
    // A credential may expire on its way.
    const mayRenew = stream.renew && reply.code === "unauthorized" && !wasUnauthorized
    wasUnauthorized = reply.code === "unauthorized"
    backoff ??= new Backoff(stream.retryMs)
    const pause = reply.code === "unavailable" || mayRenew ? pauseAfter(reply, backoff) : undefined
    if (pause === undefined) throw reply
    await sleep(pause, init.signal)
  }
}

/**
 * The pause before the next attempt, unless the time is used up. An idle connection may have been
 * closed unnoticed, as while a function was frozen. That is no outage, so the first repetition is
 * immediate.
 */
export function pauseAfter({ cause, retryAfter }: Failure, backoff: Backoff) {
  const isStale = backoff.failures === 0 && CLOSED.includes(networkError(cause).code)
  const pause = backoff.next(retryAfter)
  return pause && isStale ? 0 : pause
}

/** `fetch` wraps the error of the connection. */
const networkError = (error: unknown): { message?: string; code: string } =>
  Object(Object(error).cause ?? error)

/** Sends a request once. Never rejects. */
export async function attempt(stream: Stream, init: Init): Promise<Reply | Failure> {
  const { method, accept, signal } = init
  const exchange = new Exchange((init.limitMs ?? stream.limitMs ?? ATTEMPT_MS) + (init.waitMs ?? 0))
  const close = () => exchange.close(signal?.reason)
  if (signal?.aborted) close()
  signal?.addEventListener("abort", close)
  try {
    const current = stream.renew ? await renewed(stream, exchange) : stream
    const reply = await exchange.send(urlOf(current, init), outgoingOf(current, init))
    // With this code, the server has no such route, and says nothing about the stream.
    const isAccepted = accept?.includes(reply.status) && reply.problem !== "not_found"
    return reply.ok || isAccepted ? reply : refusal(stream, method, reply)
  } catch (cause) {
    if (cause instanceof NotFromServer) return await confirm(stream, init, cause)
    const { message, code } = networkError(cause)
    const reason =
      cause instanceof FailedRenewal
        ? cause.message
        : `the server does not answer (${message || code})`
    return new AnswerError("unavailable", `${nameOf(stream, method)}: ${reason}`, { cause })
  } finally {
    exchange.close()
    signal?.removeEventListener("abort", close)
  }
}

/** The stream with its current address and credential. */
async function renewed(stream: Stream, exchange: Exchange): Promise<Stream> {
  try {
    const { url = stream.url, headers = stream.headers } = await exchange.wait(
      stream.renew?.() ?? {},
    )
    return { ...stream, url: String(url), headers: Object.fromEntries(new Headers(headers)) }
  } catch (cause) {
    if (isControlFlow(cause)) throw cause
    throw new FailedRenewal(`the function \`url\` or \`headers\` has failed: ${cause}`, { cause })
  }
}

const urlOf = ({ url }: Stream, { query }: Init) =>
  query ? `${url}${url.includes("?") ? "&" : "?"}${new URLSearchParams(query)}` : url

function outgoingOf({ headers: configured, credentials, isRoute }: Stream, init: Init): Outgoing {
  const { method, body, result, isEndless } = init
  const { carrier, cache } = wayFor(isRoute || init.isFrequent)
  const headers: Record<string, string> = {}
  for (const name in init.headers) headers[name.toLowerCase()] = init.headers[name]
  return { method, configured, headers, body, result, isEndless, credentials, carrier, cache }
}

/** Lets a read decide about a response without a body, which cannot show who has sent it. */
async function confirm(
  stream: Stream,
  wanted: Init,
  { reply, message }: NotFromServer,
): Promise<Reply | Failure> {
  const { method, accept, isFrequent, isEndless, signal } = wanted
  const isDeletion = method === "DELETE" && reply.status === 204
  if (isDeletion || (method === "HEAD" && MISSING.includes(reply.status))) {
    const init = { method: "GET", query: { offset: "now" }, isFrequent, isEndless, signal }
    const read = await attempt(stream, { ...init, accept: isDeletion ? MISSING : accept })
    if (read instanceof Error) return read
    if (!read.ok) return isDeletion ? reply : read
  }
  const retryAfter = Number(reply.headers.get("retry-after"))
  return new ForeignResponse("unavailable", `${nameOf(stream, method)}: ${message}`, { retryAfter })
}

/** Describes a response that was not expected. */
export function refusal(stream: Stream, method: string, reply: Reply) {
  const { status, headers, text, problem } = reply
  const redirect =
    status < 400 &&
    `a redirect to ${headers.get("location")}. Set \`url\` or STREAM_URL to the final address`
  const detail = redirect || String((problem && reply.json()?.detail) || text)
  const retryAfter = Number(headers.get("retry-after"))
  return describe(stream, method, { status, code: problem, detail, retryAfter }, reply)
}

/** The error for a refused request, or for a refused entry of a batch. */
export function describe(
  stream: Stream,
  method: string,
  {
    status,
    code,
    detail = "",
    retryAfter,
  }: { status: number; code?: string; detail?: string; retryAfter?: number },
  reply?: Reply,
) {
  const message =
    `${nameOf(stream, method)}: ${status} ${`${code ? `${code}: ` : ""}${detail}`.slice(0, 500)}`.trimEnd()
  const details = { status, problem: code, retryAfter, reply }
  if (status === 401) {
    const cause = stream.whyNoKey ?? "the key is missing or wrong"
    return new AnswerError("unauthorized", `${message} (${cause})`, details)
  }
  if (status === 403) {
    // The response to a HEAD has no code.
    const hint = !code || code === "insufficient_scope" ? " (the key lacks a grant)" : ""
    return new AnswerError("forbidden", message + hint, details)
  }
  if (code === "invalid_stream_name") return new AnswerError("invalid_name", message, details)
  return new AnswerError(isTemporary(status) ? "unavailable" : "refused", message, details)
}
