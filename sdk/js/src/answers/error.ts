// The error of the functions for answers and chats. A wrong argument is one from the start. All that
// concerns the server is a `Failure`, until it reaches the application.

import { Failure } from "../core/failure.ts"
import { membersOf } from "../core/text.ts"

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

/**
 * An error with a stable code. Its message has the URL of the stream, so it is for logs and not for
 * users.
 *
 * Each request whose outcome is unknown is retried, and stores nothing twice. The code `replaced`
 * follows 20 attempts to take a name.
 */
export class AnswerError extends Error {
  readonly code: AnswerErrorCode
  /** The status of the server's response, if there was one. */
  readonly status: number | undefined

  constructor(
    code: AnswerErrorCode,
    message: string,
    { status, ...options }: { status?: number; cause?: unknown } = {},
  ) {
    super(message, options)
    this.name = "AnswerError"
    this.code = code
    this.status = status
  }
}

/** `onError` and `onEnd` receive the same error for one failure. */
const exposed = new WeakMap<Failure<AnswerErrorCode>, AnswerError>()
const origins = new WeakMap<AnswerError, Failure<AnswerErrorCode>>()

/** The error that the application receives in place of a failure. Others remain as they are. */
export function answerErrorOf(error: unknown): unknown {
  if (!(error instanceof Failure)) return error
  if (!exposed.has(error)) {
    const { code, message, status, details } = error
    const options = { status, ...("cause" in details && { cause: answerErrorOf(details.cause) }) }
    const answerError = new AnswerError(code, message + adviceFor(error), options)
    exposed.set(error, answerError)
    origins.set(answerError, error)
  }
  return exposed.get(error)
}

/** Undoes `answerErrorOf`, for an error that a function of the application has passed on. */
export const failureOf = (error: unknown): unknown =>
  (error instanceof AnswerError && origins.get(error)) || error

function adviceFor({ status = 0, code }: Failure<AnswerErrorCode>) {
  if (status >= 300 && status < 400) return ". Set `url` or STREAM_URL to the final address"
  return status === 403 && code === "forbidden" ? " (the key lacks a grant)" : ""
}

export function throwAnswerError(error: unknown): never {
  throw answerErrorOf(error)
}

/** Functions for the application, which reject with an `AnswerError` in place of a failure. */
export function withAnswerErrors<Functions extends object>(functions: Functions): Functions {
  const wrapped = Object.entries(functions).map(([name, call]) => [
    name,
    (...given: unknown[]) => {
      const result = call(...given)
      return result instanceof Promise ? result.catch(throwAnswerError) : result
    },
  ])
  return Object.fromEntries(wrapped)
}

export const isAbort = (error: unknown) => membersOf(error).name === "AbortError"

/** A callback of the application as a function that neither throws nor rejects. */
export const guarded =
  <T>(
    callback: (value: T) => unknown,
    report: (error: unknown, value: T) => void,
  ): ((value: T) => void) =>
  (value) =>
    void (async () => callback(value))().catch((error) => report(error, value))

export const guardedOnError = (onError: (error: unknown) => unknown) =>
  guarded(
    (error) => onError(answerErrorOf(error)),
    (own, error) => console.error("`onError` has thrown", own, "for", answerErrorOf(error)),
  )
