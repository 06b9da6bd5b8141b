// The tab that this code runs in: its id, and its share of the browser's connections.

import { uniqueId } from "../../core/random.ts"

/**
 * Chats of one origin that may hold a connection. Over HTTP/1.1 all tabs of a browser share six.
 */
const SLOTS = 3

const TAB_KEY = "streamkeeper-tab"

/** Outside of browsers, these members are missing. */
const { document, navigator, performance } = globalThis

/** An id that survives a reload. */
export function tabId(): string {
  try {
    const { sessionStorage } = document.defaultView as Window
    return (sessionStorage[TAB_KEY] ??= uniqueId())
  } catch {
    // There is no page, or its storage is blocked.
    return uniqueId()
  }
}

function isMultiplexed() {
  const navigation = performance.getEntriesByType?.("navigation")[0]
  return /^h[23]/.test((navigation as PerformanceNavigationTiming)?.nextHopProtocol)
}

/** Calls a function with the permission to hold a connection, or without it. */
export async function withSlot(use: (mayHold: boolean) => Promise<void>) {
  if (!document || isMultiplexed()) return use(true)
  // Pages without HTTPS have no locks, but only one of them has the focus.
  if (!navigator.locks) return use(document.hasFocus())
  for (let slot = 0; slot < SLOTS; slot++) {
    const release = await lock(`streamkeeper-slot-${slot}`)
    if (release) return use(true).finally(release)
  }
  return use(false)
}

/** Takes a lock if it is free, and returns the function that releases it. */
function lock(name: string): Promise<(() => void) | undefined> {
  return new Promise((resolve) => {
    const hold = (held: unknown) =>
      held ? new Promise((release) => resolve(() => release(null))) : resolve(undefined)
    navigator.locks.request(name, { ifAvailable: true }, hold).catch(() => resolve(undefined))
  })
}
