// The errors of `resumableFetch`. `fetch` reports a broken connection as a `TypeError`, and
// frameworks rely on that. `useChat` resumes by itself after one whose message contains "network".

/**
 * The cause of a {@link ResumeError}. `unavailable` means that `retryTimeout` has passed, and
 * `refused` that the resume route has responded with a status such as 401. `stopped`, `replaced`,
 * `failed`, `interrupted` and `lost` are the endings of an answer.
 */
export type ResumeErrorCode =
  | "unavailable"
  | "refused"
  | "stopped"
  | "replaced"
  | "failed"
  | "interrupted"
  | "lost"
  | "invalid_option"

/**
 * The error of a body that cannot be continued. For `unavailable`, `cause` is the last failure.
 *
 * It is a `TypeError`, like those of `fetch`. `useChat` takes `unavailable`, `refused`, `replaced`
 * and `lost` for network errors. With `resume: true`, it therefore resumes when the user returns to
 * the tab.
 */
export class ResumeError extends TypeError {
  readonly code: ResumeErrorCode

  constructor(code: ResumeErrorCode, message: string, options?: ErrorOptions) {
    super(message, options)
    this.name = "ResumeError"
    this.code = code
  }
}

/** The error for a connection that could not be replaced. */
export const disconnected = (code: ResumeErrorCode, reason: string, options?: ErrorOptions) =>
  new ResumeError(code, `${reason} The network connection was lost.`, options)

export const unavailable = (cause?: unknown) =>
  disconnected("unavailable", "The answer cannot be reached at the moment.", { cause })

export const incomplete = (ending: string) => `The answer is incomplete (${ending}).`

/** Whether a request with this status may succeed if it is repeated unchanged. */
export const isTemporary = (status: number) => status >= 500 || status === 408 || status === 429
