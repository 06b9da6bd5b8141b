// `openWriter`: the shared trials, and what they cannot show.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { randomUUID } from "node:crypto"
import { getEventListeners } from "node:events"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { after, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { promisify } from "node:util"
import { StreamError, openWriter } from "streamkeeper/streams"
import { Program, ROOT, eventually, proxy } from "../kit/index.mjs"

const server = await Program.server("--max-body", "8MiB").start()
after(() => Program.endAll())

const TEXT = { contentType: "text/plain" }
const quietly = { onStatus() {} }

const newPath = () => `/v1/stream/${randomUUID()}`
const read = (path) => fetch(server.url + path)
const messagesOf = async (path) => (await read(path)).json()
const isClosed = async (path) => (await read(path)).headers.has("stream-closed")
const isAppend = ({ method, body }) => method === "POST" && body !== ""

const node = (...words) =>
  promisify(execFile)(process.execPath, words, { cwd: import.meta.dirname })

/** Runs a program that has a `writer`. Resolves to its output and `code`, even after a failure. */
function runWith(url, code) {
  const start = `import { openWriter } from "streamkeeper/streams"
    const writer = await openWriter("${url}", { onStatus() {} })`
  return node("--input-type=module", "-e", `${start}\n${code}`).catch((failure) => failure)
}

function refuse(response, status, code, headers = {}) {
  response.writeHead(status, { "content-type": "application/problem+json", ...headers })
  return response.end(JSON.stringify({ status, code, detail: code }))
}

async function passTrials(variables) {
  const folder = join(import.meta.dirname, "../writers")
  const adapter = [process.execPath, join(folder, "adapter.mjs")]
  const words = [join(folder, "trials.mjs"), "package", ...adapter]
  const env = { ...process.env, ...variables }
  const { stderr } = await promisify(execFile)(process.execPath, words, { env })
  assert.match(stderr, /^(\d+) of \1 trials pass$/m)
}

test("the shared trials pass", () => passTrials({ STREAMKEEPER_TRIALS_SHARE: "1/2" }))

test("the shared trials pass with live batches", () =>
  passTrials({ STREAMKEEPER_TRIALS_LIVE: "1", STREAMKEEPER_TRIALS_SHARE: "2/2" }))

test("the guide's programs work, and the job can run twice", async () => {
  const guide = readFileSync(join(ROOT, "docs/guides/writing.md"), "utf8")
  const blocks = guide.replaceAll("http://localhost:4437", server.url).matchAll(/```js\n(.*?)```/gs)
  const [first, service, job] = Array.from(blocks, ([, code]) => [
    "--input-type=module",
    "-e",
    code,
  ])
  assert.equal((await node(...first)).stdout, "3\n")
  for (let run = 0; run < 2; run++) assert.equal((await node(...job)).stdout, "1000\n")
  assert.equal((await messagesOf("/v1/stream/writing/squares")).length, 1000)
  const ticking = node(...service)
  const ticks = "/v1/stream/writing/ticks"
  await eventually("a tick is stored", async () => (await messagesOf(ticks)).length)
  ticking.child.kill()
  assert.deepEqual(await ticking, { stdout: "", stderr: "" })
})

test("an array is one message, and a message that is not JSON does not count", async () => {
  const path = newPath()
  const writer = await openWriter(server.url + path, { ttl: 600 })
  for (const wrong of [undefined, 1n, new Uint8Array(1)])
    await assert.rejects(writer.append(wrong), TypeError)
  const messages = [[1, 2], [], null, "é", { a: [] }]
  for (const message of messages) await writer.append(message)
  await writer.detach()
  assert.equal(writer.count, 5)
  assert.deepEqual(await messagesOf(path), messages)
  const { headers } = await fetch(server.url + path, { method: "HEAD" })
  assert.deepEqual([headers.get("stream-ttl"), headers.has("stream-closed")], ["600", false])
  await assert.rejects(writer.append(1), { name: "StreamError", code: "closed" })
  await assert.rejects(writer.close(), { code: "closed" })
})

test("bytes are copied and stored exactly, alone and in a batch", async () => {
  const paths = [newPath(), newPath()]
  const options = { contentType: "application/octet-stream" }
  const writers = await Promise.all(paths.map((path) => openWriter(server.url + path, options)))
  for (const writer of writers) {
    const buffer = Buffer.from([255, 0, 128])
    writer.append(buffer)
    buffer.fill(1)
    writer.append("é")
    await assert.rejects(writer.append({}), TypeError)
  }
  await Promise.all(writers.map((writer) => writer.flush()))
  for (const writer of writers) await writer.append(new Uint8Array(600_000).fill(254))
  await Promise.all(writers.map((writer) => writer.close()))
  const expected = Buffer.concat([Buffer.from([255, 0, 128, 195, 169]), Buffer.alloc(600_000, 254)])
  for (const path of paths)
    assert.ok(expected.equals(Buffer.from(await (await read(path)).arrayBuffer())))
})

test("empty messages count, with and without a name", async () => {
  for (const name of ["job", undefined]) {
    const path = newPath()
    const writer = await openWriter(server.url + path, { ...TEXT, name })
    for (const text of ["", "a", ""]) await writer.append(text).then(() => writer.flush())
    assert.equal(writer.count, 3)
    const next = await openWriter(server.url + path, { ...TEXT, name })
    assert.equal(next.count, name ? 3 : 0)
    assert.equal(await (await read(path)).text(), "a")
  }
})

test("the newer writer of a name wins, and learns the count of that name alone", async () => {
  const url = server.url + newPath()
  const [old, other] = [await openWriter(url, { name: "a" }), await openWriter(url, { name: "b" })]
  for (const writer of [old, other, old]) await writer.append(1).then(() => writer.flush())
  const next = await openWriter(url, { name: "a" })
  assert.equal(next.count, 2)
  await old.append(2)
  const error = await old.flush().catch((thrown) => thrown)
  assert.ok(error instanceof StreamError && error.code === "superseded")
  for (const call of ["append", "flush", "close", "detach"])
    await assert.rejects(old[call](3), (thrown) => thrown === error)
  await Promise.all([next.detach(), other.close()])
  const late = await openWriter(url, { name: "a" })
  assert.equal(late.count, 2)
  await assert.rejects(late.append(4), { code: "closed" })
})

test("of writers that open one name at once, exactly one can write", async () => {
  const path = newPath()
  const write = async (writer, n) => writer.append(n).then(() => writer.detach())
  const open = () => openWriter(server.url + path, { name: "job" })
  const opened = await Promise.allSettled(Array.from({ length: 8 }, open))
  const ends = await Promise.allSettled(
    opened.map(({ value, reason }, n) => (value ? write(value, n) : Promise.reject(reason))),
  )
  const codes = ends.flatMap(({ reason }) => reason?.code ?? [])
  assert.deepEqual(codes, Array(7).fill("superseded"))
  assert.equal((await messagesOf(path)).length, 1)
})

test("writers without a name share a stream, and each may close it", async () => {
  const path = newPath()
  const writers = await Promise.all([0, 1, 2].map(() => openWriter(server.url + path)))
  for (let n = 0; n < 50; n++) {
    for (const [id, writer] of writers.entries()) await writer.append([id, n])
    if (n % 10 === 9) await Promise.all(writers.map((writer) => writer.flush()))
  }
  for (const writer of writers) await writer.close()
  const stored = await messagesOf(path)
  for (const id of writers.keys()) {
    const own = stored.filter(([from]) => from === id).map(([, n]) => n)
    assert.deepEqual(own, [...Array(50).keys()])
  }
  assert.ok(await isClosed(path))
})

test("writers share requests, even with a function of their own for equal headers", async (context) => {
  const front = await proxy(context, server)
  const open = (path, token) =>
    openWriter(front.url + path, { headers: async () => ({ authorization: token }) })
  const paths = Array.from({ length: 20 }, newPath)
  // Half of the streams exist already.
  for (const path of paths.slice(10)) await (await open(path, "a")).detach()
  const writers = await Promise.all(paths.map((path, n) => open(path, n % 2 ? "a" : "b")))
  await Promise.all(writers.map((writer, n) => writer.append(n % 2 ? "a" : "b")))
  await Promise.all(writers.map((writer) => writer.detach()))
  const sent = front.requests.filter(isAppend).map(({ headers, body }) => {
    const texts = JSON.parse(body).entries.map(({ text }) => text)
    assert.deepEqual(new Set(texts), new Set([`["${headers.authorization}"]`]))
    return texts.length
  })
  assert.deepEqual(sent, [10, 10])
})

test("a count that another client has spoiled is unknown, and `replay` supersedes nobody", async () => {
  const path = newPath()
  const url = server.url + path
  const type = { "content-type": "application/json" }
  const producer = { "producer-id": "job", "producer-epoch": "0", "producer-seq": "0" }
  await fetch(url, { method: "PUT", headers: type })
  await fetch(url, { method: "POST", headers: { ...type, ...producer }, body: "1" })
  const writer = await openWriter(url, { name: "job" })
  await assert.rejects(openWriter(url, { name: "job", replay: true }), { code: "refused" })
  await writer.append(2)
  await writer.detach()
  assert.equal(writer.count, null)
  assert.equal((await openWriter(url, { name: "job" })).count, null)
  assert.deepEqual(await messagesOf(path), [1, 2])
})

test("on a server without claims, each run of a name is stored, but `replay` is refused", async (context) => {
  const front = await proxy(context, server, ({ headers }, response) => {
    assert.ok(headers["producer-claim"] || !headers["producer-note"])
    return headers["producer-claim"] && response.writeHead(400).end("Empty body")
  })
  front.hiddenHeaders = ["stream-incarnation", "stream-batch-name", "stream-server", "etag"]
  const path = newPath()
  for (const [run, name] of ["job", "job", "job", undefined].entries()) {
    const writer = await openWriter(front.url + path, { name })
    await writer.append(run)
    await writer.detach()
    assert.equal(writer.count, name ? null : 1)
  }
  assert.deepEqual(await messagesOf(path), [0, 1, 2, 3])
  const replaying = openWriter(front.url + path, { name: "job", replay: true })
  await assert.rejects(replaying, { code: "refused", message: /replay/ })
})

test("a forgotten temporary producer continues, unless its append may be stored", async (context) => {
  for (const isDoubtful of [false, true]) {
    const faults = isDoubtful ? ["lose", "forget"] : ["forget"]
    const front = await proxy(context, server, (request, response) => {
      const fault = request.body === "[2]" && faults.shift()
      if (fault !== "forget") return fault
      const epoch = request.headers["producer-epoch"]
      return refuse(response, 403, "stale_epoch", { "producer-epoch": epoch })
    })
    const path = newPath()
    const writer = await openWriter(front.url + path, quietly)
    await writer.append(1).then(() => writer.flush())
    await writer.append(2)
    const doubt = { code: "superseded", message: /may or may not be stored/ }
    if (isDoubtful) await assert.rejects(writer.detach(), doubt)
    else await writer.detach()
    assert.deepEqual(await messagesOf(path), [1, 2])
  }
})

test("after a pause, a forgotten temporary producer takes a new epoch before it appends", async (context) => {
  context.mock.timers.enable({ apis: ["Date"], now: Date.now() })
  for (const isForgotten of [false, true]) {
    // The server does not know the producer under another id.
    let forgottenEpoch
    const faults = ["lose"]
    const front = await proxy(context, server, ({ headers, body }, response) => {
      if (forgottenEpoch) headers["producer-id"] = "sk-temporary-0123456789abcdef"
      if (body === "[2]" && faults.length) return faults.shift()
      if (!forgottenEpoch || headers["producer-epoch"] !== forgottenEpoch) return false
      return refuse(response, 403, "stale_epoch", { "producer-epoch": forgottenEpoch })
    })
    const path = newPath()
    const writer = await openWriter(front.url + path, quietly)
    await writer.append(1).then(() => writer.flush())
    const epoch = front.requests.at(-1).headers["producer-epoch"]
    if (isForgotten) forgottenEpoch = epoch
    await sleep(5)
    context.mock.timers.tick(3_600_000)
    await writer.append(2)
    await writer.detach()
    assert.deepEqual(await messagesOf(path), [1, 2])
    // Only in its old epoch does a known producer notice a restore.
    assert.equal(front.requests.at(-1).headers["producer-epoch"] !== epoch, isForgotten)
  }
})

/** Opens a writer whose appends meet these faults in turn, and queues eight messages. */
async function writeThrough(context, faults, { name, hasClaims = true, onClaim } = {}) {
  const front = await proxy(context, server, async (request, response) => {
    const isClaim = request.headers["producer-claim"]
    if (isClaim && !hasClaims) return response.writeHead(400).end("Empty body")
    if (isClaim && !faults.length) await onClaim?.(server.url + request.url)
    const fault = isAppend(request) && faults.shift()
    if (fault === "cut") return response.destroy()
    return fault === 413 ? response.writeHead(413).end() : fault
  })
  if (!hasClaims)
    front.hiddenHeaders = ["stream-incarnation", "stream-batch-name", "stream-server", "etag"]
  const path = newPath()
  const writer = await openWriter(front.url + path, { ...quietly, name })
  const messages = [1, 2, 3, 4, 5, 6, 7, 8]
  for (const n of messages) writer.append(n)
  return { writer, path, messages }
}

test("a batch that is split after a doubtful attempt is stored once", async (context) => {
  const cases = [
    ["lose", 413],
    ["lose", 413, "lose"],
    ["lose", 413, false, 413],
    ["cut", 413],
    ["cut", 413, "lose"],
    ["cut", 413, "lose", 413],
    ["cut", 413, "cut", 413, "lose"],
  ]
  async function check(faults, name) {
    const { writer, path, messages } = await writeThrough(context, [...faults], { name })
    await writer.close()
    assert.deepEqual([await messagesOf(path), writer.count], [messages, 8], `${faults} ${name}`)
  }
  for (const name of ["job", undefined]) for (const faults of cases) await check(faults, name)
})

test("a successor's count is not taken for that of a split batch", async (context) => {
  async function onClaim(url) {
    const successor = await openWriter(url, { name: "job" })
    for (let n = successor.count; n < 8; n++) await successor.append(0)
    await successor.detach()
  }
  const { writer } = await writeThrough(context, ["cut", 413, "lose"], { name: "job", onClaim })
  await assert.rejects(writer.flush(), { code: "superseded" })
})

test("on a server without claims, the error of a split batch names the doubt", async (context) => {
  const { writer, path, messages } = await writeThrough(context, ["lose", 413], {
    hasClaims: false,
  })
  await assert.rejects(writer.close(), { code: "too_large", message: /unknown how much/ })
  assert.deepEqual(await messagesOf(path), messages)
})

test("the server refuses a huge message and another type at once", async () => {
  const path = newPath()
  const writer = await openWriter(server.url + path, quietly)
  await writer.append(1)
  await assert.rejects(writer.append("x".repeat(40 << 20)), { code: "too_large" })
  const other = await openWriter(server.url + path, TEXT)
  await other.append("2")
  await assert.rejects(other.close(), { code: "refused", message: /content_type_mismatch/ })
  assert.deepEqual(await messagesOf(path), [1])
})

test("a proxy's 400 and a function that throws are outages, which `onStatus` reports", async (context) => {
  let isBroken = false
  const front = await proxy(context, server, (request, response) => {
    if (!isAppend(request) || !isBroken) return false
    isBroken = false
    return response.writeHead(400).end("Bad Request")
  })
  const path = newPath()
  const seen = []
  let calls = 0
  function url() {
    if (!calls++) throw new Error("no signature")
    return `${front.url}${path}?key=secret`
  }
  const writer = await openWriter(url, { onStatus: ({ error }) => seen.push(error?.message) })
  isBroken = true
  await writer.append(1)
  await writer.close()
  assert.deepEqual(seen.map(Boolean), [true, false, true, false])
  assert.doesNotMatch(seen.join(), /secret/)
  assert.deepEqual(await messagesOf(path), [1])
})

test("`append` waits above 4 MiB, and a signal ends that and the opening", async (context) => {
  let isDown = false
  const front = await proxy(context, server, () => isDown)
  const aborter = new AbortController()
  const { signal } = aborter
  await (await openWriter(front.url + newPath(), { signal })).close()
  assert.equal(getEventListeners(signal, "abort").length, 0)
  const writer = await openWriter(front.url + newPath(), { ...TEXT, signal })
  isDown = true
  let queued = 0
  const fill = async () => {
    for (; ; queued++) await writer.append("é".repeat(50_000))
  }
  const waits = Promise.allSettled([fill(), openWriter(front.url + newPath(), { signal })])
  await eventually("the buffer is full", () => queued === 41)
  await sleep(100)
  assert.equal(queued, 41)
  aborter.abort(new Error("enough"))
  for (const { reason } of await waits) assert.equal(reason, signal.reason)
  await assert.rejects(writer.close(), /enough/)
})

test("options that no retry can correct are refused", async () => {
  const wrong = [
    { replay: true },
    { name: "job", replay: "checked" },
    { name: "" },
    { name: "a\n" },
    { ttl: 0.5 },
    { contentType: "" },
    { requestTimeout: 0 },
    { headers: { "a b": "c" } },
  ]
  for (const options of wrong)
    await assert.rejects(openWriter(server.url + newPath(), options), TypeError)
  await assert.rejects(openWriter("news"), TypeError)
  const name = "x".repeat(5000)
  await assert.rejects(openWriter(server.url + newPath(), { name }), { code: "refused" })
})

test("a program that ends without `close` stays until its messages are stored", async (context) => {
  let failures = 3
  const front = await proxy(
    context,
    server,
    (request) => isAppend(request) && failures-- > 0 && "lose",
  )
  const path = newPath()
  const { code, stderr } = await runWith(front.url + path, "await writer.append(1)")
  assert.deepEqual([code, stderr], [undefined, ""])
  assert.deepEqual(await messagesOf(path), [1])
})

test("a program that exits early, or never receives its error, fails with a report", async () => {
  const url = server.url + newPath()
  const deletion = `await fetch("${url}", { method: "DELETE" })`
  for (const program of ["writer.append(1); process.exit(0)", `${deletion}; writer.append(1)`]) {
    const { code, stderr } = await runWith(url, program)
    assert.equal(code, 1)
    assert.match(stderr, /^Cannot write .* Messages that are not confirmed: 1$/m)
  }
  const handled = `${deletion}; writer.append(1); await writer.flush().catch(() => {})`
  assert.deepEqual(await runWith(url, handled), { stdout: "", stderr: "" })
})
