// Runs `work` for trials.mjs: node adapter.mjs MODULE OPTIONS. It prints what happens as JSON lines.
// A message `{ "wait": MS }` makes the handler wait, and `{ "fail": N }` makes it throw N times.

import { readFileSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"

const { work } = await import(process.argv[2])
const { url, keyFile, ...options } = JSON.parse(process.argv[3])
const print = (line) => console.log(JSON.stringify(line))
const stop = new AbortController()
process.once("SIGTERM", () => stop.abort())
let failures = 0

async function handle(stream, { messages, text, startOffset, offset }, { signal }) {
  print({ type: "begin", stream, messages, text, startOffset, offset })
  for (const { wait, fail } of messages) {
    if (wait) await sleep(wait, undefined, { signal })
    if (failures < fail) throw new Error(`failure ${++failures}`)
  }
  print({ type: "end", stream, messages })
}

await work(url, handle, {
  ...options,
  headers: keyFile && (() => ({ Authorization: `Bearer ${readFileSync(keyFile)}` })),
  signal: stop.signal,
  onEvent: (event) => print({ ...event, error: event.error?.code ?? event.error?.message }),
  onStatus: ({ connected }) => print({ type: connected ? "connected" : "disconnected" }),
}).catch((error) => {
  print({ type: "error", code: error.code, message: error.message })
  process.exitCode = 1
})
print({ type: "stopped" })
