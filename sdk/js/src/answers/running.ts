// The answers that this process writes, so that it can wait for them before it exits.

import { bound } from "../core/context.ts"
import { deferred, sleep, within } from "../core/time.ts"

/** Time for an interrupted answer to store its ending, besides the time of its hook. */
const ENDING_MS = 3000

/** Time for the last events to leave the process. */
const FLUSH_MS = 200

/** A set that all copies of this module share. A bundler may make one for each route. */
function shared<Member>(name: string) {
  const key = Symbol.for(`streamkeeper.${name}.1`)
  const sets: typeof globalThis & { [key]?: Set<Member> } = globalThis
  return (sets[key] ??= new Set())
}

const running = shared<{ interrupt?: () => unknown; hookMs: number; ended: Promise<void> }>(
  "running",
)

const closers = shared<() => void>("closers")

/**
 * Registers a response that stays open until the answers have ended. Returns the function to call
 * at its end.
 */
export function afterDrain(close: () => void) {
  closers.add(close)
  return () => void closers.delete(close)
}

/**
 * Registers an answer, and returns the function to call at its end.
 * @param interrupt none for other work, which is only waited for
 */
export function track(interrupt?: () => unknown, hookMs = 0) {
  const { promise, resolve } = deferred()
  const answer = { interrupt: interrupt && bound(interrupt), hookMs, ended: promise }
  running.add(answer)
  return () => {
    running.delete(answer)
    resolve()
  }
}

/** Waits for the running answers, and interrupts those that are left after the time. */
export async function drain(ms: number) {
  const deadline = performance.now() + ms
  do {
    await within(
      Math.max(0, deadline - performance.now()),
      Promise.all([...running].map(({ ended }) => ended)),
    )
    if (!running.size) await sleep(FLUSH_MS)
  } while (running.size && performance.now() < deadline)

  const rest = [...running]
  for (const { interrupt } of rest) interrupt?.()
  await Promise.all(rest.map(({ hookMs, ended }) => within(hookMs + ENDING_MS, ended)))
  if (rest.length) await sleep(FLUSH_MS)
  for (const close of closers) close()
  return { interrupted: rest.filter(({ interrupt }) => interrupt).length }
}
