// The costs of chats that are not those of a token: long histories and idle tabs.

import { once } from "node:events"
import { createInterface } from "node:readline"
import { setTimeout as sleep } from "node:timers/promises"
import { ask, open, send } from "./client.js"
import { startClock } from "./usage.js"

/** @import { Deployment } from "./deployment.js" */

/** One heartbeat of each tab. */
const IDLE_MS = 5000
let chats = 0

/**
 * Stores a chat with turns of 2.2 kB, and returns its URL at the worker.
 * @param {Deployment} deployment
 * @param {number} turns
 */
async function seed({ url, worker }, turns) {
  /**
   * @param {string} id
   * @param {string} role
   * @param {number} words
   */
  const message = (id, role, words) => ({
    id,
    role,
    parts: [{ type: "text", text: "word ".repeat(words) }],
  })
  const records = Array.from({ length: turns }, (_, n) => {
    const run = `run${n}`
    const reply = `a${n}`
    const place = 2 * n + 1
    const tab = "old"
    return [
      {
        from: 2 * n,
        messages: [message(`q${n}`, "user", 40)],
        run,
        kind: "ask",
        key: `ask q${n}`,
        reply,
        place,
        tab,
        at: 0,
        wait: 0,
      },
      {
        from: place,
        messages: [message(reply, "assistant", 400)],
        end: run,
        reply,
        tab,
        how: "done",
        count: 400,
      },
    ]
  })
  const name = `chat-${chats++}`
  await send("PUT", `${url}/${name}/chat/history`, JSON.stringify(records.flat()))
  return `${worker?.url}/${name}`
}

/**
 * Times of single requests in a chat of `count` turns.
 * @param {Deployment} deployment
 */
export async function longChat(deployment) {
  const chat = await seed(deployment, deployment.count)
  /** @type {import("./round.js").Figures} */
  const figures = {}
  /**
   * @template T
   * @param {string} key
   * @param {() => Promise<T>} action
   */
  async function timed(key, action) {
    const start = performance.now()
    return action().finally(() => (figures[key] = performance.now() - start))
  }

  const page = await timed("openMs", () => send("GET", `${chat}/1?live=false`))
  const atEnd = `${chat}/1?offset=${encodeURIComponent(/"offset":"(.*?)"/.exec(page)?.[1] ?? "")}`
  await timed("reconnectMs", () => send("GET", `${atEnd}&live=false`))
  const tab = await open(atEnd, { agent: false })
  await timed("turnMs", async () => {
    await ask(`${chat}/1`)
    for await (const line of createInterface(tab)) if (line.includes('"how":"done"')) return
    throw new Error("a turn has not finished")
  })
  tab.destroy()
  const { reply } = await ask(`${chat}/1000`)
  await sleep(100)
  await timed("stopMs", () =>
    send("POST", `${chat}/1`, JSON.stringify({ kind: "stop", id: reply })),
  )
  return figures
}

/**
 * The results of `count` calls, of which 50 run at a time.
 * @template T
 * @param {number} count
 * @param {(n: number) => Promise<T>} call
 */
async function inGroups(count, call) {
  /** @type {T[]} */
  const results = []
  for (let from = 0; from < count; from += 50)
    results.push(
      ...(await Promise.all(
        Array.from({ length: Math.min(50, count - from) }, (_, n) => call(from + n)),
      )),
    )
  return results
}

/**
 * The load of `count` tabs, each of which follows a chat of its own.
 * @param {Deployment} deployment
 */
export async function idleTabs(deployment) {
  const { worker, stores, count } = deployment
  if (!worker) throw new Error("tabs need a worker")
  // All chats exist before the first tab opens, because its response lasts only for `followFor`.
  const urls = await inGroups(count, () => seed(deployment, 1))
  const opening = startClock([worker])
  const tabs = await inGroups(count, async (n) => {
    const tab = await open(`${urls[n]}/1`, { agent: false })
    await once(tab, "data")
    return tab
  })
  await sleep(500)
  const connectMs = opening() / 1000 / count
  const clocks = [startClock([worker]), startClock(stores)]
  await sleep(IDLE_MS)
  const [busyPercent, storeBusyPercent] = clocks.map((micros) => micros() / IDLE_MS / 10)
  const figures = {
    busyPercent,
    storeBusyPercent,
    connectMs,
    memoryMiB: worker.residentMiB(),
    incomplete: tabs.filter((tab) => tab.closed).length,
  }
  for (const tab of tabs) tab.destroy()
  return figures
}
