// What `followMany` makes of text, and of a loss of data.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { cpSync, renameSync, rmSync } from "node:fs"
import { after, test } from "node:test"
import { follow, followMany } from "streamkeeper/streams"
import { Program, forwarding, proxy, serveHttp } from "../kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())

async function send(method, name, type, bytes, more) {
  const init = { method, body: Buffer.from(bytes), headers: { "content-type": type, ...more } }
  assert.ok((await fetch(`${server.url}/v1/stream/${name}`, init)).ok)
}

/** Reads until the reader is up to date. */
async function read(name, offset, origin = server.url) {
  const found = { text: "", bytes: [], statuses: [] }
  const options = { streams: [name], offset, onStatus() {} }
  for await (const batch of followMany(`${origin}/v1/stream`, options)) {
    for (const update of batch.updates) {
      if (update.kind === "bytes") found.bytes.push(...update.bytes)
      else found.text += update.text
      if (update.status) found.statuses.push(update.status)
    }
    found.offset = batch.offset
    if (batch.upToDate) break
  }
  return found
}

test("text has its charset, and other data is only bytes", async () => {
  for (const [type, bytes, text] of [
    ["text/plain; charset=windows-1251", [0xe4, 0xe0], "да"],
    ["text/plain; charset=ISO-8859-1", [0x63, 0xe9, 0x80], "cé€"],
    ["text/plain", [0x63, 0xc3], "c\ufffd"],
    ["text/plain; charset=shift_jis", [0x87, 0x40], ""],
    ["application/octet-stream", [0x61, 0x62], ""],
  ]) {
    const name = randomUUID()
    await send("PUT", name, type, bytes, { "stream-closed": "true" })
    const found = await read(name)
    assert.equal(found.text, text, type)
    if (!text) assert.deepEqual(found.bytes, bytes, type)
  }
})

test("a character is whole although a new loop begins at each of its bytes", async () => {
  const name = `${randomUUID()}~a`
  await send("PUT", name, "text/plain", [])
  const texts = []
  let offset
  for (const byte of Buffer.from("😀é")) {
    await send("POST", name, "text/plain", [byte])
    const found = await read(name, offset)
    texts.push(found.text)
    offset = found.offset
  }
  assert.deepEqual(texts, ["", "", "", "😀", "", "é"])
  assert.ok(!offset.includes("~"))
})

test("a status after which the stream jumps drops the beginning of a character", async (context) => {
  for (const status of ["replaced", "trimmed"]) {
    const updates = [
      { stream: "a", offset: "1", base64: "4oI=", charset: "utf-8" },
      { stream: "a", offset: "0", status },
      { stream: "a", offset: "2", text: "new" },
    ]
    const origin = await serveHttp((_, response) => {
      response.writeHead(200, { "content-type": "text/event-stream" })
      response.end(`id:x\ndata:${JSON.stringify({ updates, upToDate: true })}\n\n`)
    }, context)
    const { text, statuses } = await read("a", undefined, origin)
    assert.deepEqual([text, statuses], ["new", [status]])
  }
})

test("a proxy's 204 does not end the read of named streams", async (context) => {
  const name = randomUUID()
  await send("PUT", name, "text/plain", "a")
  const front = await proxy(context, server, (_, response) => {
    return front.requests.length === 1 && response.writeHead(204).end()
  })
  assert.equal((await read(name, undefined, front.url)).text, "a")
})

test("a proxy that drops the query is named", async (context) => {
  const name = randomUUID()
  for (const path of [name, `${name}/folder/a`]) await send("PUT", path, "text/plain", "a")
  const front = await proxy(context, server, forwarding())
  // The server then returns a listing, the page of a stream, or 404.
  for (const folder of ["", `/${name}/`, `/${name}/folder/`]) {
    const signal = AbortSignal.timeout(10_000)
    const batches = followMany(`${front.url}/v1/stream${folder}`, { signal })
    await assert.rejects(batches.next(), { code: "refused", message: /forwards the query/ })
  }
})

test("a restart is invisible, a loss is `replaced`, and unread messages are `trimmed`", async () => {
  const name = randomUUID()
  const url = `${server.url}/v1/stream/${name}`
  const append = (text) => send("POST", name, "text/plain", text)
  const backup = `${server.data}-backup`
  async function restart(meanwhile) {
    await server.kill()
    meanwhile()
    await server.start()
  }
  await send("PUT", name, "text/plain", "a")
  const first = await read(name)
  await restart(() => cpSync(server.data, backup, { recursive: true }))
  await append("b")
  const second = await read(name, first.offset)
  assert.deepEqual([second.text, second.statuses], ["b", []])
  const batches = follow(url)
  const { offset } = (await batches.next()).value
  await batches.return()

  await restart(() => [rmSync(server.data, { recursive: true }), renameSync(backup, server.data)])
  await append("cd")
  const third = await read(name, second.offset)
  assert.deepEqual(third.statuses, ["replaced"])
  // It continues after what has survived, or at the beginning if the server cannot tell.
  assert.match(third.text, /^a?cd$/)
  await assert.rejects(follow(url, { offset }).next(), { code: "replaced" })

  await append("e")
  const tail = (await fetch(url, { method: "HEAD" })).headers.get("stream-next-offset")
  await send("PATCH", name, "text/plain", "", { "stream-earliest-offset": tail })
  assert.deepEqual((await read(name, third.offset)).statuses, ["trimmed"])
})
