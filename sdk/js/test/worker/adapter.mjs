// Runs `work` for trials.mjs: node adapter.mjs MODULE OPTIONS. README.md has the contract.

import { existsSync, readFileSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"

const { work } = await import(process.argv[2])
const { url, keyFile, ...options } = JSON.parse(process.argv[3])
const [base] = url.split("/__ds/")
const print = (line) => console.log(JSON.stringify(line))
const stop = new AbortController()
process.once("SIGTERM", () => stop.abort())

async function perform(message, attempt, { signal, openWriter }) {
  let i
  for (const { wait, gate, deaf, fail, crash, write, tokens } of message.steps ?? [message]) {
    if (wait) await sleep(wait, undefined, { signal })
    if (gate) while (!existsSync(gate)) await sleep(10, undefined, deaf ? {} : { signal })
    if (attempt <= fail) throw new Error(`failure ${attempt}`)
    if (crash) process.kill(process.pid, "SIGKILL")
    if (!write) continue
    const output = await openWriter(`${base}/${write}`)
    for (i ??= output.count; i < tokens; i++)
      await output.append({ n: message.n, i, by: options.name })
  }
}

async function handle(stream, batch, context) {
  const { kind, startOffset, offset, attempt } = batch
  const messages = kind === "messages" ? batch.messages : []
  const text = kind === "messages" ? "" : batch.text
  print({ type: "begin", stream, messages, text, startOffset, offset, attempt })
  for (const message of messages) {
    try {
      await perform(message, attempt, context)
    } catch (error) {
      if (error.name !== "AbortError") throw error
      print({ type: "aborted", stream })
      if (message.quiet) return
      throw error
    }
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
