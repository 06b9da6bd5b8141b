// When writers use a live batch, and what becomes of their messages when it fails.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { randomUUID } from "node:crypto"
import http from "node:http"
import { after, afterEach, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { promisify } from "node:util"
import { openWriter } from "streamkeeper/streams"
import { LIVE } from "../dist/core/live-route.js"
import { PUBLISHED, bundle } from "../scripts/bundles.mjs"
import { EAGER, Program, Tap, cutInsideLines, eventually, randomOf } from "./kit/index.mjs"

const server = await Program.server("--anonymous", "*:*").start()
after(() => Program.endAll())

// A busy machine may neither make many requests in a second, nor accept a live batch in time.
const USUAL = structuredClone(Object.assign(LIVE, { often: 2, ageMs: 30_000, pauseMs: 60_000 }))
afterEach(() => Object.assign(LIVE, structuredClone(USUAL)))

/** A writer of the numbers from 0, which it awaits one by one. */
class Counter {
  count = 0
  failures = []

  static async open(tap, options) {
    const counter = new Counter()
    const onStatus = ({ error }) => error && counter.failures.push(error)
    counter.path = `/v1/stream/${randomUUID()}`
    counter.writer = await openWriter(tap.url + counter.path, { onStatus, ...options })
    return counter
  }

  async add(times = 1) {
    for (let n = 0; n < times; n++) {
      await this.writer.append(this.count++)
      await this.writer.flush()
    }
  }

  addUntil(what, holds) {
    return eventually(what, () => this.add().then(holds))
  }

  /** Closes the stream, which must have each number once. */
  async close() {
    await this.writer.close()
    const stored = await (await fetch(server.url + this.path)).json()
    assert.deepEqual(stored, [...Array(this.count).keys()])
  }
}

/** A writer whose live batch is open. */
async function startLive(options) {
  const tap = await new Tap().start(server)
  const counter = await Counter.open(tap, options)
  await counter.addUntil("a line is sent", () => tap.lines)
  return { tap, counter }
}

test("a lone writer that appends often sends lines, and so does its successor", async () => {
  const { tap, counter } = await startLive()
  const before = tap.lines
  await counter.add(20)
  assert.equal(tap.lines, before + 20)
  await counter.close()
  const next = await Counter.open(tap)
  await next.add()
  await next.close()
  assert.ok(tap.lines > before + 21)
  assert.equal(tap.live.length, 1)
})

test("messages that nobody awaits share lines, even at a low load", async () => {
  const { tap, counter } = await startLive()
  const before = tap.lines
  const began = performance.now()
  for (let n = 0; n < 100; n++) {
    await counter.writer.append(counter.count++)
    await sleep(2)
  }
  const lines = tap.lines - before
  assert.ok(lines > 0 && lines <= 1 + (performance.now() - began) / 10, `${lines} lines`)
  await counter.close()
})

test("rare appends, and those with the application's `fetch`, open no live batch", async () => {
  for (const [often, options] of [[16], [1, { fetch }]]) {
    LIVE.often = often
    const tap = await new Tap().start(server)
    const counter = await Counter.open(tap, options)
    await counter.add(10)
    await counter.close()
    assert.deepEqual(tap.live, [])
  }
})

test("on a direct connection, appends soon need no request", async (t) => {
  const requests = t.mock.method(http, "request")
  const counter = await Counter.open(server)
  assert.ok(requests.mock.callCount())
  await eventually("an append is a line", async () => {
    requests.mock.resetCalls()
    await counter.add(3)
    return !requests.mock.callCount()
  })
  await counter.close()
  assert.deepEqual(counter.failures, [])
})

const PROXIES = {
  "that changes the port": { isHidden: false },
  "that names its client": { isHidden: true, headers: { "x-forwarded-for": "127.0.0.1" } },
}

for (const [name, { isHidden, headers }] of Object.entries(PROXIES)) {
  for (const writers of [1, 2]) {
    test(`behind a proxy ${name}, ${writers} writers ask once, and open no live batch`, async () => {
      LIVE.often = 1
      const tap = Object.assign(await new Tap().start(server), { isHidden })
      const counters = []
      while (counters.length < writers) counters.push(await Counter.open(tap, { headers }))
      for (const counter of counters) await counter.add(10)
      for (const counter of counters) await counter.close()
      assert.deepEqual([tap.questions, tap.live], [1, []])
    })
  }
}

const HINDRANCES = {
  "never answered": () => undefined,
  refused: () => Buffer.from("HTTP/1.1 411 No\r\ncontent-length: 0\r\n\r\n"),
  "accepted through a proxy": (bytes) => Buffer.from(String(bytes).replace(/port: \d+/, "port: 1")),
}

for (const [name, onResponse] of Object.entries(HINDRANCES)) {
  test(`a live batch that is ${name} takes no line, and a pause follows`, async () => {
    if (name === "never answered") LIVE.ageMs = 4000
    const tap = Object.assign(await new Tap().start(server), { onResponse })
    const counter = await Counter.open(tap)
    await counter.addUntil("it ends", () => tap.live[0]?.isClosed)
    await counter.add(5)
    await counter.close()
    assert.deepEqual([tap.live.length, tap.lines, counter.failures], [1, 0, []])
  })
}

for (const side of ["onRequest", "onResponse"]) {
  test(`cuts inside lines lose and repeat nothing (${side})`, async () => {
    LIVE.pauseMs = 0
    const { tap, counter } = await startLive()
    const counters = [counter, await Counter.open(tap), await Counter.open(tap)]
    const cuts = (tap[side] = cutInsideLines(randomOf(side), 10))
    await Promise.all(counters.map((each) => each.addUntil("all cuts", () => !cuts.left)))
    for (const each of counters) await each.close()
  })
}

test("a silent connection is one failed request, and is not replaced at once", async () => {
  const { tap, counter } = await startLive({ requestTimeout: 3000 })
  tap.onResponse = () => undefined
  await counter.add(5)
  await counter.close()
  assert.equal(counter.failures.length, 1)
  assert.match(counter.failures[0].message, /nothing has arrived for 3000 ms/)
  assert.equal(tap.live.length, 1)
})

test("a line that the server has not run is sent again without a failure", async () => {
  const { tap, counter } = await startLive()
  tap.onRequest = (bytes) => Buffer.from(String(bytes).replace('{"id"', '{"no"'))
  await counter.add()
  await eventually("the connection is closed", () => tap.live[0].isClosed)
  await counter.close()
  assert.deepEqual(counter.failures, [])
})

test("an old live batch takes no line, even if its timer was suspended", async (t) => {
  const { tap, counter } = await startLive()
  const [old] = tap.live
  const { length } = old.sent
  const later = Date.now() + LIVE.ageMs
  t.mock.method(Date, "now", () => later)
  await counter.addUntil("another one is used", () => tap.live[1]?.sent.includes("entries"))
  await eventually("the old one is closed", () => old.isClosed)
  assert.equal(old.sent.slice(length), "0\r\n\r\n")
  await counter.close()
  assert.deepEqual(counter.failures, [])
})

test("a renewed token gets its own live batch, and the old one ends by itself", async () => {
  LIVE.ageMs = 2000
  let token = "first"
  const { tap, counter } = await startLive({ headers: () => ({ "x-token": token }) })
  token = "second"
  const isRenewed = () => tap.live.some(({ sent }) => /x-token: second[^]*entries/.test(sent))
  await counter.addUntil("a line has the new token", isRenewed)
  await counter.close()
  await eventually("all are closed", () => tap.live.every(({ isClosed }) => isClosed))
  assert.deepEqual(counter.failures, [])
})

/** Runs a program with a `writer`, which opens a live batch after its first append. */
function runEagerly(tap, code) {
  const program = `import { openWriter } from "streamkeeper/streams"
    import { LIVE } from "../dist/core/live-route.js"
    Object.assign(LIVE, { ageMs: 600_000 })
    const open = (options) => openWriter("${tap.url}/v1/stream/" + crypto.randomUUID(), options)
    ${code}`
  const options = { cwd: import.meta.dirname, env: { ...process.env, ...EAGER }, timeout: 60_000 }
  return promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], options)
}

test("only an unanswered line keeps a program alive", async () => {
  for (const isBuffered of [false, true]) {
    const tap = await new Tap().start(server)
    if (isBuffered) tap.onRequest = () => undefined
    const { stdout } = await runEagerly(
      tap,
      `const writer = await open()
      for (let n = 0; n < 100; n++) await writer.append(n).then(() => writer.flush())
      console.log("stored")`,
    )
    assert.deepEqual([stdout, tap.live.length, tap.lines > 0], ["stored\n", 1, !isBuffered])
  }
})

test("users with a token each share a limited number of live batches", async () => {
  const tap = await new Tap().start(server)
  await runEagerly(
    tap,
    `LIVE.most = 3
    async function write(_, user) {
      const writer = await open({ headers: { "x-user": String(user) } })
      for (let n = 0; n < 30; n++) await writer.append(n).then(() => writer.flush())
      await writer.close()
    }
    await Promise.all(Array.from({ length: 12 }, write))`,
  )
  assert.equal(tap.live.length, 3)
})

test("bundles for browsers have no live batch", async () => {
  for (const source of Object.values(PUBLISHED))
    assert.doesNotMatch(await bundle(source), /stream-append/i, source)
})
