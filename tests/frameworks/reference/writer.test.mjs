// `openWriter` with the reference server, which has neither claims nor error codes.

import assert from "node:assert/strict"
import { test } from "node:test"
import { openWriter } from "streamkeeper/streams"
import { reference } from "./servers.mjs"

async function write(url, message, options) {
  const writer = await openWriter(url, options)
  await writer.append(message)
  await writer.flush()
  return writer
}

test("each run is stored, the newer one wins, and `replay` is refused", { timeout: 60_000 }, async () => {
  const url = `${reference}/runs`
  const runs = []
  for (const n of [0, 1, 2]) runs.push(await write(url, n, { name: "job" }))
  assert.equal(runs[2].count, null)
  await runs[1].append("late")
  await assert.rejects(runs[1].flush(), { code: "superseded" })
  await assert.rejects(openWriter(url, { name: "job", replay: true }), { code: "refused" })
  await (await write(url, 3)).close()
  await assert.rejects(write(url, 4), { code: "closed" })
  await runs[2].close()
  assert.deepEqual(await (await fetch(url)).json(), [0, 1, 2, 3])
})

test("a writer notices that its stream was deleted or replaced", { timeout: 60_000 }, async () => {
  const url = `${reference}/replaced`
  const writers = [await write(url, 0), await write(url, 1)]
  const next = (writer) => writer.append(2).then(() => writer.flush())
  await fetch(url, { method: "DELETE" })
  await assert.rejects(next(writers[0]), { code: "deleted" })
  await fetch(url, { method: "PUT", headers: { "content-type": "application/json" } })
  await assert.rejects(next(writers[1]), { code: "replaced" })
  assert.deepEqual(await (await fetch(url)).json(), [])
})
