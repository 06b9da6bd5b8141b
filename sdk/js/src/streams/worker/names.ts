// Turns the names of streams into URLs. Whoever can create a stream chooses the name that a handler
// receives, so no name may lead to another stream or server.

import { parseUrl } from "../../core/credentials.ts"

export const looksLikeUrl = (text: string) => /^https?:\/\//.test(text)

/** @param base the URL of the server's streams */
export const urlOf = (base: string, name: string) =>
  `${base}/${name.split("/").map(encodeURIComponent).join("/")}`

/** A URL drops the segments `.` and `..`, and `__ds` begins the server's own routes. */
const NO_STREAM = /^$|(^|\/)\.\.?(\/|$)|^__ds(\/|$)/

/**
 * The URL for the argument of a handler's `openWriter`. Throws a `TypeError`.
 * @param input the name of the handler's stream
 */
export function outputUrl(given: string | URL, base: string, input: string) {
  if (typeof given !== "string") return parseUrl(given)
  if (looksLikeUrl(given)) {
    if (!/https?:\/\//i.test(input)) return parseUrl(given)
    throw new TypeError(
      "the name of the input stream contains a URL, so `openWriter` takes no URL as a string. " +
        "Pass a `URL` object if the address does not come from that name",
    )
  }
  if (given.isWellFormed() && !NO_STREAM.test(given)) return urlOf(base, given)
  throw new TypeError(
    `${JSON.stringify(given)} cannot be the name of an output. It must be valid Unicode, ` +
      "and must not be empty, have a segment `.` or `..`, or be below `__ds`",
  )
}
