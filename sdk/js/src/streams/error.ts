// The error of the functions for streams, and what the server's refusals mean for them.

import { Failure, hasStatus } from "../core/failure.ts"
import type { Reply } from "../core/reply.ts"
import { MISSING } from "../core/responses.ts"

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
 * * `unavailable`: any other failure. It is reported to `onStatus`. Only a worker's output throws
 *   it, if its stream is quarantined or restarting.
 * * `closed`: a writer has appended to a closed stream.
 * * `superseded`: a later writer with the same name has taken over.
 * * `too_large`: a message exceeds the limit of the server or a proxy.
 * * `other_input`: a writer with `replay` has received other messages than its name has stored.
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
  | "other_input"

/** Inside this folder, every error is a failure. Only the application receives a `StreamError`. */
export type StreamFailure = Failure<StreamErrorCode>

export const QUERY_ADVICE = "Check that each proxy forwards the query unchanged"

/** A stream cannot be read or written. The message names the URL without its query, and the cause. */
export class StreamError extends Error {
  /** The kind of failure. It is stable, unlike the message. */
  readonly code: StreamErrorCode
  /** The HTTP status of the response, if there was one. */
  readonly status?: number
  /** With the code `trimmed`: the oldest offset that remains. */
  readonly earliestOffset?: string

  /** @internal */
  constructor(failure: StreamFailure) {
    super(failure.message, "cause" in failure ? { cause: streamErrorOf(failure.cause) } : {})
    this.name = "StreamError"
    this.code = failure.code
    this.status = failure.status
    this.earliestOffset = earliestOffsetOf(failure)
  }
}

/** The error that the application receives in place of a failure. Others remain as they are. */
export const streamErrorOf = (error: unknown): unknown =>
  error instanceof Failure ? new StreamError(error) : error

export const earliestOffsetOf = ({ details }: Failure<string>) =>
  details.reply?.headers.get("stream-earliest-offset") ?? undefined

/** Ends a request without a report or a pause, because another kind of request must follow. */
export class Detour extends Error {}

/** The failure of a request, with the code and the advice that apply to any stream. */
export const explained = (failure: Failure, subject: string): StreamFailure =>
  failure.as(codeOf(failure)).about(subject, adviceFor(failure.details.reply))

function codeOf(failure: Failure): StreamErrorCode {
  const { code, details } = failure
  if (code === "invalid_name") return "refused"
  if (code !== "refused" || !hasStatus(failure, ...MISSING)) return code
  if (details.problem === "offset_stale") return "replaced"
  // Other servers of the protocol send no code.
  const isTrimmed = details.problem
    ? details.problem === "offset_trimmed"
    : earliestOffsetOf(failure)
  return isTrimmed ? "trimmed" : "not_found"
}

/** The cure for a status that no retry changes, whoever has sent it. */
function adviceFor(reply: Reply | undefined) {
  if (reply?.status === 301)
    return `301 moved to ${reply.headers.get("location")?.split("?")[0]}. Use that URL`
  if (reply?.status === 414 || reply?.status === 431)
    return `${reply.status} the URL or the headers are too long. For many streams, use a prefix`
  return undefined
}
