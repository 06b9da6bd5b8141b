// Runs the trials of sdk/cases/writers.json for a writer in any language:
// `node trials.mjs package|rust|command ADAPTER...`. sdk/cases/README.md describes an adapter.
// Failures go to standard error. STREAMKEEPER_TRIALS selects trials by a regular expression.
// With STREAMKEEPER_TRIALS_LIVE=1, the faults hit the lines of live batches. STREAMKEEPER_TRIALS_PROXY
// names a proxy of sdk/suite/kit/proxies.js, which is then put before the faults.

import { readFileSync } from "node:fs"
import { IS_LONG, PASSES_LINES, failuresOf, lines, randomOf, shareOf } from "../kit/index.mjs"
import { Trial } from "./trial.mjs"

const TYPES = { JSON: "application/json", text: "text/plain" }

const table = JSON.parse(readFileSync(new URL("../../../cases/writers.json", import.meta.url)))
const selected = new RegExp(process.env.STREAMKEEPER_TRIALS ?? "")
const [kind, ...command] = process.argv.slice(2)

const proxy = process.env.STREAMKEEPER_TRIALS_PROXY
const { startProxy } = proxy ? await import("../../../suite/kit/proxies.js") : {}

/** The seed chooses one content type for each trial, unless the run is long or selects trials. */
function labelsOf({ name }) {
  const labels = Object.keys(TYPES)
  return IS_LONG || process.env.STREAMKEEPER_TRIALS ? labels : [randomOf(name).pick(labels)]
}

const rows = shareOf(table)
  .flatMap((row) =>
    labelsOf(row).map((label) => ({
      ...row,
      ...row[kind],
      name: `${label}: ${row.name}`,
      type: TYPES[label],
      isLive: PASSES_LINES,
      startFront: proxy && ((url) => startProxy(proxy, url)),
      printsCodes: kind === "package",
      requestsInFlight: kind === "package" ? 1 : 5,
    })),
  )
  .filter((row) => !row.skip && selected.test(row.name))

const failures = await failuresOf(rows, 5, (row) => new Trial(row, command).run())
for (const failure of failures) console.error(failure)
console.error(`${rows.length - failures.length} of ${rows.length} trials pass`)
if (PASSES_LINES) console.error(`${lines.count} lines of live batches`)
const lacksLines = PASSES_LINES && !proxy && !lines.count
process.exit(failures.length || !rows.length || lacksLines ? 1 : 0)
