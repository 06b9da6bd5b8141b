// The functions of `streamkeeper/resumable-stream` behave as those of the package `resumable-stream`, with any server
// of the protocol: the same tests run with the reference server.

import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { after, describe, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import * as reference from "@durable-streams/server"
import * as streamkeeper from "streamkeeper"
import { createResumableStreamContext } from "streamkeeper/resumable-stream"

/** A stream that is written by hand. */
function source() {
  const { readable, writable } = new TransformStream({}, { highWaterMark: 100 }, { highWaterMark: 100 })
  return { make: () => readable, writer: writable.getWriter() }
}

/** All pieces, or so many of them. */
async function read(stream, count = Infinity) {
  const reader = stream.getReader()
  const pieces = []
  while (pieces.length < count) {
    const { done, value } = await reader.read()
    if (done) break
    pieces.push(value)
  }
  reader.releaseLock()
  return pieces
}

function deferred() {
  let resolve
  return { promise: new Promise((settle) => (resolve = settle)), resolve }
}

const never = () => assert.fail("it is not started again")

for (const [name, { DurableStreamTestServer }] of Object.entries({ reference, streamkeeper })) {
  const server = new DurableStreamTestServer({ port: 0, longPollTimeout: 200 })
  const url = `${await server.start()}/v1/stream`
  after(() => server.stop())
  let contexts = 0
  const create = (options) => createResumableStreamContext({ url, keyPrefix: `context-${contexts++}`, ...options })

  describe(name, () => {
    test("readers get everything from the start, whenever they come and in whatever order they read", async () => {
      const context = create()
      const { make, writer } = source()
      const streams = [await context.resumableStream("a/b ü", make), await context.resumableStream("a/b ü", never)]
      writer.write("1\n")
      streams.push(await context.resumableStream("a/b ü", never), await context.resumeExistingStream("a/b ü"))
      writer.write("2\n")
      writer.close()
      for (const stream of streams.reverse()) assert.deepEqual(await read(stream), ["1\n", "2\n"])
    })

    test("pieces arrive as they are written", async () => {
      const context = create()
      const { make, writer } = source()
      const streams = [await context.createNewResumableStream("a", make), await context.resumeExistingStream("a")]
      for (const piece of ["one", "two", "th\r\nree"]) {
        writer.write(piece)
        for (const stream of streams) assert.deepEqual(await read(stream, 1), [piece])
      }
      writer.close()
      for (const stream of streams) assert.deepEqual(await read(stream), [])
    })

    test("a stream that was read to its end is done", async () => {
      const context = create()
      const { make, writer } = source()
      assert.equal(await context.hasExistingStream("a"), null)
      assert.equal(await context.resumeExistingStream("a"), undefined)
      const stream = await context.resumableStream("a", make)
      assert.equal(await context.hasExistingStream("a"), true)
      assert.equal(await context.hasExistingStream("b"), null)
      writer.write("1")
      writer.close()
      assert.deepEqual(await read(stream), ["1"])
      assert.equal(await context.hasExistingStream("a"), "DONE")
      assert.equal(await context.resumableStream("a", never), null)
      assert.equal(await context.resumeExistingStream("a"), null)
    })

    test("skipped characters are UTF-16 units, and a character may be split between two pieces", async () => {
      const context = create()
      const { make, writer } = source()
      const whole = await context.resumableStream("a", make)
      for (const piece of ["ä\ud83c", "\udf0a", "!\ud83c"]) writer.write(piece)
      const streams = []
      for (const skip of [0, 1, 3, 4, 5, 6]) streams.push(await context.resumableStream("a", never, skip))
      writer.close()
      assert.deepEqual(await read(whole), ["ä\ud83c", "\udf0a", "!\ud83c"])
      const texts = await Promise.all(streams.map(async (stream) => (await read(stream)).join("")))
      assert.deepEqual(texts, ["ä🌊!\ufffd", "🌊!\ufffd", "!\ufffd", "\ufffd", "", ""])
    })

    test("one of many callers at the same time produces", async () => {
      const context = create()
      const { make, writer } = source()
      let started = 0
      const start = () => (started++, make())
      const streams = await Promise.all(Array.from({ length: 10 }, () => context.resumableStream("a", start)))
      for (let number = 0; number < 500; number++) writer.write(`${number} `)
      writer.close()
      assert.equal(started, 1)
      const texts = await Promise.all(streams.map(async (stream) => (await read(stream)).join("")))
      assert.deepEqual(new Set(texts), new Set([Array.from({ length: 500 }, (_, number) => `${number} `).join("")]))
    })

    test("a stream is stored whole when its first reader leaves, and a new one replaces it", async () => {
      const stored = []
      const context = create({ waitUntil: (promise) => stored.push(promise) })
      const { make, writer } = source()
      const abandoned = await context.createNewResumableStream("a", make)
      const other = await context.resumeExistingStream("a")
      await abandoned.cancel()
      writer.write("1")
      writer.close()
      await stored[0]
      assert.equal(await context.hasExistingStream("a"), "DONE")
      assert.deepEqual(await read(other), ["1"])
      const second = source()
      await context.createNewResumableStream("a", second.make)
      second.writer.write("2")
      assert.deepEqual(await read(await context.resumeExistingStream("a"), 1), ["2"])
      second.writer.close()
      await stored[1]
    })

    for (const late of ["a piece", "a heartbeat", "its end", "its error"]) {
      test(`a replaced producer does not reach the next stream with ${late}`, async () => {
        const keyPrefix = `replaced-${contexts++}`
        const failure = deferred()
        const context = create({ keyPrefix })
        const [old, next] = [source(), source()]
        const heartbeatMs = late === "a heartbeat" ? 200 : 60_000
        await create({ keyPrefix, heartbeatMs, onError: failure.resolve }).createNewResumableStream("a", old.make)
        const own = await context.createNewResumableStream("a", next.make)
        const reader = await context.resumeExistingStream("a")
        if (late === "a piece") old.writer.write("old")
        if (late === "its end") old.writer.close()
        if (late === "its error") old.writer.abort(new Error("old"))
        assert.equal((await failure.promise).code, "replaced")
        for (const piece of ["new 1", "new 2"]) next.writer.write(piece)
        next.writer.close()
        for (const stream of [own, reader]) assert.deepEqual(await read(stream), ["new 1", "new 2"])
      })
    }

    test("a reader of a replaced stream gets an error, and nothing of the next stream", async () => {
      const context = create({ onError() {} })
      const [old, next] = [source(), source()]
      await context.createNewResumableStream("a", old.make)
      const reader = await context.resumeExistingStream("a")
      // The reader has one piece waiting, so it asks for more only after the replacement.
      for (const piece of ["old 1", "old 2"]) old.writer.write(piece)
      assert.deepEqual(await read(reader, 1), ["old 1"])
      await sleep(100)
      const own = await context.createNewResumableStream("a", next.make)
      for (let number = 0; number < 10; number++) next.writer.write("the next stream")
      next.writer.close()
      await read(own)
      const pieces = []
      await assert.rejects(async () => {
        for await (const piece of reader) pieces.push(piece)
      }, /replaced|410|404/)
      assert.ok(
        pieces.every((piece) => piece === "old 2"),
        String(pieces),
      )
      old.writer.close()
    })

    test("a reader that is paused during a replacement gets nothing of the next stream", async () => {
      const keyPrefix = `paused-${contexts++}`
      const context = create({ keyPrefix, onError() {} })
      const old = source()
      await context.createNewResumableStream("a", old.make)
      const replacement = deferred()
      async function pausedFetch(target, init) {
        if (init.method === "GET") await replacement.promise
        return fetch(target, init)
      }
      const reader = await create({ keyPrefix, fetch: pausedFetch }).resumeExistingStream("a")
      await read(await context.createNewResumableStream("a", () => ReadableStream.from(["the next stream"])))
      replacement.resolve()
      await assert.rejects(read(reader), { name: "AnswerError", code: "replaced" })
      old.writer.close()
    })

    test("of several new streams at the same time, one is stored, and the others report it", async () => {
      for (let round = 0; round < 10; round++) {
        const errors = []
        const context = create({ onError: (error) => errors.push(error.code) })
        const sources = [source(), source(), source()]
        const streams = await Promise.all(sources.map(({ make }) => context.createNewResumableStream("a", make)))
        const reader = await context.resumeExistingStream("a")
        for (const [number, { writer }] of sources.entries()) {
          for (const piece of "ab") writer.write(`${number}${piece}`)
          writer.close()
        }
        await Promise.all(streams.map((stream) => read(stream)))
        assert.match((await read(reader)).join(""), /^(\d)a\1b$/)
        assert.deepEqual(errors, ["replaced", "replaced"])
      }
    })

    test("a prefix is any text", async () => {
      const prefixes = ["team#1", "team#2", "team?1", "team%31", "team1", "100%", "a\\b", "a/b", "a b:ü"]
      for (const keyPrefix of prefixes) {
        const context = create({ keyPrefix })
        assert.equal(await context.hasExistingStream("a"), null, keyPrefix)
        await read(await context.resumableStream("a", () => ReadableStream.from(["text"])))
        assert.deepEqual([await context.hasExistingStream("a"), await context.hasExistingStream("b")], ["DONE", null])
      }
      assert.throws(() => create({ keyPrefix: "a/../b" }), /keyPrefix cannot be/)
      assert.throws(() => create({ url: undefined }), /needs the option `url`/)
    })

    test("bytes are stored as their text, and objects are refused", async () => {
      const context = create()
      const { make, writer } = source()
      const own = await context.resumableStream("a", make)
      const reader = await context.resumeExistingStream("a")
      for (const byte of new TextEncoder().encode("ä🌊")) writer.write(Uint8Array.of(byte))
      assert.deepEqual(await read(reader, 2), ["ä", "🌊"])
      writer.write({ type: "text" })
      for (const stream of [own, reader]) await assert.rejects(read(stream), /has strings/)
    })

    test("readers get the text and the error of a source that fails", async () => {
      const context = create()
      const { make, writer } = source()
      const first = await context.resumableStream("a", make)
      const second = await context.resumableStream("a", never)
      writer.write("half an ans")
      assert.deepEqual(await read(first, 1), ["half an ans"])
      writer.abort(new Error("the model is overloaded"))
      await assert.rejects(read(first), /the model is overloaded/)
      assert.deepEqual(await read(second, 1), ["half an ans"])
      await assert.rejects(read(second), /the model is overloaded/)
      assert.equal(await context.hasExistingStream("a"), "DONE")
    })

    test("a reader learns that the producer has died, and waits for one that is silent", async () => {
      const context = create({ heartbeatMs: 100, keyPrefix: "mortal" })
      const program = `
        const { createResumableStreamContext } = require("streamkeeper/resumable-stream")
        const context = createResumableStreamContext({ url: "${url}", heartbeatMs: 100, keyPrefix: "mortal" })
        const make = () => new ReadableStream({ start: (controller) => controller.enqueue("half an ans") })
        context.createNewResumableStream("a", make).then(() => console.log("created"))
      `
      const producer = spawn(process.execPath, ["-e", program], {
        cwd: import.meta.dirname,
        stdio: ["ignore", "pipe", "inherit"],
      })
      await once(producer.stdout, "data")
      const stream = await context.resumeExistingStream("a")
      assert.deepEqual(await read(stream, 1), ["half an ans"])
      const rest = read(stream)
      const silence = new Promise((resolve) => setTimeout(resolve, 1000, "silent"))
      assert.equal(await Promise.race([rest, silence]), "silent")
      producer.kill("SIGKILL")
      await assert.rejects(rest, /its producer has ended without closing it/)
    })
  })
}

test("a restart of the server loses and repeats nothing", async () => {
  const first = new streamkeeper.DurableStreamTestServer({ port: 0 })
  const url = await first.start()
  const server = new streamkeeper.DurableStreamTestServer({ port: Number(new URL(url).port) })
  await first.stop()
  const context = createResumableStreamContext({ url: `${url}/v1/stream` })
  const { make, writer } = source()
  const [own] = await Promise.all([context.createNewResumableStream("a", make), sleep(100).then(() => server.start())])
  const other = await context.resumeExistingStream("a")
  const text = Array.from({ length: 300 }, (_, number) => `${number} `)
  for (const [number, piece] of text.entries()) {
    writer.write(piece)
    if (number % 100 === 50) {
      await server.stop()
      await server.start()
    }
    await new Promise((resolve) => setTimeout(resolve, 1))
  }
  writer.close()
  assert.deepEqual(await read(other), text)
  assert.deepEqual(await read(own), text)
  await server.stop()
})

test("the first reader gets everything when the server refuses, and the application hears of it once", async () => {
  const server = new streamkeeper.DurableStreamTestServer({ port: 0, faults: true })
  const url = await server.start()
  const errors = []
  const context = createResumableStreamContext({ url: `${url}/v1/stream`, onError: (error) => errors.push(error) })
  const { make, writer } = source()
  const stream = await context.resumableStream("a", make)
  server.injectError("/v1/stream/resumable-stream/a", 403, 100)
  for (const piece of ["one", "two"]) {
    writer.write(piece)
    assert.deepEqual(await read(stream, 1), [piece])
  }
  writer.close()
  assert.deepEqual(await read(stream), [])
  assert.equal(errors.length, 1)
  assert.match(errors[0].message, /^POST .*\/resumable-stream\/a: 403 "Injected error/)
  await assert.rejects(context.hasExistingStream("a"), /403/)
  await assert.rejects(context.hasExistingStream(".."), TypeError)
  await server.stop()
})
