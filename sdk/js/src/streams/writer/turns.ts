// Lets the event loop run between the synchronous steps of a job. An `append` that resolved at once
// would never do so, and the writers would send nothing until the job ends.
//
// A short turn suffices between short steps. During a long step, requests time out and connections
// are closed, so the turn after it lasts until the writers have caught up.
//
// The application's tests may replace timers and clocks, even before this module is loaded. So a turn
// does not wait for a clock, and in Node.js it relies on no timer either.

import { host } from "../../core/host.ts"
import { canShare, isNode, nextMessage, soon } from "../../core/runtime.ts"
import { onAbort } from "./waiters.ts"

/** Time after a turn in which `append` resolves at once. */
const TURN_EVERY_MS = 20

const LONG_STEP_MS = 100

/** The limits of the turn after a long step. They bound the cost of an outage for the job. */
const SHARE_OF_STEP = 0.1
const LONGEST_TURN_MS = 1000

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

const usesSoon = Boolean(host.setImmediate || !globalThis.MessageChannel)

/** One task receives the last response, and the next sends the next append. */
async function twoTasks() {
  for (let task = 0; task < 2; task++) await (usesSoon ? new Promise<void>(soon) : nextMessage())
}

function millisecond() {
  if (!isNode) return new Promise((resolve) => timers.set(resolve, 1))
  return nextMessage(Atomics.waitAsync(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1).value)
}

async function takeTurn() {
  const isLong = stepTimer !== undefined && stepMs() > LONG_STEP_MS
  const limitMs = isLong ? Math.min(SHARE_OF_STEP * stepMs(), LONGEST_TURN_MS) : 0
  const deadline = performance.now() + limitMs
  await twoTasks()
  for (let ms = 0; ms < limitMs && busyWriters.size && performance.now() < deadline; ms++)
    await millisecond()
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
