// Requests whose whole response is read: sent once, or repeated until the server is back.

import { nameOf, renewed, type Stream } from "./credentials.ts"
import { Exchange, type Outgoing } from "./exchange.ts"
import { Failure, refused } from "./failure.ts"
import type { Reply } from "./reply.ts"
import { MISSING } from "./responses.ts"
import { retry, type Retries } from "./retry.ts"

export interface Init extends Outgoing {
  /** The statuses besides 2xx that are returned. */
  accept?: number[]
  /** Replaces the limit of the stream. */
  limitMs?: number
  /** The time for which the server may hold the request. */
  waitMs?: number
  signal?: AbortSignal
}

/** A connection to a machine that has lost power reports no error, so each wait has a time limit. */
export const ATTEMPT_MS = 10_000

/**
 * Sends a request that is safe to repeat, and repeats it by the policy of its stream. `onRetry`
 * receives each failure that is not final.
 */
export async function request(stream: Stream, init: Init, onRetry?: (failure: Failure) => void) {
  let isRepeated = false
  function send({ failures }: Retries) {
    isRepeated = failures > 0
    return attempt(stream, isRepeated ? { ...init, isBackground: true } : init)
  }
  const reply = await retry(stream, send, { signal: init.signal, onRetry })
  return Object.assign(reply, { isRepeated })
}

/** Sends a request once. Never rejects. */
export async function attempt(stream: Stream, init: Init): Promise<Reply | Failure> {
  const { method, accept, signal } = init
  const exchange = new Exchange((init.limitMs ?? stream.limitMs ?? ATTEMPT_MS) + (init.waitMs ?? 0))
  const close = () => exchange.close(signal?.reason)
  if (signal?.aborted) close()
  signal?.addEventListener("abort", close)
  try {
    const reply = await exchange.send(await renewed(stream, exchange), init)
    // With this code, the server has no such route, and says nothing about the stream.
    const isAccepted = accept?.includes(reply.status) && reply.problem !== "not_found"
    return reply.ok || isAccepted ? reply : refusal(stream, method, reply)
  } catch (failure) {
    if (!(failure instanceof Failure)) throw failure
    const { foreign } = failure.details
    const confirmed = foreign && (await confirm(stream, init, foreign))
    return confirmed ?? failure.about(`${method} ${nameOf(stream)}`)
  } finally {
    exchange.close()
    signal?.removeEventListener("abort", close)
  }
}

/**
 * Lets a read decide about a response without a body, which cannot show who has sent it. Returns
 * nothing if the response remains foreign.
 */
async function confirm(stream: Stream, wanted: Init, doubted: Reply) {
  const { method, accept, isBackground, signal } = wanted
  const isDeletion = method === "DELETE" && doubted.status === 204
  if (!isDeletion && !(method === "HEAD" && MISSING.includes(doubted.status))) return undefined
  const init = { method: "GET", query: { offset: "now" }, isBackground, signal }
  const read = await attempt(stream, { ...init, accept: isDeletion ? MISSING : accept })
  if (read instanceof Failure) return read
  if (read.ok) return undefined
  return isDeletion ? doubted : read
}

/** The failure for a response of the server that is no success. */
export function refusal(stream: Stream, method: string, reply: Reply) {
  const { status, problem, retryAfterMs } = reply
  const details = { status, problem, retryAfterMs, reply, detail: detailOf(reply) }
  return refused(details, stream).about(`${method} ${nameOf(stream)}`)
}

function detailOf(reply: Reply) {
  const { status, headers, problem, text } = reply
  const location = headers.get("location")
  if (status < 400) return location ? `a redirect to ${nameOf({ url: location })}` : "a redirect"
  return problem ? String(reply.json()?.detail || text) : text && JSON.stringify(text)
}
