// The decisions of a batcher, which Python shares.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { pauseOf, verdictOf } from "../dist/core/batch-rules.js"
import { Failure } from "../dist/core/failure.js"
import { attempt } from "../dist/core/request.js"
import { serveHttp } from "./kit/index.mjs"

const casesOf = (name) => JSON.parse(readFileSync(new URL(`../../cases/${name}`, import.meta.url)))

test("the shared cases of paces hold", () => {
  for (const row of casesOf("paces.json")) {
    const pauseMs = pauseOf({
      waiting: 1,
      answers: 0,
      roundMs: 0,
      paceMs: 20,
      lingerMs: 20,
      ...row,
    })
    assert.equal(Math.max(pauseMs, 0), row.pauseMs, row.why)
  }
})

test("the shared cases of failed batches hold", async (context) => {
  for (const { status, body, verdict } of casesOf("batches.json")) {
    const url = await serveHttp(
      (_, response) => (status ? response.writeHead(status).end(body) : response.destroy()),
      context,
    )
    const reply = await attempt({ url, headers: {} }, { method: "POST", result: "results" })
    assert.equal(verdictOf(reply instanceof Failure ? reply : undefined), verdict, `${status}`)
  }
})
