// What the runtime offers, and what it allows the requests of one process to share.

import { host } from "./host.ts"

const userAgent = host.navigator?.userAgent ?? ""

/** Bun, Deno and workerd imitate `process` too, but have their own user agent. */
export const isNode = userAgent.startsWith("Node.js/")

/** Cloudflare Workers forbid I/O on behalf of another request, so answers share nothing there. */
export const canShare = userAgent !== "Cloudflare-Workers"

/** Runs a function after the events that are due now, whose tokens can then share its work. */
export const soon: (run: () => void) => unknown =
  host.process?.versions?.node && canShare ? (host.setImmediate ?? setTimeout) : setTimeout
