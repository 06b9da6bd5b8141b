// All decisions that rest on the texts and marks of other people's programs, which offer nothing
// better.

import { host } from "./host.ts"
import { membersOf } from "./text.ts"

/** Other servers of the protocol send no error code for a missing stream, but a sentence. */
export const saysMissing = (body: string) =>
  /^((source )?stream|fork source) (not found|is gone|is deleted)/i.test(body) ||
  body.startsWith('{"error":{"code":"SUBSCRIPTION_NOT_FOUND"')

/**
 * Whether the program runs in Next.js. Its standalone server may lack the variable, and an
 * application's wrapper of `fetch` may hide the mark.
 */
export const isNext = () => "__nextPatched" in fetch || Boolean(host.process?.env?.NEXT_RUNTIME)

/**
 * Next.js throws such an error through `fetch` or `cookies`, for example to learn that a page is
 * dynamic. It must reach the caller unchanged.
 */
export const isControlFlow = (error: unknown) => Boolean(membersOf(error).digest)
