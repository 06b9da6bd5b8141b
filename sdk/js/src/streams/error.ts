// The error of the functions for streams, and what the server's refusals mean for them.

import type { NotFromServer, Reply } from "../client/exchange.ts"

/**
 * The reason for a {@link StreamError}. Later versions may add codes.
 *
 * * `not_found`: the stream does not exist.
 * * `deleted`: the stream of the offset was deleted or has expired.
 * * `replaced`: another stream now has its name, or a restore has lost the data at the offset.
 * * `trimmed`: the data at the offset was removed. You can continue at `earliestOffset`.
 * * `unauthorized`: the server has refused two credentials in a row with 401.
 * * `forbidden`: the credential does not allow this request.
 * * `refused`: the request is invalid, for example its offset or filter, or a proxy has changed it.
 * * `unavailable`: any other failure. It is only reported to `onStatus`, and never thrown.
 * * `closed`: a writer has appended to a closed stream.
 * * `superseded`: a later writer with the same name has taken over.
 * * `too_large`: a message exceeds the limit of the server or a proxy.
 */
export type StreamErrorCode =
  | "not_found"
  | "deleted"
  | "replaced"
  | "trimmed"
  | "unauthorized"
  | "forbidden"
  | "refused"
  | "unavailable"
  | "closed"
  | "superseded"
  | "too_large"

/** The refusals that concern the stream, by the server's error code. */
const CODES: Map<unknown, StreamErrorCode> = new Map([
  ["stream_not_found", "not_found"],
  ["stream_gone", "not_found"],
  ["offset_stale", "replaced"],
  ["offset_trimmed", "trimmed"],
])

/** The longest part of a response that a message quotes. */
const QUOTED_CHARACTERS = 300

export const QUERY_ADVICE = "Check that each proxy forwards the query unchanged"

/** A stream cannot be read or written. The message names the URL without its query, and the cause. */
export class StreamError extends Error {
  /** The kind of failure. It is stable, unlike the message. */
  declare code: StreamErrorCode
  /** The HTTP status of the response, if there was one. */
  declare readonly status?: number
  /** With the code `trimmed`: the oldest offset that remains. */
  declare readonly earliestOffset?: string

  /** @internal */
  constructor(
    code: StreamErrorCode,
    message: string,
    {
      status,
      earliestOffset,
      ...options
    }: { status?: number; earliestOffset?: string; cause?: unknown } = {},
  ) {
    super(message, options)
    this.name = "StreamError"
    this.code = code
    this.status = status
    this.earliestOffset = earliestOffset
  }
}

/** Ends a request without a report or a pause, because another kind of request must follow. */
export class Detour extends Error {}

/** Describes a response that has passed the rule of `client/responses.ts`, and is no success. */
export function errorOf(reply: Reply) {
  const { status, headers, problem, text } = reply
  const earliestOffset = headers.get("stream-earliest-offset") ?? undefined
  // Other servers of the protocol send no code.
  const code = codeOf(status, problem ?? (earliestOffset ? "offset_trimmed" : "stream_not_found"))
  const detail = problem ? `${problem}: ${reply.json()?.detail}` : JSON.stringify(text)
  const message = `${status} ${adviceFor(reply) ?? detail.slice(0, QUOTED_CHARACTERS)}`
  return new StreamError(code, message, { status, earliestOffset })
}

/**
 * Describes a response that has failed that rule. A page or a listing in place of events is the
 * server's answer to a request without its query, so no retry helps.
 */
export function errorOfUnexpected(cause: NotFromServer) {
  const { ok, status, headers } = cause.reply
  if (ok && (headers.has("stream-next-offset") || headers.has("stream-extensions"))) {
    const message = `the response is a page or a listing that was not requested. ${QUERY_ADVICE}`
    return new StreamError("refused", message, { status })
  }
  return new StreamError("unavailable", cause.message, { status, cause })
}

/** The cure for a status that no retry changes, whoever has sent it. */
function adviceFor({ status, headers }: Reply) {
  if (status === 301) return `moved to ${headers.get("location")?.split("?")[0]}. Use that URL`
  if (status === 414 || status === 431)
    return "the URL or the headers are too long. For many streams, use a prefix"
  return undefined
}

/** @param problem the server's error code */
function codeOf(status: number, problem: string): StreamErrorCode {
  if (status === 404 || status === 410) return CODES.get(problem) ?? "unavailable"
  if (status === 401) return "unauthorized"
  if (status === 403) return "forbidden"
  // A redirect that is left has exceeded the limit, as while the nodes of a cluster disagree.
  return status >= 500 || [307, 308, 408, 429].includes(status) ? "unavailable" : "refused"
}
