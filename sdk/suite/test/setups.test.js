// Runs each behaviour on each selected set-up.

import { after, before, describe, test } from "node:test"
import { IS_LONG, Program } from "../../js/test/kit/index.mjs"
import { SELECTED, prepare } from "../setups/index.js"
import { CONCURRENT, EXCLUSIVE, SPECIFIC } from "./behaviours.js"
import { startSite } from "./site.js"

// An installation blocks this process, so none may run during a test.
SELECTED.forEach(prepare)
after(Program.endAll)

describe("set-ups", { concurrency: IS_LONG ? 4 : 2 }, () => {
  for (const setup of SELECTED) {
    describe(setup, { concurrency: false }, () => {
      /** @type {import("./site.js").Site} */
      let site
      before(async () => (site = await startSite(setup)))
      after(() => Promise.all(site?.programs.map((program) => program.kill()) ?? []))

      /** @param {import("./behaviours.js").Behaviours} behaviours */
      function define(behaviours) {
        for (const [title, behaviour] of Object.entries(behaviours)) {
          test(`${setup}: ${title}`, { timeout: 600_000 }, (t) =>
            behaviour(site, t).catch((error) => {
              for (const { log, port } of site.programs)
                if (log) t.diagnostic(`log of port ${port}: ${log.slice(-2000)}`)
              throw error
            }),
          )
        }
      }
      describe("side by side", { concurrency: 5 }, () => define(CONCURRENT))
      define({ ...SPECIFIC[setup], ...EXCLUSIVE })
    })
  }
})
