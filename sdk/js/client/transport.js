// @ts-check
// What the runtime allows the requests of one process to share.
"use strict"

/** Cloudflare Workers forbid I/O on behalf of another request, so answers share nothing there. */
const canShare = Reflect.get(globalThis, "navigator")?.userAgent !== "Cloudflare-Workers"

/**
 * Runs a function after the events that are due now, whose tokens can then share its work.
 * @type {(run: () => void) => unknown}
 */
const soon =
  globalThis.process?.versions?.node && canShare
    ? (Reflect.get(globalThis, "setImmediate") ?? setTimeout)
    : setTimeout

module.exports = { canShare, soon }
