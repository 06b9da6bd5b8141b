// The trials of a worker in any language: node trials.mjs COMMAND... README.md explains them.

import { after, describe, test } from "node:test"
import { Program, shareOf } from "../kit/index.mjs"
import { Site, trials } from "./site.mjs"

for (const topic of ["access", "batches", "fleets", "faults", "outputs", "erasures"])
  await import(`./trials/${topic}.mjs`)

const shared = await Program.server().start()
after(() => Program.endAll())
const selection = new RegExp(process.env.STREAMKEEPER_TRIALS ?? "")
const selected = shareOf(trials).filter(({ name }) => selection.test(name))

// Most of a trial's time is spent waiting.
describe("a worker", { concurrency: 4 }, () => {
  for (const { name, run, hasOwnServer } of selected) {
    test(name, async (context) => {
      const server = hasOwnServer ? await Program.server().start() : shared
      await run(new Site(context, server), context)
    })
  }
})
