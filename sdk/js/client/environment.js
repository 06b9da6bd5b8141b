// @ts-check
// The address of the server and its key, as all entry points read them from the environment.
"use strict"

const { AnswerError } = require("./error.js")

function environment() {
  /** @type {Record<string, string | undefined>} */
  const env = globalThis.process?.env ?? {}
  return { url: env.STREAM_URL, auth: env.STREAM_AUTH }
}

/**
 * The headers of each request.
 * @param {string | undefined} auth
 * @param {Record<string, string>} [given]
 */
function allHeaders(auth, given) {
  try {
    const headers = fixedHeaders(given)
    if (auth && !headers.has("authorization"))
      headers.set("authorization", `Bearer ${auth.trim().replace(/^Bearer /, "")}`)
    return Object.fromEntries(headers)
  } catch {
    // The cause would quote the key.
    throw new AnswerError(
      "invalid_option",
      "`auth`, STREAM_AUTH or `headers` contains characters that are invalid in a header",
    )
  }
}

let hasWarned = false

/**
 * The option `headers`. Browser clients accept a function there, so users try one here too.
 * `Headers` would ignore it, or send its source as a value.
 * @param {Record<string, string>} [given]
 */
function fixedHeaders(given) {
  const values = [given, ...Object.values(given ?? {})]
  if (!hasWarned && values.some((value) => typeof value === "function")) {
    hasWarned = true
    console.warn(
      "streamkeeper: the option `headers` contains a function, which is never called. " +
        "Pass an object whose values are strings",
    )
  }
  return new Headers(given)
}

module.exports = { allHeaders, environment, fixedHeaders }
