// `follow` of both packages reads from the protocol's reference server, which has none of our extensions.

import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { createInterface } from "node:readline"
import { after, describe, test } from "node:test"
import { DurableStreamTestServer } from "@durable-streams/server"
import { create, find } from "../../sdk/js/dist/core/incarnation.js"
import { ROOT, eventually } from "../../sdk/js/test/kit/index.mjs"

const server = new DurableStreamTestServer({ port: 0, host: "127.0.0.1" })
const base = await server.start()
after(() => server.stop())

/** Each reader prints its data as a JSON array after each batch, and then how it has ended. */
const READERS = {
  JavaScript: [
    process.execPath,
    "--input-type=module",
    "-e",
    `import { follow } from "${ROOT}sdk/js/dist/streams/index.js"
    try {
      for await (const batch of follow(process.argv[1]))
        console.log(JSON.stringify([...batch[batch.kind]]))
      console.log("closed")
    } catch (error) {
      console.log(error.code)
    }`,
  ],
  Python: [
    process.env.STREAMKEEPER_PYTHON ?? "python3",
    "-uc",
    `import json, sys
from streamkeeper.streams import StreamError, follow
try:
    for batch in follow(sys.argv[1]):
        print(json.dumps([*getattr(batch, batch.kind)]))
    print("closed")
except StreamError as error:
    print(error.code)`,
  ],
}

const APPENDS = {
  "application/json": [
    ["[1]", '[{"a":null},0]', '"last"'],
    [1, { a: null }, 0, "last"],
  ],
  "text/plain": [["1\r", Buffer.of(0x0d, 0x0a, 0xc3), Buffer.of(0xa9)], [..."1\r\r\né"]],
  "application/octet-stream": [
    [Buffer.of(0), Buffer.of(255, 13), Buffer.of(10)],
    [0, 255, 13, 10],
  ],
}

for (const [language, command] of Object.entries(READERS)) {
  function startReader(url) {
    const env = { ...process.env, PYTHONPATH: `${ROOT}sdk/python`, no_proxy: "*" }
    const reader = { lines: [] }
    const child = spawn(command[0], [...command.slice(1), url], { env, stdio: ["ignore", "pipe", "inherit"] })
    createInterface({ input: child.stdout }).on("line", (line) => reader.lines.push(line))
    after(() => child.kill())
    reader.ended = once(child, "close").then(() => reader.lines.pop())
    return reader
  }

  describe(language, { concurrency: true }, () => {
    for (const [type, [appends, expected]] of Object.entries(APPENDS)) {
      test(`${type} is exact, stored and live`, async () => {
        const url = `${base}/${language}/${type}`
        const headers = { "content-type": type }
        await fetch(url, { method: "PUT", headers })
        await fetch(url, { method: "POST", headers, body: appends[0] })
        const reader = startReader(url)
        for (const count of [1, 2]) {
          await eventually("a batch", () => reader.lines.length >= count)
          const closes = { "stream-closed": `${count === 2}` }
          await fetch(url, { method: "POST", headers: { ...headers, ...closes }, body: appends[count] })
        }
        assert.equal(await reader.ended, "closed")
        assert.deepEqual(
          reader.lines.flatMap((line) => JSON.parse(line)),
          expected,
        )
      })
    }

    test("a refusal in plain text ends the loop", async () => {
      const url = `${base}/${language}/refused`
      await fetch(url, { method: "PUT" })
      assert.equal(await startReader(`${url}?offset=a,b`).ended, "refused")
    })

    test("a missing and a deleted stream end the loop", async () => {
      const url = `${base}/${language}/deleted`
      assert.equal(await startReader(url).ended, "not_found")
      await fetch(url, { method: "PUT", headers: { "content-type": "text/plain" }, body: "a" })
      const reader = startReader(url)
      await eventually("a batch", () => reader.lines.length)
      await fetch(url, { method: "DELETE" })
      assert.equal(await reader.ended, "deleted")
    })
  })
}

test("a read confirms this server's bare responses to HEAD and DELETE", async () => {
  const stream = { url: `${base}/bare`, headers: {}, retryMs: 0 }
  assert.equal(await find(stream), undefined)
  const incarnation = await create(stream, { contentType: "text/plain" })
  assert.equal(await create(stream, { contentType: "application/json" }), undefined)
  for (let round = 0; round < 2; round++) await incarnation.delete()
  assert.equal(await find(stream), undefined)
})
