// All decisions that rest on the texts of other people's programs, which offer nothing better.

/** Other servers of the protocol send no error code for a missing stream, but a sentence. */
export const saysMissing = (body: string) =>
  /^((source )?stream|fork source) (not found|is gone|is deleted)/i.test(body) ||
  body.startsWith('{"error":{"code":"SUBSCRIPTION_NOT_FOUND"')

/**
 * Who has written this `fetch`. Only its source shows that: an application's wrapper may copy every
 * property of the function that it wraps. A source that is not recognized only costs speed.
 */
export function authorOf(fetch: Function): "node" | "next" | "other" {
  const source = String(fetch)
  if (/internal\/deps\/undici|lazyUndici/.test(source)) return "node"
  return "__nextPatched" in fetch && source.includes("revalidate") ? "next" : "other"
}

/**
 * Next.js throws such an error through `fetch` or `cookies`, for example to learn that a page is
 * dynamic. It must reach the caller unchanged.
 */
export const isControlFlow = (error: unknown) => Boolean(Object(error).digest)
