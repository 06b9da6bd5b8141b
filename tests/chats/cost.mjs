// Prints the cost of a turn in a long chat, and of idle tabs, for the worker of the tests: node cost.mjs [idle]

import { get } from "node:http"
import { setTimeout as sleep } from "node:timers/promises"
import { quantile, residentMiB, startClock } from "../../sdk/bench/usage.js"
import { Program, World, put, question } from "./kit/world.mjs"

const TABS = 1000
const IDLE_SECONDS = 60

let isEnding = false
const world = await new World().start()
const worker = [{ pid: Number(await world.workers[0].says(/pid (\d+)/)) }]
const body = {
  events: [
    { type: "text-start", id: "t" },
    { type: "text-delta", id: "t", delta: "word ".repeat(400) },
    { type: "text-end", id: "t" },
  ],
}

/** A chat whose first turn is repeated. */
async function longChat(turns) {
  const [first, chat] = [world.chat(), world.chat()]
  await first.turn("q", "word ".repeat(40), { body })
  const records = await (await fetch(`${first.stream}/history`)).json()
  const copies = Array.from({ length: turns }, (_, turn) =>
    records.map((record) => ({ ...record, from: record.from + 2 * turn })),
  )
  await put(`${chat.stream}/history`, copies.flat())
  return chat
}

async function measureTurns(turns) {
  const [chat, times] = [await longChat(turns), []]
  for (let round = 0; round < 15; round++) {
    const clock = startClock(worker)
    await chat.turn(`q${round}`, "Hi", { body })
    times.push(clock() / 1000)
  }
  return quantile(times, 0.5)
}

/** Follows a chat, and reconnects at its offset. Resolves with the first frame. */
function idleTab(chat, offset) {
  return new Promise((resolve) => {
    const request = get(`${world.workers[0].url}/chat/${chat.path}?tab=t&offset=${offset}`, (response) => {
      response.on("data", resolve).on("end", () => idleTab(chat, offset))
    })
    request.on("error", (error) => isEnding || console.error(error))
  })
}

try {
  await measureTurns(1)
  const before = residentMiB(worker)
  if (process.argv[2] === "idle") {
    for (let count = 0; count < TABS; count += 50) {
      const opened = Array.from({ length: 50 }, async () => {
        const chat = world.chat()
        const { headers } = await put(`${chat.stream}/history`, { from: 0, messages: [question("q", "Hi")] })
        await idleTab(chat, headers.get("stream-next-offset"))
      })
      await Promise.all(opened)
    }
    const clock = startClock(worker)
    await sleep(1000 * IDLE_SECONDS)
    console.log(
      `${TABS} idle tabs: ${(clock() / IDLE_SECONDS / 1e4).toFixed(1)} % of a core, ${Math.round(residentMiB(worker) - before)} MiB more`,
    )
  } else {
    for (const turns of [1, 100, 1000])
      console.log(`a turn after ${turns}: ${(await measureTurns(turns)).toFixed(1)} ms of processor time`)
  }
} finally {
  isEnding = true
  await Program.endAll()
}
process.exit()
