// The offsets that a stream's page shows, copies and links: each names its message, and nothing in another stream.

import assert from "node:assert/strict"
import { after, afterEach, test } from "node:test"
import { Program } from "../../../sdk/js/test/kit/index.mjs"
import { Stream, closePages, endBrowser, open, until } from "./kit.mjs"

afterEach(closePages)
after(async () => {
  await endBrowser()
  await Program.endAll()
})

const server = await Program.server("--admin-listen", "127.0.0.1:0").start()

/** Waits for a number of rows, and returns the offsets that their buttons copy. */
async function copied(page, count) {
  await until(page, "the rows", () => page.locator(".message").count(), count)
  return page.locator(".message .copy").evaluateAll((buttons) => buttons.map(({ value }) => value))
}

const readFrom = (stream, offset) => fetch(`${stream.url}?offset=${offset}&message-offsets=false`)
const positionOf = (offset) => Number(offset.split("_")[1])

test("a copied offset cannot erase a message of a later stream with the same name", async () => {
  const stream = new Stream(server, "people")
  await stream.create("application/json", '[{"user":"ada"},{"user":"bob"}]')
  const page = await open(stream.page)
  const [, bob] = await copied(page, 2)
  assert.equal(new URL(await page.locator(".offset").last().getAttribute("href")).searchParams.get("offset"), bob)
  assert.equal(await (await readFrom(stream, bob)).text(), '[{"user":"bob"}]')
  await page.close()
  await fetch(stream.url, { method: "DELETE" })
  await stream.create("application/json", '[{"user":"kim"},{"user":"lee"}]')
  assert.equal((await fetch(stream.url, { method: "PATCH", headers: { "stream-erase": `${bob}+1` } })).status, 410)
})

test("no page of a long stream contains an offset without its epoch", async () => {
  const stream = new Stream(server, "long")
  await stream.create("application/json", JSON.stringify(Array(100).fill("x".repeat(1000))))
  for (const url of [stream.page, `${await server.says(/operators at (http:\S+)/)}streams/long`]) {
    const page = await open(url)
    await page.locator(".message .copy").first().waitFor()
    assert.doesNotMatch(await page.content(), /0{16}_(?!0{16})/)
  }
})

test("offsets are exact after erased messages, across restarts, and for live messages", async () => {
  const stream = new Stream(server, "mixed")
  const change = { type: "t", key: "k", value: "é", headers: { operation: "insert" } }
  const messages = [{ secret: "a,]" }, 12, change, [1, [2]], "after the restart", null, "live"]
  await stream.create("application/json", JSON.stringify(messages.slice(0, 4)))
  await fetch(stream.url, { method: "PATCH", headers: { "stream-erase": "message:0..message:2" } })
  await server.kill()
  await server.start()
  await stream.append(JSON.stringify(messages.slice(4, 5)))
  const page = await open(stream.page)
  await copied(page, 5)
  await stream.append(JSON.stringify(messages.slice(5)))
  const offsets = await copied(page, messages.length)
  assert.equal(await page.locator(".message .erased").count(), 2)
  let position = 0
  for (const [index, offset] of offsets.entries()) {
    assert.equal(positionOf(offset), position)
    position += Buffer.byteLength(JSON.stringify(messages[index])) + 1
    if (index >= 2) assert.deepEqual(await (await readFrom(stream, offset)).json(), messages.slice(index))
  }
})

test("a restart changes no offset of a message", async () => {
  const stream = new Stream(server, "restarted")
  await stream.create("application/json", "[]")
  const starts = []
  for (let run = 0; run < 3; run++) {
    await server.kill()
    await server.start()
    for (const message of ["1", "2"]) {
      starts.push((await fetch(stream.url, { method: "HEAD" })).headers.get("stream-next-offset"))
      await stream.append(message)
    }
    const page = await open(stream.page)
    assert.deepEqual(await copied(page, starts.length), starts)
    await page.close()
  }
})

test("the hex view shows the stored bytes at their positions", async () => {
  const page = await open(server.url)
  for (const [type, first, second, digits] of [
    ["application/json", "[1,2]", '"é"', ["31 2c 32 2c", "22 c3 a9 22 2c"]],
    // Events would change the line ends, and a decoder the split character.
    ["text/plain", Buffer.from("610d0ac3", "hex"), Buffer.from("a90d", "hex"), ["61 0d 0a c3", "a9 0d"]],
    ["application/octet-stream", Buffer.from("00ff0d0a", "hex"), Buffer.from("80", "hex"), ["00 ff 0d 0a", "80"]],
  ]) {
    const stream = new Stream(server, `hex/${type}`)
    const boundary = (await stream.create(type, first)).headers.get("stream-next-offset")
    await page.goto(`${stream.page}?view=hex`)
    await copied(page, 1)
    await stream.append(second)
    assert.equal((await copied(page, 2))[1], boundary)
    assert.deepEqual(await page.locator(".digits").allTextContents(), digits)
    assert.deepEqual(await page.locator(".positions").allTextContents(), ["0", "4"])
  }
})

test("offsets are exact after a stored and a live message of 16 MiB", async () => {
  const large = JSON.stringify("x".repeat((16 << 20) - 2))
  const stream = new Stream(server, "large")
  await stream.create("application/json")
  const append = async (body) => (await stream.append(body)).headers.get("stream-next-offset")
  const ends = [await append(large), await append("1")]
  const page = await open(stream.page)
  await copied(page, 2)
  ends.push(await append(large))
  await append("2")
  assert.deepEqual((await copied(page, 4)).slice(1), ends)
})

test("a filtered or folded read has no offsets, because it has gaps", async () => {
  const stream = new Stream(server, "gaps")
  const change = (key, n) => ({ type: "t", key, value: { n }, headers: { operation: "upsert" } })
  await stream.create("application/json", JSON.stringify([change("a", 1), change("b", 2), change("a", 3)]))
  for (const query of ["where=key=a", "fold=key"]) {
    assert.deepEqual(await copied(await open(`${stream.page}?${query}`), 2), [])
  }
})
