// A table of the State Protocol: fills it, and loads it with the official StreamDB.
//
// Run by itself it prints the size and the loading time, with and without `fold=key`:
//   node table.mjs http://localhost:4437/v1/stream/table

import { pathToFileURL } from "node:url"
import { createStateSchema } from "@durable-streams/state"
import { createStreamDB } from "@durable-streams/state/db"

/** Accepts every row. */
const anyRow = { "~standard": { version: 1, vendor: "test", validate: (value) => ({ value }) } }

/** Creates a stream with `changes` whole rows of `rows` orders. */
export async function fill(url, changes, rows) {
  const headers = { "content-type": "application/json" }
  const sent = async (response) => {
    if (!response.ok) throw new Error(await response.text())
  }
  await sent(await fetch(url, { method: "PUT", headers }))
  const change = (n) => {
    const id = String(n % rows)
    const operation = n < rows ? "insert" : "update"
    return { type: "order", key: id, value: { id, status: "paid", total: n }, headers: { operation } }
  }
  for (let first = 0; first < changes; first += 1000) {
    const count = Math.min(1000, changes - first)
    const body = JSON.stringify(Array.from({ length: count }, (_, index) => change(first + index)))
    await sent(await fetch(url, { method: "POST", headers, body }))
  }
}

/** Loads the table. Returns its rows by id, the database, and the time in milliseconds. */
export async function load(url) {
  const began = performance.now()
  const state = createStateSchema({ orders: { schema: anyRow, type: "order", primaryKey: "id" } })
  const db = createStreamDB({ streamOptions: { url, contentType: "application/json" }, state })
  await db.preload()
  const time = performance.now() - began
  // Without the members that the database adds.
  const row = ({ id, status, total }) => [id, { id, status, total }]
  return { rows: Object.fromEntries(db.collections.orders.toArray.map(row)), db, time }
}

/** The number of bytes that a reader of the whole stream gets without compression, and its requests. */
export async function size(url) {
  let [bytes, requests, offset, isEnd] = [0, 0, "-1", false]
  while (!isEnd) {
    const page = new URL(url)
    page.searchParams.set("offset", offset)
    const response = await fetch(page, { headers: { "accept-encoding": "identity" } })
    bytes += (await response.arrayBuffer()).byteLength
    requests += 1
    offset = response.headers.get("stream-next-offset")
    isEnd = response.headers.has("stream-up-to-date")
  }
  return { bytes, requests }
}

if (import.meta.url === pathToFileURL(process.argv[1]).href) {
  const [url, changes = 100_000, rows = 1000] = process.argv.slice(2)
  await fill(url, Number(changes), Number(rows))
  for (const query of ["", "?fold=key"]) {
    const times = []
    for (let run = 0; run < 6; run++) {
      const { db, time } = await load(url + query)
      db.close()
      times.push(Math.round(time))
    }
    const [first, ...later] = times
    const { bytes, requests } = await size(url + query)
    console.log(
      `${query || "whole"}: ${bytes} bytes in ${requests} request(s), ` +
        `loaded in ${first} ms, then ${later.join(", ")} ms`,
    )
  }
}
