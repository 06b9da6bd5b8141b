// One measurement: clients ask one after another, and the clocks run while all answers are under
// way.

import { setTimeout as sleep } from "node:timers/promises"
import { read } from "./client.js"
import { create, feed } from "./feed.js"
import { RATE, now } from "./tokens.js"
import { quantile, startClock } from "./usage.js"

/** @import { Deployment } from "./deployment.js" */
/** @typedef {Record<string, number>} Figures */

/**
 * Time between two questions. It does not divide the time between tokens, so answers are not in
 * step.
 */
const GAP_MS = 6.9
const MAX_RAMP_MS = 2070
const SETTLE_MS = 300
/**
 * A burst of new chats takes longer to start, and the clocks must not count that as the cost of
 * tokens.
 */
const CHATS_SETTLE_MS = 1200
let rounds = 0

/**
 * @param {Deployment} deployment
 * @param {{ seconds: number, ramp?: number }} times
 * @returns {Promise<Figures>}
 */
export async function round(deployment, { seconds, ramp }) {
  const { count, load, url, stores, worker } = deployment
  const rampMs = ramp ? ramp * 1000 : Math.min(count * GAP_MS, MAX_RAMP_MS)
  const startMs = rampMs + (deployment.store === "chats" ? CHATS_SETTLE_MS : SETTLE_MS)
  const prefix = `r${rounds++}`
  const names = Array.from({ length: count }, (_, n) => `${prefix}-${n}`)
  const isFed = load === "resume" || load === "alone"
  if (isFed) await create(url, names)
  const begin = now()
  const end = begin + startMs * 1000 + seconds * 1e6
  const answers = names.map((name, n) => {
    const start = begin + (n * rampMs * 1000) / count
    return { name, start, tokens: Math.ceil(((end - start) / 1e6) * RATE) + 3 }
  })

  /** @type {number[]} */
  const delays = []
  /** @type {number[]} */
  const firsts = []
  const arrived = (/** @type {number} */ due) => delays.push((now() - due) / 1000)
  const feeding = isFed && feed(url, answers, worker ? undefined : arrived)
  const clients = (worker ? answers : []).map(async (answer) => {
    await sleep(Math.max(0, answer.start - now()) / 1000)
    const asked = now()
    return read(deployment, answer, (n, due) => {
      if (n === 0) firsts.push((now() - asked) / 1000)
      arrived(due)
    }).catch((error) => console.error(`${answer.name}: ${error.message}`))
  })

  await sleep(startMs)
  const workers = worker ? [worker] : []
  const workerClock = startClock(workers)
  const storeClock = startClock(stores)
  const from = now()
  delays.length = 0
  await sleep(seconds * 1000)
  const workerTime = workerClock()
  const storeTime = storeClock()
  const elapsed = now() - from
  const figures = {
    tokensPerSecond: (delays.length * 1e6) / elapsed,
    busyPercent: (100 * (worker ? workerTime : storeTime)) / elapsed,
    workerMicros: worker ? workerTime / delays.length : NaN,
    storeMicros: storeTime / delays.length,
    memoryMiB: (worker ?? stores[0]).residentMiB(),
    p50Ms: quantile(delays, 0.5),
    p99Ms: quantile(delays, 0.99),
  }
  await feeding
  const incomplete = (await Promise.all(clients)).filter((isComplete) => !isComplete).length
  return { ...figures, firstMs: quantile(firsts, 0.5), incomplete }
}
