// `openWriter` in ordinary programs: synchronous steps, calls that are not awaited, unfit messages
// and time limits.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { createHook } from "node:async_hooks"
import { randomUUID } from "node:crypto"
import { getEventListeners } from "node:events"
import { after, test } from "node:test"
import { runInNewContext } from "node:vm"
import { openWriter } from "streamkeeper/streams"
import { Program, eventually, proxy } from "../kit/index.mjs"

const server = await Program.server("--max-body", "8MiB").start()
after(() => Program.endAll())

const TEXT = { contentType: "text/plain" }
const LARGE = "x".repeat(5 << 20)

const newPath = () => `/v1/stream/${randomUUID()}`
const read = (path, offset = "-1") => fetch(`${server.url}${path}?offset=${offset}`)
const messagesOf = async (path, offset) => (await read(path, offset)).json()
const textOf = async (path) => (await read(path)).text()
const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)

/** A writer whose appends wait in a proxy until `release` is called. */
async function openHeld(context, options) {
  const { promise, resolve: release } = Promise.withResolvers()
  const front = await proxy(context, server, ({ body }) => body && promise)
  const path = newPath()
  return { path, release, writer: await openWriter(front.url + path, options) }
}

/** Aborts the call's signal while it waits, and expects the reason. */
async function assertEndsWithSignal(call) {
  const limit = new AbortController()
  const waiting = call({ signal: limit.signal })
  setImmediate(() => limit.abort())
  await assert.rejects(waiting, (thrown) => thrown === limit.signal.reason)
}

test("a job with short synchronous steps stores its messages meanwhile", async () => {
  const writer = await openWriter(server.url + newPath())
  const deadline = performance.now() + 30_000
  while (writer.count < 5 && performance.now() < deadline) {
    block(5)
    await writer.append(1)
  }
  assert.ok(writer.count >= 5)
  await writer.close()
})

test("so does one whose steps outlast `requestTimeout`", async () => {
  const options = { requestTimeout: 250, onStatus() {} }
  const writer = await openWriter(server.url + newPath(), options)
  for (let step = 0; step < 60 && writer.count < 3; step++) {
    execFileSync("sleep", ["0.4"])
    await writer.append(step)
  }
  assert.ok(writer.count >= 3)
  await writer.close()
})

test("after a long step, `append` does not wait out an outage", async (context) => {
  const { writer, release } = await openHeld(context)
  block(200)
  await writer.append(1)
  release()
  await writer.close()
})

test("calls that are not awaited need a constant number of promises each", async () => {
  const { signal } = new AbortController()
  const line = "x".repeat(10_000)
  const calls = [
    (writer) => writer.append(line),
    (writer) => writer.append(line, { signal }),
    (writer) => (writer.append(line), writer.flush({ signal })),
  ]
  for (const call of calls) {
    const writer = await openWriter(server.url + newPath(), TEXT)
    let promises = 0
    const hook = createHook({ init: (_, type) => type === "PROMISE" && promises++ }).enable()
    const pending = Array.from({ length: 2000 }, () => call(writer))
    assert.ok(getEventListeners(signal, "abort").length <= 1)
    await Promise.all(pending)
    await writer.close()
    hook.disable()
    assert.equal(writer.count, 2000)
    assert.ok(promises < 8 * 2000, `${promises} promises`)
  }
  assert.equal(getEventListeners(signal, "abort").length, 0)
})

test("a message that is too deep, or that JSON would empty, fails only its own call", async () => {
  const nested = (depth, open = "[", close = "]") =>
    JSON.parse(`${open.repeat(depth)}0${close.repeat(depth)}`)
  const wrong = [
    ...[nested(127), nested(127, '{"a":', "}"), ["\\", nested(126)], nested(100_000)],
    JSON.parse("[".repeat(127) + "]".repeat(127)),
    { toJSON: () => nested(127) },
    ...[new RangeError("a"), new DOMException("a"), new Map(), new Set([1]), Promise.resolve(1)],
    ...runInNewContext("[new Error(), new Map(), new Set(), Promise.resolve()]"),
  ]
  const right = [
    ...[nested(126), nested(126, '{"a":', "}"), Array(200).fill([{}]), [`"${"[".repeat(300)}`]],
    ...[new Date(0), Object.assign(new Error(), { toJSON: () => "error" }), { inner: new Map() }],
  ]
  const path = newPath()
  const writer = await openWriter(server.url + path)
  for (const message of right) await writer.append(message)
  for (const message of wrong) await assert.rejects(writer.append(message), TypeError)
  await writer.append("last")
  await writer.close()
  assert.equal(writer.count, right.length + 1)
  assert.deepEqual(await messagesOf(path), JSON.parse(JSON.stringify([...right, "last"])))
})

test("a character that two appends split arrives whole, and both count", async () => {
  const cases = [
    [["a\ud83d", "\ude00\ud83c", "", "\udf89"], "a😀🎉"],
    [["\ud83d", "\ude00"], "😀"],
    [["a\ud83d", "b\ud83d", Buffer.from("c"), "\ud83d"], "a\ufffdb\ufffdc\ufffd"],
  ]
  for (const name of ["job", undefined]) {
    for (const [pieces, text] of cases) {
      const path = newPath()
      const writer = await openWriter(server.url + path, { ...TEXT, name })
      for (const piece of pieces) await writer.append(piece).then(() => writer.flush())
      await writer.close()
      assert.deepEqual([await textOf(path), writer.count], [text, pieces.length])
      if (!name) continue
      const again = await openWriter(server.url + path, { ...TEXT, name, replay: true })
      for (const piece of pieces) await again.append(piece)
      await again.close()
      assert.equal(again.count, pieces.length)
    }
  }
})

test("`replay` completes a character that a crash has split", async () => {
  const path = newPath()
  const open = () => openWriter(server.url + path, { ...TEXT, name: "job", replay: true })
  const crashed = await open()
  await crashed.append("a\ud83d").then(() => crashed.flush())
  const next = await open()
  for (const piece of ["a\ud83d", "\ude00"]) await next.append(piece)
  await next.close()
  assert.equal(await textOf(path), "a😀")
})

test("`flush` returns the offset after the writer's messages, alone and in a batch", async () => {
  const paths = [newPath(), newPath()]
  const open = (path) => openWriter(server.url + path, { name: "job" })
  const writers = await Promise.all(paths.map(open))
  const appendToAll = (n) => Promise.all(writers.map((one) => (one.append(n), one.flush())))
  const [[writer], [path]] = [writers, paths]
  const start = await writer.flush()
  const [shared] = await appendToAll(1)
  await writer.append(2)
  const alone = await writer.flush()
  await appendToAll(3)
  assert.deepEqual(await messagesOf(path, start), [1, 2, 3])
  assert.deepEqual(await messagesOf(path, shared), [2, 3])
  assert.deepEqual(await messagesOf(path, alone), [3])
  const end = await writer.flush()
  await writer.close()
  assert.equal(await writer.flush(), end)
  assert.equal(await (await open(path)).flush(), end)
  assert.equal(await (await openWriter(server.url + paths[1])).flush(), await writers[1].flush())
})

test("an `append` that its signal ends is not queued, and the others keep their order", async (context) => {
  const { writer, path, release } = await openHeld(context)
  const { signal } = new AbortController()
  await assert.rejects(writer.append(0, { signal: AbortSignal.abort() }), { name: "AbortError" })
  const { length } = JSON.stringify([LARGE])
  await writer.append(LARGE, { signal })
  await assertEndsWithSignal((options) => writer.append(0, options))
  const calls = [writer.append(1, { signal }), writer.append(2)]
  await assertEndsWithSignal((options) => writer.append(0, options))
  await assertEndsWithSignal((options) => writer.flush(options))
  calls.push(writer.append(3, { signal }))
  const flushed = writer.flush().then(() => writer.count)
  calls.push(writer.close())
  release()
  assert.equal(await flushed, 4)
  await Promise.all(calls)
  const first = await read(path)
  const rest = await messagesOf(path, first.headers.get("stream-next-offset"))
  const [large, ...small] = [...(await first.json()), ...rest]
  assert.deepEqual([JSON.stringify([large]).length, ...small], [length, 1, 2, 3])
})

test("a signal ends the wait of `flush`, `close` and `detach`, but not their work", async (context) => {
  for (const end of ["close", "detach"]) {
    const { writer, path, release } = await openHeld(context)
    await writer.append(1)
    await assertEndsWithSignal((options) => writer.flush(options))
    await writer.append(2)
    await assertEndsWithSignal((options) => writer[end](options))
    await assert.rejects(writer.append(3), { code: "closed" })
    release()
    await eventually("the end is complete", async () => {
      const { headers } = await fetch(server.url + path, { method: "HEAD" })
      return writer.count === 2 && headers.has("stream-closed") === (end === "close")
    })
    await writer[end]()
    assert.deepEqual(await messagesOf(path), [1, 2])
  }
})

test("a refusal reaches each call that waits", async (context) => {
  const { writer, path, release } = await openHeld(context)
  const { signal } = new AbortController()
  const calls = [writer.append(LARGE), writer.append(1, { signal }), writer.flush(), writer.close()]
  await fetch(server.url + path, { method: "DELETE" })
  release()
  await Promise.all(calls.map((call) => assert.rejects(call, { code: "deleted" })))
})

test("a time limit of the wrong type fails its call, which then does nothing", async () => {
  const path = newPath()
  const writer = await openWriter(server.url + path)
  const controller = new AbortController()
  const wrong = [controller.signal, { signal: 100 }, { signal: controller }, { timeout: 100 }]
  for (const options of wrong) {
    await assert.rejects(writer.append(0, options), TypeError)
    for (const method of ["flush", "close", "detach"])
      await assert.rejects(writer[method](options), TypeError)
  }
  // A method may be a callback, which receives further arguments.
  await Promise.all([1, 2].map(writer.append, writer))
  await writer.append(3, { signal: undefined })
  await writer.close(null)
  assert.deepEqual(await messagesOf(path), [1, 2, 3])
})
