// The command line of the table "Features".

import { existsSync, rmSync } from "node:fs"
import { cpus } from "node:os"
import { join, resolve } from "node:path"
import { parseArgs } from "node:util"
import { Program, ROOT, newFolder } from "../../js/test/kit/index.mjs"
import { installNpm, installPython } from "../../suite/kit/install.js"
import { PYTHON_PACKAGES } from "../deployment.js"
import { quantile } from "../usage.js"
import { shell } from "./shell.js"
import { GROUPS } from "./table.js"

/**
 * @import { Cost } from "./shell.js"
 * @import { Site } from "./sites.js"
 * @import { Group, Row } from "./table.js"
 */

const USAGE = `Usage: node sdk/bench/features/main.js [OPTION]... BINARY [BASELINE]

Times each feature of BINARY against its peer, and against the binary BASELINE.

  --only REGEX        only the rows whose names match
  --skip REGEX        not the rows whose names match
  --sizes F,F         the sizes, as shares of each row's full size (0.1,1)
  --rounds N          rounds of each row; the table has their medians (3)
  --baseline-sdk DIR  the folder sdk whose packages run with BASELINE (this one)
  --list              print the names and the full sizes of the rows`

/** @type {(keyof Cost)[]} */
const COLUMNS = ["time", "client", "server"]
let runs = 0

function readOptions() {
  const { values, positionals: binaries } = parseArgs({
    options: {
      only: { type: "string", default: "" },
      skip: { type: "string", default: "^$" },
      sizes: { type: "string", default: "0.1,1" },
      rounds: { type: "string", default: "3" },
      "baseline-sdk": { type: "string", default: join(ROOT, "sdk") },
      list: { type: "boolean" },
      help: { type: "boolean" },
    },
    allowPositionals: true,
  })
  const shares = values.sizes.split(",").map(Number)
  const rounds = Number(values.rounds)
  if (![...shares, rounds].every((value) => value > 0 && value < Infinity))
    throw new Error("--sizes and --rounds need positive numbers")
  for (const path of [...binaries, values["baseline-sdk"]])
    if (!existsSync(path)) throw new Error(`${path} does not exist`)
  const isChosen = (/** @type {string} */ name) =>
    new RegExp(values.only).test(name) && !new RegExp(values.skip).test(name)
  const groups = GROUPS.map((group) => {
    const named = group.rows.map((row) => ({ ...row, name: `${group.name}: ${row.name}` }))
    return { ...group, rows: named.filter(({ name }) => isChosen(name)) }
  }).filter(({ rows }) => rows.length)
  if (!groups.length) throw new Error("no row is chosen; --list shows their names")
  return { ...values, binaries, shares, rounds, groups }
}

/**
 * @param {Site} site
 * @param {Row} row
 * @param {boolean} isPeer
 */
async function runOnce(site, { before, run, peer }, isPeer) {
  const name = `run${runs++}`
  if (typeof before === "function") before(site)
  else if (before) await shell(site, before, name)
  const stores = (isPeer && site.peerStores) || site.stores
  const cost = await shell(site, isPeer ? peer[1] : run, name, stores)
  rmSync(join(site.folder, name), { recursive: true, force: true })
  return cost
}

/** The baseline may lack a feature. */
const warnOfBaseline = (/** @type {Error} */ error) => console.error(`baseline: ${error.message}`)

/**
 * The medians of ours, of the peer, and of the baseline if it has the feature. Their rounds
 * alternate, so a slow minute of the machine affects all of them.
 * @param {Site} site
 * @param {Site | void} baseline
 * @param {Row} row
 * @param {number} rounds
 */
async function measure(site, baseline, row, rounds) {
  /** @type {Cost[][]} */
  const costs = [[], [], []]
  for (let round = 0; round < rounds; round++) {
    costs[0].push(await runOnce(site, row, false))
    costs[1].push(await runOnce(site, row, true))
    if (!baseline || costs[2].length < round) continue
    await runOnce(baseline, row, false).then((cost) => costs[2].push(cost), warnOfBaseline)
    // Some peers leave streams behind, and both servers must hold the same.
    await runOnce(baseline, row, true).catch(warnOfBaseline)
  }
  const median = (/** @type {Cost[]} */ all, /** @type {keyof Cost} */ column) =>
    quantile(
      all.map((cost) => cost[column]),
      0.5,
    )
  return costs.map((all) => COLUMNS.map((column) => median(all, column)))
}

/** @param {number} value */
const figure = (value) => value.toLocaleString("en", { maximumSignificantDigits: 3 })

/** @type {(a: number, b: number) => string} */
const ratio = (a, b) => (a > 0 && b > 0 ? (a / b).toFixed(2) : "-")

/** @param {string[]} cells */
const printRow = (cells) => console.log(`| ${cells.join(" | ")} |`)

/**
 * @param {Group} group
 * @param {Record<string, string>[]} builds the variables of each binary
 * @param {number} size
 * @param {number} rounds
 */
async function runGroup({ start, rows, unit }, builds, size, rounds) {
  /** @type {Site[]} */
  const sites = builds.map((build) => ({
    folder: newFolder(),
    env: { ...build, N: `${size}` },
    stores: [],
  }))
  const [site, baseline] = sites
  try {
    await start(site)
    const ready = baseline && (await start(baseline).then(() => baseline, warnOfBaseline))
    for (const row of rows) {
      try {
        const [ours, peer, old] = await measure(site, ready, row, rounds)
        const cells = ours.map(
          (it, n) => `${figure(it)} / ${figure(peer[n])} = ${ratio(it, peer[n])}`,
        )
        const change = `${ratio(ours[0], old[0])}; ${ratio(ours[1] + ours[2], old[1] + old[2])}`
        printRow([row.name, `${figure(size)} ${unit}`, row.peer[0], ...cells, change])
      } catch (error) {
        fail(error)
      }
    }
  } finally {
    await Program.endAll()
    for (const { folder } of sites) rmSync(folder, { recursive: true })
  }
}

/** @param {unknown} error */
function fail(error) {
  console.error(`error: ${Object(error).message}`)
  process.exitCode = 1
}

async function main() {
  const options = readOptions()
  const { binaries, groups, rounds } = options
  if (options.list) {
    for (const { rows, size, unit } of groups)
      for (const { name } of rows) console.log(`${name} (${figure(size)} ${unit})`)
    return
  }
  if (options.help) return console.log(USAGE)
  if (![1, 2].includes(binaries.length)) throw new Error(USAGE)
  const builds = binaries.map((binary, n) => ({
    BINARY: resolve(binary),
    SDK: resolve(n ? options["baseline-sdk"] : join(ROOT, "sdk")),
    CLIENTS: import.meta.dirname,
    RUST_CLIENT: resolve(binaries[0], "../streamkeeper-awaited"),
    NODE: process.execPath,
    PYTHON: installPython("bench", PYTHON_PACKAGES),
    IOREDIS: installNpm("ioredis", ["ioredis@6.2.0"]),
  }))
  console.log(`## Features\n\n${cpus()[0].model}, Node.js ${process.version}.`)
  console.log(`Medians of ${rounds} rounds in milliseconds, as ours / peer.\n`)
  const costs = ["time", "client's CPU", "server's CPU", "ours / baseline: time; CPU"]
  printRow(["feature", "size", "peer", ...costs])
  console.log("|---|--:|---|--:|--:|--:|--:|")
  for (const group of groups)
    for (const share of options.shares)
      await runGroup(group, builds, Math.max(Math.round(share * group.size), 10), rounds).catch(
        fail,
      )
}

await main().catch(fail)
