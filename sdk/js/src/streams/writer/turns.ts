// Lets the event loop run between the synchronous steps of a job. An `append` that resolved at once
// would never do so, and the writers would send nothing until the job ends.
//
// A short turn suffices between short steps. During a long step, requests time out and connections
// are closed, so the turn after it lasts until the writers have caught up.

import { canShare, host, soon } from "../../core/runtime.ts"
import { onAbort } from "./waiters.ts"

/** Time after a turn in which `append` resolves at once. */
const TURN_EVERY_MS = 20

const LONG_STEP_MS = 100

/** The limits of the turn after a long step. They bound the cost of an outage for the job. */
const SHARE_OF_STEP = 0.1
const LONGEST_TURN_MS = 1000

/** The application's tests may replace the global functions. */
const timers = { set: setTimeout.bind(globalThis), clear: clearTimeout.bind(globalThis) }

/** Each `append` reads the clock, and this one costs least. If it jumps, one turn is needless. */
const { now } = Date

/** The writers that have an append to send. */
export const busyWriters: Set<object> = new Set()

let lastTurnAt = -Infinity
let currentTurn: Promise<void> | undefined
/** Pending until the event loop runs `LONG_STEP_MS` after the last turn. */
let stepTimer: ReturnType<typeof setTimeout> | undefined

const stepMs = () => Math.abs(now() - lastTurnAt)

/** Notes that the event loop has just run. */
export function noteTurn() {
  lastTurnAt = now()
  // A hidden page delays its timers, so a late one proves nothing there.
  if (!canShare || !host.process?.versions?.node) return
  timers.clear(stepTimer)
  stepTimer = timers.set(() => (stepTimer = undefined), LONG_STEP_MS)
  // In Deno, a timer may be a number.
  stepTimer.unref?.()
}

function nextTask() {
  return new Promise<unknown>((resolve) => {
    if (host.setImmediate || !globalThis.MessageChannel) return soon(() => resolve(undefined))
    // Unlike a timer, a message is not delayed in a hidden page.
    const { port1, port2 } = new MessageChannel()
    port1.addEventListener("message", () => resolve(port1.close()))
    port1.start()
    port2.postMessage(0)
  })
}

async function takeTurn() {
  const isLong = stepTimer !== undefined && stepMs() > LONG_STEP_MS
  const limitMs = isLong ? Math.min(SHARE_OF_STEP * stepMs(), LONGEST_TURN_MS) : 0
  const deadline = performance.now() + limitMs
  // One task receives the last response, and the next sends the next append.
  await nextTask()
  await nextTask()
  while (busyWriters.size && performance.now() < deadline)
    await new Promise((resolve) => timers.set(resolve, 1))
  currentTurn = undefined
  noteTurn()
}

/** Cloudflare Workers share no promise between requests, and their clock stops during a step. */
export const isTurnDue = () => canShare && stepMs() >= TURN_EVERY_MS

/** Resolves after a turn, or early with the signal. */
export function turn(signal?: AbortSignal) {
  const shared = (currentTurn ??= takeTurn())
  if (!signal) return shared
  return new Promise<void>((resolve) => shared.then(onAbort(signal, resolve)).then(resolve))
}
