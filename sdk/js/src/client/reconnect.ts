// Decides when a page replaces its connection to the application. Chats and answers share it.

/** Heartbeats that may be missing before a connection is replaced. */
export const MISSED_HEARTBEATS = 3

/** Longest pause between two attempts. */
export const LONGEST_BACKOFF_MS = 4000

/** Outside of browsers, this member is missing. */
const { document }: Record<string, any> = globalThis

/** The pause after a number of failures. It is random, so that tabs do not return all at once. */
export const backoffMs = (failures: number) =>
  Math.min(100 * 2 ** failures, LONGEST_BACKOFF_MS) * (0.5 + Math.random() / 2)

export const isHidden = () => document?.visibilityState === "hidden"

/** Reports that the tab is shown, hidden or back online. */
export function onPresence(listener: () => void, signal: AbortSignal) {
  document?.addEventListener("visibilitychange", listener, { signal })
  document?.defaultView?.addEventListener("online", listener, { signal })
}
