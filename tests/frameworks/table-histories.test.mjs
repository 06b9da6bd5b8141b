// For random histories, offsets and cuts, both official readers get the same tables from a folded
// stream as from the whole history.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { MaterializedState, createStateSchema } from "@durable-streams/state"
import { createStreamDB } from "@durable-streams/state/db"
import { DurableStreamTestServer } from "streamkeeper"
import { IS_LONG, randomOf } from "../../sdk/js/test/kit/index.mjs"

const HISTORIES = Number(process.env.STREAMKEEPER_HISTORIES ?? (IS_LONG ? 30 : 10))
const JSON_TYPE = { "content-type": "application/json" }

const server = new DurableStreamTestServer({ port: 0 })
const base = `${await server.start()}/v1/stream`
after(() => server.stop())

async function send(name, method, headers, messages) {
  const body = messages && JSON.stringify(messages)
  const response = await fetch(`${base}/${name}`, { method, headers: { ...JSON_TYPE, ...headers }, body })
  assert.ok(response.ok, await response.text())
  return response.headers.get("stream-next-offset")
}

const read = async (name, query) => (await fetch(`${base}/${name}?message-offsets=false&${query}`)).json()

/** Makes the server file its journal, which folds the tables in it. An erasure does that. */
async function cut() {
  await send("cuts", "POST", {}, [10])
  await send("cuts", "PATCH", { "stream-erase": "now-1" })
}

/** A change of one of three rows, with some of its members. */
function change(draw, number) {
  const key = String(draw(3))
  const operation = ["insert", "update", "upsert", "delete"][draw(4)]
  const members = ["a", "b", "c"].filter(() => draw(3) > 0).map((name) => [name, number])
  const value = operation === "delete" ? undefined : { id: key, ...Object.fromEntries(members) }
  return { type: "row", key, value, headers: { operation } }
}

let copies = 0

/** The rows that both readers have after some changes. */
async function tables(changes) {
  const state = new MaterializedState()
  for (const change of changes) state.apply(change)
  const name = `copy-${copies++}`
  await send(name, "PUT", {}, changes)
  const schema = { "~standard": { version: 1, vendor: "test", validate: (value) => ({ value }) } }
  const db = createStreamDB({
    streamOptions: { url: `${base}/${name}`, contentType: "application/json" },
    state: createStateSchema({ rows: { schema, type: "row", primaryKey: "id" } }),
  })
  await db.preload()
  const merged = db.collections.rows.toArray.map(({ id, a, b, c }) => [id, { a, b, c }])
  db.close()
  return { replaced: Object.fromEntries(state.getType("row")), merged: Object.fromEntries(merged) }
}

test("folding changes no table", async () => {
  await send("cuts", "PUT", {})
  let [written, stored] = [0, 0]
  for (let seed = 1; seed <= HISTORIES; seed++) {
    const [draw, name] = [randomOf("table", seed), `history-${seed}`]
    const history = Array.from({ length: 5 + draw(25) }, (_, number) => change(draw, number))
    const offsets = [await send(name, "PUT", { "stream-fold": "key" })]
    for (const change of history) {
      offsets.push(await send(name, "POST", {}, [change]))
      if (draw(8) === 0) await cut()
    }
    // Erases nothing, but empties the cache of the newest messages.
    await send(name, "PATCH", { "stream-erase": "now..now" })
    const expected = await tables(history)
    for (const known of [0, draw(history.length)]) {
      // A long-poll returns what the disk has, and a plain read folds that again.
      for (const query of ["live=long-poll", ""]) {
        const rest = await read(name, `offset=${offsets[known]}&${query}`)
        const found = await tables([...history.slice(0, known), ...rest])
        assert.deepEqual(found, expected, `seed ${seed}, from change ${known}, ${query}`)
        if (known === 0 && query) [written, stored] = [written + history.length, stored + rest.length]
      }
    }
  }
  assert.ok(stored < 0.8 * written, `the disk has ${stored} of ${written} changes`)
})

test("StreamDB loads a table with resets after any erasure", async () => {
  const types = ["s", "t"]
  const schema = { "~standard": { version: 1, vendor: "test", validate: (value) => ({ value }) } }
  const state = createStateSchema(Object.fromEntries(types.map((type) => [type, { schema, type, primaryKey: "id" }])))
  const rows = (keys) =>
    types.flatMap((type) => keys.map((key) => ({ type, key, value: { id: key }, headers: { operation: "upsert" } })))
  const reset = { headers: { control: "reset" } }
  const history = [...rows(["1", "2", "2"]), reset, ...rows(["2"]), reset, ...rows(["1", "2"])]
  for (const fold of [{}, { "stream-fold": "key" }]) {
    for (const [where, left] of [
      ["key=2", [["1"], ["1"]]],
      ["type=t", [["1", "2"], []]],
      ["key=1|2", [[], []]],
    ]) {
      const name = `resets-${copies++}`
      await send(name, "PUT", fold, history)
      await send(`${name}?where=${where}`, "PATCH", { "stream-erase": "-1..now; filtered" })
      const streamOptions = { url: `${base}/${name}`, contentType: "application/json" }
      const db = createStreamDB({ streamOptions, state })
      await db.preload()
      const found = types.map((type) => db.collections[type].toArray.map(({ id }) => id).sort())
      db.close()
      assert.deepEqual(found, left, `${where} in ${name}`)
    }
  }
})
