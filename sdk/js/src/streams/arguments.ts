// The arguments `url` and `headers`, which may be functions.

/** Outside of browsers, these members are missing. */
const scope: Record<string, any> = globalThis

export function parseUrl(url: string | URL) {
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

export const renew = (value: unknown) => (typeof value === "function" ? value() : value)
