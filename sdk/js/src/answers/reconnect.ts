// Decides when a page replaces its connection to the application. Chats and answers share it.

import { host } from "../core/host.ts"

/** Heartbeats that may be missing before a connection is replaced. */
export const MISSED_HEARTBEATS = 3

export const isHidden = () => host.document?.visibilityState === "hidden"

/** Reports that the tab is shown, hidden or back online. */
export function onPresence(listener: () => void, signal: AbortSignal) {
  host.document?.addEventListener("visibilitychange", listener, { signal })
  host.document?.defaultView?.addEventListener("online", listener, { signal })
}
