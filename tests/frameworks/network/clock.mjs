// A simulated clock. It replaces the timers of this process, and advances only when this process
// and the Python process are both idle. So the packages keep their default times.

import { setImmediate as turn } from "node:timers/promises"
import { randomOf } from "../../../sdk/js/test/kit/index.mjs"

/** Timers are rounded up to this period, so that many share one step. */
const TICK_MS = 100

/** The callbacks that are due, by their time. */
const timers = new Map()

export let now = 0

const rounded = (time) => Math.ceil(time / TICK_MS) * TICK_MS

function schedule(timer, ms) {
  timer.time = rounded(now + Math.max(ms || 0, 1))
  if (!timers.has(timer.time)) timers.set(timer.time, new Set())
  timers.get(timer.time).add(timer)
  return timer
}

function cancel(timer) {
  const peers = timers.get(timer?.time)
  if (peers?.delete(timer) && !peers.size) timers.delete(timer.time)
}

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms))

export function install() {
  const startedAt = Date.now()
  Date.now = () => startedAt + now
  performance.now = () => now
  // Pauses between attempts are random, and a seed must repeat its histories.
  const below = randomOf("pauses", 0)
  crypto.getRandomValues = (words) =>
    Object.assign(
      words,
      words.map(() => below(2 ** 32)),
    )
  globalThis.setTimeout = (run, ms) => schedule({ run }, ms)
  globalThis.setInterval = (run, ms) => schedule({ run, periodMs: ms }, ms)
  globalThis.clearTimeout = globalThis.clearInterval = cancel
}

/** Advances the time until the work is done. */
export async function simulate(work, python) {
  let isDone = false
  work.finally(() => (isDone = true)).catch(() => {})
  while (!isDone) {
    // Each exchange with Python is slow on a busy machine, so a step has only one.
    if (python.wakeAt <= now) await python.step(now)
    // The package itself defers writes by one turn.
    await turn()
    await turn()
    now = Math.min(Math.max(rounded(python.wakeAt), now + TICK_MS), ...timers.keys())
    for (const timer of timers.get(now) ?? []) {
      if (timer.periodMs) schedule(timer, timer.periodMs)
      timer.run()
    }
    timers.delete(now)
  }
  return work
}
