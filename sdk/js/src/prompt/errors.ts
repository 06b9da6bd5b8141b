// Finds the cause in a provider's error. Python's convert/_errors.py has the same rules, and
// sdk/cases/provider-errors.json contains their cases.

import { REFUSALS } from "../answers/refusals.ts"
import { isObject, type Members } from "../chats/json.ts"
import { membersOf } from "../core/text.ts"

/** The error of the AI SDK for content that a provider cannot read, such as a type of file. */
const UNSUPPORTED = "AI_UnsupportedFunctionalityError"

/** The status for each name that OpenAI or Anthropic give to an error inside a stream. */
const STATUSES = new Map<unknown, number>([
  ["context_length_exceeded", 400],
  ["invalid_prompt", 400],
  ["insufficient_quota", 429],
  ["rate_limit_error", 429],
  ["rate_limit_exceeded", 429],
  ["api_error", 500],
  ["server_error", 500],
  ["overloaded_error", 529],
])

/**
 * The AI SDK's package for OpenAI invents the status 500 for each error event that it does not know.
 * Returns that event, so that only the provider's own words count.
 */
function eventBehind({ statusCode, responseHeaders, data }: Members) {
  const type = membersOf(responseHeaders)["content-type"]
  const isStream = typeof type === "string" && type.startsWith("text/event-stream")
  if (statusCode !== 500 || !isStream) return undefined
  const { response, error } = membersOf(data)
  return membersOf(response).error ?? error ?? data
}

/** The HTTP status that an error has or stands for, if any. */
export function statusOf(error: unknown) {
  // The AI SDK wraps the error of a call that it has repeated.
  const last = (isObject(error) ? error.lastError : undefined) ?? error
  if (!isObject(last)) return undefined
  const { name, statusCode, status, code, type } = membersOf(eventBehind(last) ?? last)
  if (name === UNSUPPORTED) return 415
  return [statusCode, status, code, type]
    .map((value) => STATUSES.get(value) ?? Number(value))
    .find((value) => value >= 400 && value < 600)
}

/**
 * Whether a provider has refused a prompt for its content or size: the error has the `statusCode`,
 * `status` or `code` 400, 413, 415 or 422, has OpenAI's code `context_length_exceeded` or
 * `invalid_prompt`, or is the AI SDK's `UnsupportedFunctionalityError`.
 */
export function isRefusal(error: unknown): boolean {
  return REFUSALS.includes(statusOf(error) ?? 0)
}
