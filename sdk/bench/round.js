// One measurement: clients ask one after another, and the clocks run while all answers are under way.

import { request } from "node:http"
import { setTimeout as sleep } from "node:timers/promises"
import { create, feed } from "./feed.js"
import { RATE, TOKEN, now } from "./tokens.js"
import { quantile, residentMiB, startClock } from "./usage.js"

/** @import { Deployment } from "./deployment.js" */
/** @typedef {Record<string, number>} Figures */

/** Time between two questions. It does not divide the time between tokens, so answers are not in step. */
const GAP_MS = 6.9
const MAX_RAMP_MS = 2070
const SETTLE_MS = 300
/** An answer that is this late counts as incomplete. */
const PATIENCE_MS = 20_000
let rounds = 0

/**
 * Reads an answer from the worker, and returns whether it has each token once and in order.
 * @param {Deployment} deployment @param {import("./feed.js").Answer} answer
 * @param {(n: number, due: number) => void} onToken @returns {Promise<boolean>}
 */
function read({ worker, load, login }, { name, tokens }, onToken) {
  const options = {
    method: load === "write" ? "POST" : "GET",
    headers: login && { Authorization: login(name) },
    signal: AbortSignal.timeout(Math.round((tokens / RATE) * 1000) + PATIENCE_MS),
    agent: false,
  }
  return new Promise((resolve) => {
    let [unread, expected] = ["", 0]
    const asking = request(`${worker?.url}/${name}/${tokens}`, options, (response) => {
      response.on("close", () => resolve(response.complete && expected === tokens))
      response.setEncoding("utf8").on("data", (text) => {
        unread += text
        const end = unread.lastIndexOf("\n") + 1
        for (const [, n, due] of unread.slice(0, end).matchAll(TOKEN)) {
          if (Number(n) !== expected++) resolve(false)
          onToken(Number(n), Number(due))
        }
        unread = unread.slice(end)
      })
    })
    asking.on("error", () => resolve(false)).end()
  })
}

/** @param {Deployment} deployment @param {{ seconds: number, ramp?: number }} times @returns {Promise<Figures>} */
export async function round(deployment, { seconds, ramp }) {
  const { count, load, url, stores, worker } = deployment
  const rampMs = ramp ? ramp * 1000 : Math.min(count * GAP_MS, MAX_RAMP_MS)
  const prefix = `r${rounds++}`
  const names = Array.from({ length: count }, (_, n) => `${prefix}-${n}`)
  if (load !== "write") await create(url, names)
  const begin = now()
  const end = begin + (rampMs + SETTLE_MS) * 1000 + seconds * 1e6
  const answers = names.map((name, n) => {
    const start = begin + (n * rampMs * 1000) / count
    return { name, start, tokens: Math.ceil(((end - start) / 1e6) * RATE) + 3 }
  })

  const [delays, firsts] = /** @type {number[][]} */ ([[], []])
  const arrived = (/** @type {number} */ due) => delays.push((now() - due) / 1000)
  const feeding = load === "write" || feed(url, answers, worker ? undefined : arrived)
  const clients = (worker ? answers : []).map(async (answer) => {
    await sleep(Math.max(0, answer.start - now()) / 1000)
    const asked = now()
    return read(deployment, answer, (n, due) => {
      if (n === 0) firsts.push((now() - asked) / 1000)
      arrived(due)
    })
  })

  await sleep(rampMs + SETTLE_MS)
  const workers = worker ? [worker] : []
  const [workerClock, storeClock, from] = [startClock(workers), startClock(stores), now()]
  delays.length = 0
  await sleep(seconds * 1000)
  const [workerTime, storeTime, elapsed] = [workerClock(), storeClock(), now() - from]
  const figures = {
    tokensPerSecond: (delays.length * 1e6) / elapsed,
    busyPercent: (100 * (worker ? workerTime : storeTime)) / elapsed,
    workerMicros: worker ? workerTime / delays.length : NaN,
    storeMicros: storeTime / delays.length,
    memoryMiB: residentMiB(worker ? workers : stores),
    p50Ms: quantile(delays, 0.5),
    p99Ms: quantile(delays, 0.99),
  }
  await feeding
  const incomplete = (await Promise.all(clients)).filter((isComplete) => !isComplete).length
  return { ...figures, firstMs: quantile(firsts, 0.5), incomplete }
}
