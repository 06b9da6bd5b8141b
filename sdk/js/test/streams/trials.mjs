// Runs the trials of sdk/cases/readers.json for a reader in any language: `node trials.mjs [rust]`.
// The reader's test starts this program, and talks to it as sdk/cases/README.md describes. Failures
// go to standard error. STREAMKEEPER_TRIALS selects trials by a regular expression.

import { readFileSync } from "node:fs"
import { createInterface } from "node:readline"
import { failuresOf } from "../kit/index.mjs"
import { Trial, startServer } from "./trial.mjs"

const table = JSON.parse(readFileSync(new URL("../../../cases/readers.json", import.meta.url)))
const selected = new RegExp(process.env.STREAMKEEPER_TRIALS ?? "")

/** The Rust client delivers text as bytes, and has no callback for its status. */
const forRust = (row) => ({ ...row, hasOnlyBytes: true, reports: undefined })

const rows = table
  .map((row) => (process.argv[2] === "rust" ? forRust(row) : row))
  .filter((row) => selected.test(row.name))

const listeners = []
function startReader(job, listener) {
  console.log(JSON.stringify({ ...job, id: listeners.push(listener) - 1 }))
}

createInterface({ input: process.stdin })
  .on("line", (line) => {
    const { id, ...report } = JSON.parse(line)
    listeners[id](report)
  })
  .on("close", () => process.exit(1))

const server = await startServer()
const run = (row) => new Trial(row, rows.indexOf(row), server, startReader).run()
const failures = await failuresOf(rows, 12, run)
for (const failure of failures) console.error(failure.slice(0, 1000))
console.error(`${rows.length - failures.length} of ${rows.length} trials pass`)
process.exit(failures.length || !rows.length ? 1 : 0)
