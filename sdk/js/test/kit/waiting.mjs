// Waiting for a condition.

import assert from "node:assert/strict"
import { setTimeout as sleep } from "node:timers/promises"

/**
 * Polls until `holds` returns a true value.
 * @param {string} what
 * @param {() => unknown} holds
 */
export async function eventually(what, holds, ms = 60_000, pauseMs = 10) {
  const deadline = performance.now() + ms
  while (!(await holds())) {
    assert.ok(performance.now() < deadline, `not within ${ms} ms: ${what}`)
    await sleep(pauseMs)
  }
}

/**
 * Polls longer and less often, for tests that load the machine.
 * @type {(what: string, holds: () => unknown, ms?: number) => Promise<void>}
 */
export const patiently = (what, holds, ms = 90_000) => eventually(what, holds, ms, 50)
