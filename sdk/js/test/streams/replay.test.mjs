// `replay` compares the messages that it skips with those that are stored.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { after, test } from "node:test"
import { crc32 } from "node:zlib"
import { openWriter } from "streamkeeper/streams"
import { Program, checkCases, proxy } from "../kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())

const OTHER_INPUT = { code: "other_input", message: /`replay: "unchecked"`.*another `name`/ }

const newUrl = ({ url } = server) => `${url}/v1/stream/${randomUUID()}`
const messagesOf = async (url) => (await fetch(url)).json()

async function run(url, messages, { end = "detach", ...options } = {}) {
  const writer = await openWriter(url, { name: "job", replay: true, ...options })
  for (const message of messages) await writer.append(message)
  await writer[end]()
}

const producer = (epoch) => ({ "producer-id": "job", "producer-epoch": epoch, "producer-seq": "0" })

async function noteOf(url) {
  const headers = { ...producer("0"), "producer-claim": "true" }
  return (await fetch(url, { method: "POST", headers })).headers.get("producer-note")
}

function expectedNote(stored) {
  const framed = stored.flatMap((bytes) => {
    const length = Buffer.alloc(8)
    length.writeBigUInt64LE(BigInt(bytes.length))
    return [length, bytes]
  })
  return `${stored.length}:crc32-${crc32(Buffer.concat(framed)).toString(16).padStart(8, "0")}`
}

test("the note has zlib's CRC-32 of all messages, however runs and requests divide them", async (context) => {
  // A refused append is divided.
  const front = await proxy(
    context,
    server,
    ({ body }, response) => body.length > 2500 && response.writeHead(413).end(),
  )
  await checkCases("notes", 12, async ({ random, pick }) => {
    const contentType = pick(["application/json", "text/plain", "application/octet-stream"])
    const isJson = contentType === "application/json"
    const newText = () => pick(["", "a", "é€", "😀"]).repeat(random(300))
    const newMessage = () => (isJson || random(2) ? newText() : Buffer.from(newText()))
    const messages = Array.from({ length: 1 + random(20) }, newMessage)
    const url = newUrl(front)
    await run(url, messages.slice(0, random(messages.length)), { contentType })
    await run(url, messages, { contentType })
    const stored = messages.map((it) => Buffer.from(isJson ? JSON.stringify(it) : it))
    assert.equal(await noteOf(url), expectedNote(stored))
    await assert.rejects(run(url, ["other", ...messages], { contentType }), OTHER_INPUT)
    assert.equal(await noteOf(url), expectedNote(stored))
  })
})

test("other messages end the writer, unless the replay is unchecked", async () => {
  const url = newUrl()
  await run(url, [1, 2])
  const writer = await openWriter(url, { name: "job", replay: true })
  await writer.append(2)
  for (const call of [writer.append(1), writer.append(3), writer.close()])
    await assert.rejects(call, OTHER_INPUT)
  await run(url, [2, 1, 3], { replay: "unchecked" })
  assert.deepEqual([await messagesOf(url), await noteOf(url)], [[1, 2, 3], "3"])
})

test("too few messages fail only `close`, which leaves the stream open", async () => {
  const url = newUrl()
  await run(url, [1, 2])
  await run(url, [1])
  await assert.rejects(run(url, [1], { end: "close" }), OTHER_INPUT)
  await run(url, [1, 2, 3], { end: "close" })
  assert.deepEqual(await messagesOf(url), [1, 2, 3])
})

test("a note without a digest of this kind continues without the comparison", async () => {
  for (const note of ["1", "1:0123abcd"]) {
    const url = newUrl()
    const type = { "content-type": "application/json" }
    await fetch(url, { method: "PUT", headers: type })
    const headers = { ...type, ...producer("0"), "producer-note": note }
    await fetch(url, { method: "POST", headers, body: "0" })
    await run(url, [1, 2])
    await assert.rejects(run(url, [1, 3]), OTHER_INPUT)
    assert.equal((await openWriter(url, { name: "job" })).count, 2)
    assert.deepEqual(await messagesOf(url), [0, 2])
  }
})
