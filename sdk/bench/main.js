// The command line of the benchmark.

import { execFileSync, spawnSync } from "node:child_process"
import { existsSync, readdirSync, writeFileSync } from "node:fs"
import { cpus } from "node:os"
import { resolve } from "node:path"
import { parseArgs } from "node:util"
import { Program } from "../js/test/kit/index.mjs"
import { idleTabs, longChat } from "./chats.js"
import { OWN_BUILD, SHARED_CORE, deploy } from "./deployment.js"
import { firstToken } from "./first-token.js"
import { LANGUAGES, chart, medians, tables } from "./report.js"
import { round } from "./round.js"
import { SCENARIOS, comparisons } from "./scenarios.js"
import { starts } from "./starts.js"

/** @import { Case, Comparison } from "./scenarios.js" */

const LOADS = {
  write: round,
  resume: round,
  alone: round,
  starts,
  turns: longChat,
  tabs: idleTabs,
  first: firstToken,
}
const USAGE = `Usage: sdk/bench/run [OPTION]... [SCENARIO]...

  --rounds N       rounds of each case; the table has their medians (3)
  --seconds S      measured time of a round (2)
  --ramp S         time over which the questions arrive (7 ms for each, at most 2 s)
  --language NAME  only node or python
  --answers N,N    other numbers of answers
  --old BINARY     another build of the server, for the scenario old
  --old-sdk DIR    the folder sdk with the packages of that build (this one)
  --json FILE      save the results
  --chart FILE     draw the scenarios answers and server as SVG

Scenarios (default: all):
${Object.entries(SCENARIOS)
  .map(([name, { about }]) => `  ${name.padEnd(17)}${about}`)
  .join("\n")}`

function readOptions() {
  const text = /** @type {const} */ ({ type: "string" })
  const { values, positionals } = parseArgs({
    options: {
      rounds: text,
      seconds: text,
      ramp: text,
      language: text,
      answers: text,
      old: text,
      "old-sdk": text,
      json: text,
      chart: text,
      help: { type: "boolean" },
    },
    allowPositionals: true,
  })
  /**
   * @param {string} flag
   * @param {string} value
   */
  const positive = (flag, value) => {
    if (Number(value) > 0 && Number.isFinite(Number(value))) return Number(value)
    throw new Error(`--${flag} needs a positive number, not "${value}"`)
  }
  for (const name of positionals)
    if (!Object.hasOwn(SCENARIOS, name)) throw new Error(`unknown scenario "${name}"`)
  if (values.language && !Object.hasOwn(LANGUAGES, values.language))
    throw new Error("--language needs node or python")
  if (positionals.includes("old") && !values.old) throw new Error("the scenario old needs --old")
  for (const path of [values.old, values["old-sdk"]])
    if (path && !existsSync(path)) throw new Error(`${path} does not exist`)
  const available = Object.keys(SCENARIOS).filter((name) => name !== "old" || values.old)
  return {
    ...values,
    scenarios: positionals.length ? positionals : available,
    oldBuild: {
      binary: resolve(values.old ?? OWN_BUILD.binary),
      sdk: resolve(values["old-sdk"] ?? OWN_BUILD.sdk),
    },
    rounds: positive("rounds", values.rounds ?? "3"),
    seconds: positive("seconds", values.seconds ?? "2"),
    ramp: values.ramp ? positive("ramp", values.ramp) : undefined,
    counts: values.answers?.split(",").map((count) => Math.ceil(positive("answers", count))),
  }
}

/** @param {Case} measured */
const label = (measured) => Object.values(measured).join(" ").trim()

/**
 * Measures cases with the same load. Their rounds alternate, so a slow minute of the machine
 * affects all of them.
 * @param {Comparison[]} group
 * @param {ReturnType<typeof readOptions>} options
 */
async function measure(group, options) {
  const cases = new Map(
    group
      .flatMap(({ ours, baseline }) => (baseline ? [ours, baseline] : [ours]))
      .map((each) => [label(each), each]),
  )
  /** @type {Record<string, import("./round.js").Figures[]>} */
  const figures = {}
  const deployed = await Promise.all(
    [...cases].map(async ([name, each]) => ({
      name,
      deployment: await deploy(each, each.variant === "old" ? options.oldBuild : OWN_BUILD),
    })),
  )
  await Promise.all(
    deployed.map(({ deployment }) => round({ ...deployment, count: 20 }, { seconds: 1 })),
  )
  for (let n = 1; n <= Math.ceil(options.rounds); n++) {
    for (const { name, deployment } of deployed) {
      console.error(`round ${n}: ${name}`)
      const result = await LOADS[deployment.load](deployment, options)
      figures[name] = [...(figures[name] ?? []), result]
      if (result.incomplete) console.error(deployment.worker?.log)
    }
  }
  await Program.endAll()
  return group.map(({ scenario, ours, baseline }) => {
    const { language, count } = ours
    return {
      scenario,
      language,
      count,
      ours: medians(figures[label(ours)]),
      baseline: baseline ? medians(figures[label(baseline)]) : {},
    }
  })
}

async function main() {
  const options = readOptions()
  if (options.help) return console.log(USAGE)
  execFileSync("taskset", ["-cp", `${SHARED_CORE}`, `${process.pid}`])
  // The other threads may end meanwhile, which is no error.
  for (const thread of readdirSync("/proc/self/task"))
    spawnSync("taskset", ["-cp", `${SHARED_CORE}`, thread])
  const all = options.scenarios.flatMap((name) => comparisons(name, options))
  const load = (/** @type {Comparison} */ { ours }) => `${ours.load} ${ours.language} ${ours.count}`
  const results = []
  try {
    for (const each of new Set(all.map(load)))
      results.push(
        ...(await measure(
          all.filter((other) => load(other) === each),
          options,
        )),
      )
  } finally {
    results.sort(
      (a, b) => options.scenarios.indexOf(a.scenario) - options.scenarios.indexOf(b.scenario),
    )
    console.log(
      `${cpus()[0].model}, Node.js ${process.version}. Medians of ${options.rounds} rounds, as ours / baseline.\n`,
    )
    console.log(tables(results))
    if (options.json) writeFileSync(options.json, JSON.stringify(results, null, 2))
  }
  if (options.chart) writeFileSync(options.chart, chart(results))
  if (results.some(({ ours }) => ours.incomplete)) throw new Error("some answers were incomplete")
}

await main().catch((error) => {
  console.error(`error: ${error.message}`)
  process.exit(1)
})
