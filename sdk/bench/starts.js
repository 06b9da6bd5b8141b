// The cost of starting and ending an answer, which the cost of a token leaves out.

import { setTimeout as sleep } from "node:timers/promises"
import { read } from "./client.js"
import { now } from "./tokens.js"
import { quantile, startClock } from "./usage.js"

/** @import { Deployment } from "./deployment.js" */

let rounds = 0

/**
 * Starts `count` answers in each second. Each has one token.
 * @param {Deployment} deployment
 * @param {{ seconds: number }} times
 * @returns {Promise<import("./round.js").Figures>}
 */
export async function starts(deployment, { seconds }) {
  const { count, stores, worker } = deployment
  if (!worker) throw new Error("starts need a worker")
  const prefix = `start${rounds++}`
  const total = Math.ceil(count * seconds)
  /** @type {number[]} */
  const firsts = []

  /** @param {number} n */
  async function ask(n) {
    await sleep((n * 1000) / count)
    const answer = { name: `${prefix}-${n}`, tokens: 1 }
    const asked = now()
    return read(deployment, answer, () => firsts.push((now() - asked) / 1000)).catch((error) =>
      console.error(`${answer.name}: ${error.message}`),
    )
  }

  const workerClock = startClock([worker])
  const storeClock = startClock(stores)
  const from = now()
  const results = await Promise.all(Array.from({ length: total }, (_, n) => ask(n)))
  const workerTime = workerClock()
  return {
    busyPercent: (100 * workerTime) / (now() - from),
    workerMicros: workerTime / total,
    storeMicros: storeClock() / total,
    firstMs: quantile(firsts, 0.5),
    incomplete: results.filter((isComplete) => !isComplete).length,
  }
}
