// ../javascript/forgeries.test.mjs checks the outcomes of the npm package.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { join } from "node:path"
import { test } from "node:test"
import { forgeries, outcomeOf } from "../kit/forgeries.mjs"

test("both packages treat each request of a dishonest page alike", () => {
  const requests = [...forgeries()]
  const input = requests.map((request) => JSON.stringify(request)).join("\n")
  const script = join(import.meta.dirname, "forgeries.py")
  const options = { input, encoding: "utf8", maxBuffer: 1 << 28 }
  const lines = execFileSync(process.env.STREAMKEEPER_PYTHON, [script], options).split("\n")
  for (const [index, request] of requests.entries())
    assert.deepEqual([request, JSON.parse(lines[index])], [request, outcomeOf(request)])
})
