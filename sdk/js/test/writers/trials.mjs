// Runs the trials of sdk/cases/writers.json for a writer in any language:
// `node trials.mjs package|rust|command ADAPTER...`. sdk/cases/README.md describes an adapter.
// Failures go to standard error. STREAMKEEPER_TRIALS selects trials by a regular expression.

import { readFileSync } from "node:fs"
import { failuresOf } from "../kit/index.mjs"
import { Trial } from "./trial.mjs"

const TYPES = { JSON: "application/json", text: "text/plain" }

const table = JSON.parse(readFileSync(new URL("../../../cases/writers.json", import.meta.url)))
const selected = new RegExp(process.env.STREAMKEEPER_TRIALS ?? "")
const [kind, ...command] = process.argv.slice(2)

const rows = Object.entries(TYPES)
  .flatMap(([label, type]) =>
    table.map((row) => ({
      ...row,
      ...row[kind],
      name: `${label}: ${row.name}`,
      type,
      printsCodes: kind === "package",
      requestsInFlight: kind === "package" ? 1 : 5,
    })),
  )
  .filter((row) => !row.skip && selected.test(row.name))

const failures = await failuresOf(rows, 5, (row) => new Trial(row, command).run())
for (const failure of failures) console.error(failure)
console.error(`${rows.length - failures.length} of ${rows.length} trials pass`)
process.exit(failures.length || !rows.length ? 1 : 0)
