// The one type of failure, and what the server's refusals mean. The public functions turn a failure
// into the error that their users know.

import type { Reply } from "./reply.ts"

/** The codes that the core gives. Only after `unavailable` may a retry help. */
export type FailureCode = "unavailable" | "unauthorized" | "forbidden" | "invalid_name" | "refused"

interface Details {
  /** The status of the server's response. */
  status?: number
  /** The server's error code. */
  problem?: string
  /** The time that the response asks to wait. */
  retryAfterMs?: number
  /** The response with which the server has refused. An entry of a batch has none. */
  reply?: Reply
  /** A response that is not the server's own. */
  foreign?: Reply
  /** Whether the connection was closed before any response, as an idle one may be. */
  isStale?: boolean
  /** The message without its subject. */
  reason?: string
  cause?: unknown
}

/** A failed request, or a failed operation of several requests. A layer may add codes. */
export class Failure<Code extends string = FailureCode> extends Error {
  readonly code: Code
  /** The status of the server's response, if there was one. */
  readonly status: number | undefined
  /** Private, so that a logger prints no response. */
  #details: Details

  constructor(code: Code, message: string, details: Details = {}) {
    super(message, "cause" in details ? { cause: details.cause } : {})
    this.code = code
    this.status = details.status
    this.#details = details
  }

  get details() {
    return this.#details
  }

  /** The same failure with another code. */
  as<Other extends string>(code: Other) {
    return new Failure(code, this.message, this.#details)
  }

  /** The same failure, whose message begins with this subject in place of any earlier one. */
  about(subject: string, reason = this.#details.reason ?? this.message) {
    return new Failure(this.code, `${subject}: ${reason}`, { ...this.#details, reason })
  }
}

/** The server's codes for a 404 or 410 that concerns the stream, and not the route. */
const OF_STREAM = ["stream_not_found", "stream_gone", "offset_stale", "offset_trimmed"]

/** The longest part of a refusal that a message quotes. */
const QUOTED_CHARACTERS = 500

/** Whether a request may have been applied despite this status (sdk/cases/error-codes.json). */
const leavesDoubt = (status: number) =>
  status === 408 || (status >= 500 && status !== 501 && status !== 507)

/** Whether a request may have been applied, or may still be. */
export const mayBeApplied = ({ code, status }: Failure) =>
  code === "unavailable" && (status === undefined || leavesDoubt(status))

/**
 * Whether a request without a limit outlasts this refusal, although others end: a full disk, a
 * missing route, or too many redirects, as while the nodes of a cluster disagree.
 */
function isOutlasted(status: number, problem: string | undefined) {
  if (status === 404 || status === 410) return problem !== undefined && !OF_STREAM.includes(problem)
  return status >= 500 || status === 307 || status === 308
}

function codeOf(status: number, problem: string | undefined, isEndless?: boolean): FailureCode {
  if (status === 401) return "unauthorized"
  if (status === 403) return "forbidden"
  if (problem === "invalid_stream_name") return "invalid_name"
  if (status === 429 || leavesDoubt(status)) return "unavailable"
  return isEndless && isOutlasted(status, problem) ? "unavailable" : "refused"
}

/** The failure of a request, or of an entry of a batch, that the server has refused. */
export function refused(
  { detail, ...details }: Details & { status: number; detail: string },
  { isEndless, whyNoKey }: { isEndless?: boolean; whyNoKey?: string },
) {
  const { status, problem } = details
  const quote = (problem ? `${problem}: ${detail}` : detail).slice(0, QUOTED_CHARACTERS)
  const hint = status === 401 && whyNoKey ? ` (${whyNoKey})` : ""
  const message = `${status} ${quote}`.trimEnd() + hint
  return new Failure(codeOf(status, problem, isEndless), message, details)
}

/** Whether the server has answered with one of these statuses. */
export const hasStatus = (error: unknown, ...statuses: number[]) =>
  error instanceof Failure && statuses.includes(error.status ?? 0)

/** Whether the server has answered with this error code. */
export const hasProblem = (error: unknown, problem: string) =>
  error instanceof Failure && error.details.problem === problem

/** Whether an error is a failure with one of these codes. */
export const hasCode = (error: unknown, ...codes: string[]) =>
  error instanceof Failure && codes.includes(error.code)
