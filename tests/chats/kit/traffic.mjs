// For tests that put a fault at each request of an operation. A first pass records the requests.
// Then each case runs on a chat of its own, and the first of two workers meets the fault.
//
// The gate runs a seeded sample. STREAMKEEPER_SWEEP_CASES sets its size, or is `all`.
// STREAMKEEPER_SWEEP_ONLY selects cases by a pattern for their names.

import { setTimeout as sleep } from "node:timers/promises"
import { IS_LONG, randomOf } from "../../../sdk/js/test/kit/index.mjs"
import { ChatApp, WORKER } from "./app.mjs"
import { Relay } from "./relay.mjs"

export const ONLY = process.env.STREAMKEEPER_SWEEP_ONLY

/** The cases to run. `size` is their number in the gate. */
export function sampleOf(all, size) {
  const wanted = process.env.STREAMKEEPER_SWEEP_CASES ?? (IS_LONG ? "all" : size)
  return all
    .filter(({ name }) => name.match(ONLY ?? ""))
    .map((it) => [randomOf(it.name)(2 ** 32), it])
    .sort(([a], [b]) => a - b)
    .map(([, it]) => it)
    .slice(0, Number(wanted) || all.length)
}

/**
 * The requests of one owner, with a fault. `once` of the fault hits the request with the key, and
 * `then` each later one.
 */
class Traffic {
  /** Each request of the first worker as `METHOD PATH COUNT`, because parallel ones have no order. */
  keys = []
  /** The kinds of the first worker's requests that no fault has met. */
  passed = new Set()
  /** The requests of both workers. */
  requests = []
  lastAt = 0
  isHit = false

  constructor(key, fault) {
    Object.assign(this, { key, fault })
  }

  pass(request, worker, kind) {
    this.lastAt = performance.now()
    this.requests.push(request)
    const verdict = this.isHit ? this.fault?.then?.(request, worker) : this.#count(worker, kind)
    if (!verdict && worker === 0) this.passed.add(kind)
    return verdict
  }

  #count(worker, kind) {
    if (worker !== 0) return undefined
    const key = `${kind} ${this.keys.filter((other) => other.startsWith(`${kind} `)).length}`
    this.keys.push(key)
    this.isHit = key === this.key
    return this.isHit && this.fault.once
  }

  /** Waits until there was no request for this time. */
  async quiet(ms) {
    while (performance.now() - this.lastAt < ms) await sleep(ms / 2)
  }
}

/** The owner and the kind of a request, or of each entry of a batch. */
function partsOf({ isBatch, method, url, body, headers }) {
  const parts = isBatch
    ? JSON.parse(body).entries.map(({ head, stream }) => [head ? "HEAD" : "POST", stream])
    : [[headers["stream-erase"] ? "ERASE" : method, url]]
  return parts.map(([verb, name]) => {
    const path = name.replace(/^.*?owner\d+\/|\?.*/g, "").replace(/runs\/\w{8,}/, "runs/NEW")
    return { owner: /owner\d+/.exec(name)?.[0], kind: `${verb} ${path}` }
  })
}

/** An application with a relay between each worker and the server. */
export class WatchedApp extends ChatApp {
  #traffics = new Map()
  #owners = 0

  async start(options, { allowsBatches = true } = {}) {
    await this.startWithoutWorkers()
    const workers = [0, 1].map(async (worker) => {
      const relay = await new Relay(() => new URL(this.server.url).origin).start()
      relay.allowsBatches = allowsBatches
      relay.rules.add((request) =>
        partsOf(request)
          .map(({ owner, kind }) => this.#traffics.get(owner)?.pass(request, worker, kind))
          .find(Boolean),
      )
      return this.worker(WORKER, { storage: relay.url, ...options })
    })
    this.workers = await Promise.all(workers)
    return this
  }

  /** A chat that shares no stream with another. */
  ownChat() {
    return this.chat(`owner${this.#owners++}`, "chat")
  }

  watch(chat, key, fault) {
    const traffic = new Traffic(key, fault)
    this.#traffics.set(chat.name[1], traffic)
    return traffic
  }
}
