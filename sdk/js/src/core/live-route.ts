// Decides when the appends with one set of credentials use a live batch. No message ever waits for
// one: until it is open, and after its end, ordinary requests carry everything.

import type { Stream } from "./credentials.ts"
import { LiveBatch, type Reason } from "./live-batch.ts"
import { isNode } from "./runtime.ts"

/** Tests change these. */
export const LIVE = {
  /** Requests in a second from which a live batch is opened. */
  often: 16,
  /** Live batches of the process. Each user may have their own credentials. */
  most: 64,
  probeMs: 5000,
  /**
   * Short, because a proxy that stops waits for open requests. This limit also ends the live batch
   * of a token that was renewed, and lets a load balancer choose again.
   */
  ageMs: 5000,
  /** The time without another attempt, by the reason for the end of the last one. */
  pauseMs: { aged: 0, ended: 1000, broken: 30_000, denied: 300_000, unsupported: 300_000 },
}

/** Entries within `LOAD_MS` from which tokens wait for each other. */
const BUSY = 40
const LOAD_MS = 20

/** Their longest wait. */
const PACE_MS = 4

/** Credentials, and servers, whose state is remembered. */
const REMEMBERED = 1000

/** What all credentials have learnt about the way to a batch route. */
interface Way {
  /** One probe at a time is enough to find a proxy that buffers. */
  isProbing: boolean
  pausedUntil: number
}

const ways: Map<string, Way> = new Map()

/** They outlast their batchers, because each writer may append only once. */
const routes: Map<string, LiveRoute> = new Map()

let batches = 0

/** @param key of a batcher. It is empty without a batch route */
export function liveRouteOf(key: string, route: Stream): LiveRoute | undefined {
  if (!key || !isNode || route.fetch) return undefined
  return remembered(routes, key, () => new LiveRoute(route))
}

/** Forgets the value that was used least recently. */
function remembered<Value>(values: Map<string, Value>, key: string, create: () => Value) {
  const value = values.get(key) ?? create()
  values.delete(key)
  const [oldest] = values.keys()
  if (values.size >= REMEMBERED) values.delete(oldest)
  values.set(key, value)
  return value
}

export class LiveRoute {
  #route
  #way
  #batch: LiveBatch | undefined
  #pausedUntil = -Infinity
  #requests = new Rate(1000)
  #entries = new Rate(LOAD_MS)

  constructor(route: Stream) {
    this.#route = route
    this.#way = remembered(ways, route.url, () => ({ isProbing: false, pausedUntil: -Infinity }))
  }

  get isOpen() {
    return this.#batch?.isOpen ?? false
  }

  /** The least time between two lines with the tokens of answers. */
  get paceMs() {
    return this.#entries.at(performance.now()) >= BUSY ? PACE_MS : 0
  }

  /** Counts entries that leave now. Returns the live batch for them, if one is open. */
  use(entries: number) {
    const now = performance.now()
    this.#requests.add(now, 1)
    this.#entries.add(now, entries)
    if (this.isOpen) return this.#batch
    if (this.#mayOpen(now)) this.#open()
    return undefined
  }

  #mayOpen(now: number) {
    if (this.#batch || this.#way.isProbing || batches >= LIVE.most) return false
    const isPaused = now < Math.max(this.#pausedUntil, this.#way.pausedUntil)
    return !isPaused && this.#requests.at(now) >= LIVE.often
  }

  #open() {
    const way = this.#way
    let hasOpened = false
    const onOpen = () => {
      hasOpened = true
      way.isProbing = false
    }
    const onRetired = (reason: Reason) => {
      if (!hasOpened) way.isProbing = false
      batches--
      this.#batch = undefined
      this.#pause(reason)
    }
    try {
      this.#batch = new LiveBatch(this.#route, LIVE, { onOpen, onRetired })
    } catch {
      // The ordinary requests report an invalid header or agent.
      return this.#pause("denied")
    }
    way.isProbing = true
    batches++
  }

  #pause(reason: Reason) {
    const until = performance.now() + LIVE.pauseMs[reason]
    if (reason === "broken" || reason === "unsupported")
      this.#way.pausedUntil = Math.max(this.#way.pausedUntil, until)
    else this.#pausedUntil = until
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
