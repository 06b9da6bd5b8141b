// What the runtime allows the requests of one process to share.

/** Cloudflare Workers forbid I/O on behalf of another request, so answers share nothing there. */
export const canShare = Reflect.get(globalThis, "navigator")?.userAgent !== "Cloudflare-Workers"

/** Runs a function after the events that are due now, whose tokens can then share its work. */
export const soon: (run: () => void) => unknown =
  globalThis.process?.versions?.node && canShare
    ? (Reflect.get(globalThis, "setImmediate") ?? setTimeout)
    : setTimeout
