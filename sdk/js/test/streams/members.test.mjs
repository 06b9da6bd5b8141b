// A batch has only the member that fits the type of its stream.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { after, test } from "node:test"
import { format, inspect } from "node:util"
import { follow, followMany, work } from "streamkeeper/streams"
import { Program } from "../kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())
const base = `${server.url}/v1/stream`

const BODY = "[1]"
const DATA = { messages: [1], text: BODY, bytes: new TextEncoder().encode(BODY) }

const KINDS = {
  "application/json": "messages",
  "application/json; charset=utf-8": "messages",
  "text/plain": "text",
  "text/csv; charset=iso-8859-1": "text",
  "text/plain; charset=shift_jis": "bytes",
  "application/x-ndjson": "bytes",
  "application/x-www-form-urlencoded": "bytes",
}

async function firstOf(batches) {
  for await (const batch of batches) return batch
  return assert.fail("there is no batch")
}

/** The first batch or update of a stream, by each function. */
const READERS = {
  follow: (name) => firstOf(follow(`${base}/${name}`)),
  followMany: async (name) => (await firstOf(followMany(base, { streams: [name] }))).updates[0],
  async work(name) {
    const stop = new AbortController()
    const options = { create: { streams: [name], from: "-1" }, signal: stop.signal, grace: 60_000 }
    let first
    const handle = (_, batch) => ((first = batch), stop.abort())
    await work(`${base}/__ds/subscriptions/${name}`, handle, options)
    return first
  },
}

for (const [reader, read] of Object.entries(READERS)) {
  test(`with \`${reader}\`, a wrong member throws, but printing and copying do not`, async () => {
    for (const [type, kind] of Object.entries(KINDS)) {
      const name = randomUUID()
      const headers = { "content-type": type }
      await fetch(`${base}/${name}`, { method: "PUT", headers, body: BODY })
      const batch = await read(name)
      assert.deepEqual([batch.kind, batch[kind]], [kind, DATA[kind]], type)
      // An event about many streams does not name their types.
      const named = reader === "followMany" ? name : type.split(";")[0]
      for (const wrong of Object.keys(DATA).filter((member) => member !== kind)) {
        const message = new RegExp(`${named}.*\`${kind}\``)
        assert.throws(() => batch[wrong], { name: "TypeError", message })
      }
      if (kind !== "messages" && reader !== "followMany") assert.throws(() => batch.json, TypeError)
      for (const copy of [{ ...batch }, structuredClone(batch)]) assert.deepEqual(copy, batch)
      for (const text of [inspect(batch), format("%o", batch), JSON.stringify(batch)])
        assert.ok(text.includes(kind))
    }
  })
}

test("each member of an update without data is empty", async () => {
  const { status, messages, text, bytes } = await READERS.followMany(randomUUID())
  assert.deepEqual([status, messages, text, bytes], ["missing", [], "", new Uint8Array()])
})
