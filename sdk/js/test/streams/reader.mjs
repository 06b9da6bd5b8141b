// Takes `follow` and `followMany` through the trials, in Node.js, Bun or Deno, and exits with their
// status. The argument is the module to import, by default the package.

import { Buffer } from "node:buffer"
import { spawn } from "node:child_process"
import process from "node:process"
import { createInterface } from "node:readline"
import { fileURLToPath } from "node:url"

const { follow, followMany } = await import(process.argv[2] ?? "streamkeeper/streams")

const script = fileURLToPath(new URL("trials.mjs", import.meta.url))
const trials = spawn("node", [script], { stdio: ["pipe", "pipe", "inherit"] })
trials.on("exit", (status) => process.exit(status ?? 1))
trials.stdin.on("error", () => {})

async function read({ id, base, name, query = "", many, idleMs, tokenUrl, ...job }) {
  const report = (members) => trials.stdin.write(`${JSON.stringify({ id, ...members })}\n`)
  async function headers() {
    const response = await fetch(tokenUrl)
    const token = await response.text()
    if (!response.ok) throw new Error("the application is down")
    return { authorization: `Bearer ${token}` }
  }
  const onStatus = ({ connected, error }) =>
    report({ status: connected ? "connected" : error.code })
  const options = { ...job, headers, onStatus, idleTimeout: idleMs }
  const batches = many
    ? followMany(base, { ...options, streams: [name] })
    : follow(`${base}/${name}?${query}`, options)
  try {
    for await (const batch of batches) {
      const parts = batch.updates ?? [batch]
      const dataIn = (member) => parts.filter(({ kind }) => kind === member).map((it) => it[member])
      report({
        messages: dataIn("messages").flat(),
        text: dataIn("text").join(""),
        base64: Buffer.concat(dataIn("bytes")).toString("base64"),
        offset: batch.offset,
      })
    }
    report({ end: "closed" })
  } catch (error) {
    report({ end: error.code ?? "bug", message: error.stack })
  }
}

createInterface({ input: trials.stdout }).on("line", (line) => read(JSON.parse(line)))
