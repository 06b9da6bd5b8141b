// Decides when the appends with one set of credentials use a live batch: if they are frequent, and an
// ordinary request has shown that no proxy lies on their way. No message ever waits for one: until it
// is open, and after its end, ordinary requests carry everything.

import { LOAD_MS } from "./batch-rules.ts"
import type { Stream } from "./credentials.ts"
import { Failure } from "./failure.ts"
import { ASK_FOR_PORT, LiveBatch } from "./live-batch.ts"
import { attempt, type Init } from "./request.ts"
import { isNode } from "./runtime.ts"

/** Tests change these. */
export const LIVE = {
  /** Requests in a second from which a live batch is opened. */
  often: 16,
  /** Live batches of the process. Each user may have their own credentials. */
  most: 64,
  /** This limit ends idle live batches, and those of a token that was renewed. */
  ageMs: 5000,
  /** The time without another attempt, after a failure or behind a proxy. */
  pauseMs: 5000,
}

/** Credentials whose state is remembered. */
const REMEMBERED = 1000

/** They outlast their batchers, because each writer may append only once. */
const routes: Map<string, LiveRoute> = new Map()

let batches = 0

/** @param key of a batcher. It is empty without a batch route */
export function liveRouteOf(key: string, route: Stream): LiveRoute | undefined {
  if (!key || !isNode || route.fetch) return undefined
  const live = routes.get(key) ?? new LiveRoute(route)
  // The first one was used least recently.
  routes.delete(key)
  const [oldest] = routes.keys()
  if (routes.size >= REMEMBERED) routes.delete(oldest)
  routes.set(key, live)
  return live
}

export class LiveRoute {
  #route
  #batch: LiveBatch | undefined
  #pausedUntil = -Infinity
  #requests = new Rate(1000)
  #entries = new Rate(LOAD_MS)

  constructor(route: Stream) {
    this.#route = route
  }

  /** The entries of the last `LOAD_MS`, if a live batch is open. */
  loadAt(now: number) {
    return this.#batch?.isOpen ? this.#entries.at(now) : undefined
  }

  /** Counts entries that leave now. Returns the live batch for them, if one is open. */
  use(now: number, entries: number) {
    this.#requests.add(now, 1)
    this.#entries.add(now, entries)
    return this.#batch?.takesLine() ? this.#batch : undefined
  }

  /** Sends an ordinary request. If a live batch is wanted, its response decides about that. */
  async attempt(stream: Stream, init: Init) {
    if (!this.#isWanted()) return attempt(stream, init)
    const reply = await attempt(stream, { ...init, headers: { ...init.headers, ...ASK_FOR_PORT } })
    if (reply instanceof Failure || !this.#isWanted()) return reply
    if (reply.isDirect) this.#open()
    else this.#pause()
    return reply
  }

  #isWanted() {
    if (this.#batch || batches >= LIVE.most) return false
    const now = performance.now()
    return now >= this.#pausedUntil && this.#requests.at(now) >= LIVE.often
  }

  #open() {
    const onRetired = (hasFailed: boolean) => {
      batches--
      this.#batch = undefined
      if (hasFailed) this.#pause()
    }
    try {
      this.#batch = new LiveBatch(this.#route, LIVE.ageMs, onRetired)
      batches++
    } catch {
      // The agent of a library may throw.
      this.#pause()
    }
  }

  #pause() {
    this.#pausedUntil = performance.now() + LIVE.pauseMs
  }
}

/** Counts events in fixed periods. */
class Rate {
  #periodMs
  #period = -Infinity
  #count = 0
  #previous = 0

  constructor(periodMs: number) {
    this.#periodMs = periodMs
  }

  add(now: number, count: number) {
    this.#advance(now)
    this.#count += count
  }

  /** The count of the current period, or that of the one before it if that is higher. */
  at(now: number) {
    this.#advance(now)
    return Math.max(this.#count, this.#previous)
  }

  #advance(now: number) {
    const period = Math.floor(now / this.#periodMs)
    if (period === this.#period) return
    this.#previous = period === this.#period + 1 ? this.#count : 0
    this.#count = 0
    this.#period = period
  }
}
