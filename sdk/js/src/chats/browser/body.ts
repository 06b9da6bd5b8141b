// The `body` that a page passes to its route.

import type { ConnectOptions } from "./types.ts"

/**
 * Returns the function that computes the body when the request is sent.
 * @param own the members of one request
 */
export function bodyOf({ body }: ConnectOptions, own?: object) {
  const common = typeof body === "function" ? body : () => body
  return async () => ({ ...(await common()), ...own })
}
