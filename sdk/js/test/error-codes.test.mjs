// The package follows sdk/cases/error-codes.json: an unknown outcome is never a refusal.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { after, test } from "node:test"
import { data, never, typed, worker } from "./answers-kit.mjs"
import { Program, proxy } from "./kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())

const { codes } = JSON.parse(readFileSync(new URL("../../cases/error-codes.json", import.meta.url)))
const rows = [...codes, { status: 503, code: "of_a_later_version", written: "unknown" }]
const refuse = (response, row) =>
  response.writeHead(row.status, { "Retry-After": "0" }).end(JSON.stringify(row))

test("only an error that has written nothing is a refusal", async (context) => {
  const front = await proxy(context, server)
  for (const row of rows) {
    front.intercept = (_, response) => refuse(response, row)
    await assert.rejects(worker(front, { startTimeout: 0 }).keep("a", never), {
      code: row.written === "no" ? /^(unavailable|refused)$/ : "unavailable",
      status: row.status,
    })
  }
})

for (const row of rows.filter(({ written }) => written === "unknown")) {
  test(`a request is repeated after ${row.code}`, async (context) => {
    const front = await proxy(
      context,
      server,
      (_, response) => front.requests.length % 2 === 1 && refuse(response, row),
    )
    assert.deepEqual(await data(worker(front).keep(row.code, typed("data: 1\n\n"))), ["1"])
  })
}
