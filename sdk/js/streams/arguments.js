// @ts-check
// The arguments `url` and `headers`, which may be functions.
"use strict"

/**
 * Outside of browsers, these members are missing.
 * @type {Record<string, any>}
 */
const scope = globalThis

/** @param {string | URL} url */
function parseUrl(url) {
  // A page would take "undefined" or "[object Promise]" for a relative URL.
  const isUrl = typeof url === "string" || Boolean(url?.href)
  const parsed = isUrl && new URL(url, scope.document?.baseURI ?? scope.location?.href)
  // The fragment is never sent, so different names would reach the same stream.
  if (parsed && parsed.href.includes("#"))
    throw new TypeError("`url` must have no fragment. In a name, write `#` as `%23`")
  if (parsed && /^https?:$/.test(parsed.protocol) && !parsed.username && !parsed.password)
    return parsed
  throw new TypeError("`url` must be an HTTP or HTTPS URL without a user name or password")
}

/** @param {unknown} value */
const renew = (value) => (typeof value === "function" ? value() : value)

module.exports = { parseUrl, renew }
