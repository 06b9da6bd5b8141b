// Decides whether a response is the server's own, and which redirects are followed. A proxy may
// send a page with 200, a 404 or a redirect to its login while the server restarts. The rule keeps
// no state; sdk/cases/responses.json has its cases.

import { hasEvents } from "./events.ts"
import { saysMissing } from "./foreign.ts"
import type { Reply } from "./reply.ts"

/** What the rule needs to know of a request. */
export interface Question {
  method: string
  /** A member of the JSON that a success contains in place of an offset. */
  result?: string
  /** Whether it asks for server-sent events. */
  isLive?: boolean
  /** Whether it is repeated without a limit. Its caller then waits out a proxy's 401 or 403 too. */
  isEndless?: boolean
  /** Whether it names an incarnation. The server is then Streamkeeper, which marks its refusals. */
  isBound?: boolean
}

/** Statuses of a stream that does not exist. */
export const MISSING = [404, 410]

/** Our codes for these statuses. They remain if a proxy removes our headers. */
const MISSING_CODE = /^(stream_|offset_|subscription_|not_found$)/

/** Statuses that no retry changes, whoever has sent them. */
const FINAL = [301, 413, 414, 431]

/** Whether a response has a header of the protocol. Each response of Streamkeeper has one. */
const isMarked = (headers: Reply["headers"]) =>
  [...headers.keys()].some((name) => /^(stream|producer)-/.test(name))

export function isFromServer(question: Question, reply: Reply) {
  const { method, result, isLive, isEndless, isBound } = question
  const { ok, status, headers } = reply
  if (ok && isLive) return status === 204 ? isMarked(headers) : hasEvents(headers)
  if (headers.has("stream-next-offset") || headers.has("producer-epoch")) return true
  if (status === 204) return method !== "GET" && isMarked(headers)
  if (ok) return result !== undefined && reply.json()?.[result] !== undefined
  if (isMarked(headers)) return true
  const type = headers.get("content-type") ?? ""
  const problem = type.startsWith("application/problem+json") ? reply.problem : undefined
  if (MISSING.includes(status)) return MISSING_CODE.test(problem ?? "") || saysMissing(reply.text)
  if (problem) return true
  // Other servers send these in plain text, but so may a proxy.
  if (status === 409 || status === 412 || (status === 400 && isEndless))
    return !isBound && !type.startsWith("text/html")
  return isEndless ? FINAL.includes(status) : status !== 302 && status !== 303
}

/**
 * The target of a redirect that asks for the same request at another place.
 * @param url of the request
 */
export function redirectOf(url: string, { status, headers }: Reply) {
  const location = (status === 307 || status === 308) && headers.get("location")
  return location ? new URL(location, url) : undefined
}
