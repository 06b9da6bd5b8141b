// The error of all functions that use a server.

import type { Reply } from "./exchange.ts"

/** The cause of an {@link AnswerError}. */
export type AnswerErrorCode =
  | "unauthorized"
  | "forbidden"
  | "unavailable"
  | "refused"
  | "replaced"
  | "invalid_name"
  | "invalid_option"
  | "not_event_stream"
  | "event_too_large"

export type Failure = AnswerError

/**
 * An error with a stable code. Its message has the URL of the stream, so it is for logs and not for
 * users.
 *
 * Each request whose outcome is unknown is retried, and stores nothing twice. The code `replaced`
 * follows 20 attempts to take a name.
 */
export class AnswerError extends Error {
  declare readonly code: AnswerErrorCode
  /** The status of the server's response, if there was one. */
  declare readonly status: number | undefined
  /**
   * The server's error code.
   * @internal
   */
  declare readonly problem?: string
  /**
   * Seconds after which the server wants the next attempt.
   * @internal
   */
  declare readonly retryAfter?: number
  #reply

  constructor(
    code: AnswerErrorCode,
    message: string,
    {
      status,
      problem,
      retryAfter,
      reply,
      ...options
    }: {
      status?: number
      problem?: string
      retryAfter?: number
      cause?: unknown
      reply?: Reply
    } = {},
  ) {
    super(message, options)
    this.name = "AnswerError"
    this.code = code
    this.status = status
    if (problem) this.problem = problem
    if (retryAfter) this.retryAfter = retryAfter
    this.#reply = reply
  }

  /**
   * The response with which the server has refused. A logger does not print it.
   * @internal
   */
  get reply() {
    return this.#reply
  }
}

/** Whether the server has answered with one of these statuses. */
export const hasStatus = (error: unknown, ...statuses: number[]) =>
  error instanceof AnswerError && statuses.includes(error.status ?? 0)

export const isAbort = (error: unknown) => Object(error).name === "AbortError"

/** A callback of the application as a function that neither throws nor rejects. */
export const guarded =
  <T>(
    callback: (value: T) => unknown,
    report: (error: unknown, value: T) => void,
  ): ((value: T) => void) =>
  (value) =>
    void (async () => callback(value))().catch((error) => report(error, value))

export const guardedOnError = (onError: (error: unknown) => unknown) =>
  guarded(onError, (own, error) => console.error("`onError` has thrown", own, "for", error))
