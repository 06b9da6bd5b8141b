// Reads the start of a JSON object, such as the input of a tool call that was stopped.

import { isDeeper, isObject } from "../json.ts"

const MAX_DEPTH = 64

/** The members that are complete, and the start of a string. Empty for any other text. */
export function parsePartialObject(text: string) {
  for (const candidate of completions(text)) {
    try {
      const value = JSON.parse(candidate)
      return isObject(value) && !isDeeper(value, MAX_DEPTH) ? value : {}
    } catch {
      // The last member is incomplete. The next candidate omits it.
    }
  }
  return {}
}

/** Two ways to close the text: at its end, and before its last member. */
function completions(text: string) {
  let closers = ""
  let isInString = false
  let end = text.length
  let beforeMember = { end: 0, closers }
  for (let index = 0; index < text.length; index++) {
    const char = text[index]
    if (isInString && char === "\\") {
      const length = text[index + 1] === "u" ? 6 : 2
      if (index + length > text.length) end = index
      index += length - 1
    } else if (char === '"') {
      isInString = !isInString
    } else if (isInString) {
      continue
    } else if (char === "{" || char === "[") {
      closers = (char === "{" ? "}" : "]") + closers
      beforeMember = { end: index + 1, closers }
    } else if (char === "}" || char === "]") {
      closers = closers.slice(1)
    } else if (char === ",") {
      beforeMember = { end: index, closers }
    }
  }
  return [
    text.slice(0, end) + (isInString ? '"' : "") + closers,
    text.slice(0, beforeMember.end) + beforeMember.closers,
  ]
}
