// The text of a handler's failure, for the server's report.

import { membersOf } from "../../core/text.ts"

const MAX_CAUSES = 5

function describe(error: unknown) {
  const text = Object.prototype.toString.call(error)
  const isPlain = text === "[object Object]" && typeof membersOf(error).message !== "string"
  if (isPlain) return JSON.stringify(error)
  const { message, code } = membersOf(error)
  const own = String(error)
  // The `AggregateError` of a refused connection has only a code.
  if (message === "" && code) return `${own} ${code}`
  return own === "[object Object]" ? `${message}` : own
}

/** A handler can throw any value. */
export function textOf(thrown: unknown) {
  let text = ""
  try {
    text = describe(thrown)
    let { cause } = membersOf(thrown)
    for (let depth = 0; cause !== undefined && depth < MAX_CAUSES; depth++) {
      const { message, cause: next } = membersOf(cause)
      if (!message || !text.includes(`${message}`)) text += `: ${describe(cause)}`
      cause = next
    }
  } catch {
    // The text so far is all that there is.
  }
  return text || "an exception without a text"
}
