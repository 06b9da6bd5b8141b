// The refusal of a request to a chat. Its message can be shown to the user.

/**
 * The cause of a {@link ChatError}. `refused` is any response of the application itself, such as
 * 401 or 429.
 */
export type ChatErrorCode =
  | "invalid_request"
  | "invalid_name"
  | "method_not_allowed"
  | "busy"
  | "stale"
  | "stopped"
  | "too_large"
  | "unsupported_media_type"
  | "storage_refused"
  | "unavailable"
  | "refused"

/**
 * The cause of `storage_refused`, if it is known. `full`: a disk, a quota or a stream limit is
 * reached. `gap`: records of the history are missing. Later versions may add reasons.
 */
export type ChatErrorReason = "full" | "gap" | (string & {})

const STATUSES: Record<string, number | undefined> = {
  invalid_request: 400,
  invalid_name: 400,
  method_not_allowed: 405,
  busy: 409,
  stale: 409,
  stopped: 409,
  too_large: 413,
  unsupported_media_type: 415,
  storage_refused: 500,
  unavailable: 503,
}

/** A refused request. Its message may be shown to the user. */
export class ChatError extends Error {
  declare readonly code: ChatErrorCode
  /** The HTTP status. */
  declare readonly status: number
  declare readonly reason?: ChatErrorReason

  constructor(code: ChatErrorCode, message: string, status: number = STATUSES[code] ?? 400) {
    super(message)
    this.name = "ChatError"
    this.code = code
    this.status = status
    this.reason = undefined
  }
}

export const invalid = (reason: string) =>
  new ChatError("invalid_request", `The request is not valid: ${reason}.`)
export const stale = () =>
  new ChatError("stale", "The chat was changed in another tab or on another device.")
export const busy = () =>
  new ChatError("busy", "An answer is being written. Wait for it, or stop it.")

/** The body of a refusal. */
export interface Problem {
  status: number
  code: ChatErrorCode
  detail: string
  reason?: ChatErrorReason
}

export const errorOfProblem = ({ status, code, detail, reason }: Problem) =>
  Object.assign(new ChatError(code, detail, status), { reason })
