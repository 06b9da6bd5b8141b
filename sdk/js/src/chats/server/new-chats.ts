// Tabs whose chat has no log yet. A GET creates nothing, so they poll. A claim in this process wakes
// them.

import type { Stream } from "../../core/credentials.ts"
import { canShare } from "../../core/runtime.ts"
import { sleep } from "../../core/time.ts"

const POLL_MS = 1000

/** The limit for all tabs together. */
const POLLS_PER_SECOND = 100

/** The URL of the log for each wait. */
const waiting = new Map<AbortController, string>()

/** Resolves when the log is worth another read, or when the wait is aborted. */
export async function untilNextPoll(log: Stream, wait: AbortController) {
  if (canShare) waiting.set(wait, log.url)
  await sleep(Math.max(POLL_MS, (1000 * waiting.size) / POLLS_PER_SECOND), wait.signal)
  waiting.delete(wait)
}

/** Reports the first turn of a log. */
export function announce(log: Stream) {
  for (const [wait, url] of waiting) if (url === log.url) wait.abort()
}
