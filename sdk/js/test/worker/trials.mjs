// The trials of a worker, for both packages: node trials.mjs COMMAND..., where the command is an
// adapter such as adapter.mjs. `STREAMKEEPER_TRIALS` selects trials by a regular expression.

import assert from "node:assert/strict"
import { cpSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { after, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { Program, newFolder, patiently, proxy } from "../kit/index.mjs"

const shared = await Program.server().start()
after(() => Program.endAll())
let trials = 0

/** A subscription to `jobs/**` below a base URL, and its workers. */
class Site {
  constructor(context, server) {
    this.context = context
    this.server = server
    this.id = `t${trials++}`
    this.path = `/v1/stream/__ds/subscriptions/${this.id}`
    this.create = { pattern: `${this.id}/jobs/**`, wakeStream: `${this.id}/wakes` }
  }

  name = (job) => `${this.id}/jobs/${job}`

  async send(method, job, body, headers) {
    const path = this.name(job).split("/").map(encodeURIComponent).join("/")
    const response = await fetch(`${this.server.url}/v1/stream/${path}`, {
      method,
      body: Array.isArray(body) ? JSON.stringify(body) : body,
      headers: { "content-type": "application/json", ...this.headers, ...headers },
    })
    assert.ok(response.ok, await response.text())
    return response.headers.get("stream-next-offset")
  }

  /** Starts a worker, and waits until it is connected or has ended. */
  async start({ via = this.server, lease, ...more } = {}) {
    const options = { url: via.url + this.path, create: { ...this.create, lease }, ...more }
    const program = new Program([...process.argv.slice(2), JSON.stringify(options)], {
      cwd: newFolder(),
    })
    // It never says that it listens.
    program.start().catch(() => {})
    this.context.after(() => program.kill())
    const lines = () => (program.log.match(/^\{"type".*\n/gm) ?? []).map((it) => JSON.parse(it))
    const all = (type) => lines().filter((line) => line.type === type)
    async function until(type, count = 1) {
      const isThere = () => all(type).length >= count
      await patiently(`${count} × ${type}`, () => isThere() || !program.isRunning, 300_000)
      assert.ok(isThere(), program.log.slice(-3000))
      return all(type)
    }
    async function stop() {
      await program.kill("SIGTERM")
      await patiently("the last line", () => all("stopped").length, 2000)
      assert.doesNotMatch(program.log, /^[^{\n]/m, "the worker prints nothing else")
    }
    await patiently("the start", () => all("connected").length || !program.isRunning)
    return { lines, all, until, stop }
  }

  /** Creates the subscription, so that work can gather. */
  async prepare(options) {
    await (await this.start(options)).stop()
  }

  async claim() {
    const init = { method: "POST", body: '{"worker":"test"}', headers: this.headers }
    return (await fetch(`${this.server.url}${this.path}/claim`, init)).json()
  }

  async isAcknowledged() {
    const { url } = this.server
    const { streams } = await (await fetch(url + this.path, { headers: this.headers })).json()
    for (const { path, acked_offset } of streams) {
      const name = path.split("/").map(encodeURIComponent).join("/")
      const end = await fetch(`${url}/v1/stream/${name}`, { method: "HEAD", headers: this.headers })
      if (end.ok && end.headers.get("stream-next-offset") !== acked_offset) return false
    }
    return true
  }

  /** Stops a worker, which must have left no work and no lease. */
  async finish(worker) {
    // A signal would interrupt a synchronous handler that has only just printed its end.
    await patiently("the acknowledgements", () => this.isAcknowledged())
    await worker.stop()
    assert.equal((await this.claim()).code, "no_pending_work")
  }
}

function trial(name, run, newServer) {
  if (!new RegExp(process.env.STREAMKEEPER_TRIALS ?? "").test(name)) return
  test(name, async (context) => run(new Site(context, (await newServer?.()) ?? shared), context))
}

const ownServer = () => Program.server().start()
const isAck = ({ url }) => url.endsWith("/ack")
const isRead = (site, job, { url }) => url.startsWith(`/v1/stream/${site.name(job)}?`)
const messagesOf = (lines) => lines.flatMap(({ messages }) => messages)

function refuse(response, status, code, headers) {
  const problem = { code, detail: "a trial", error: { code: code.toUpperCase() } }
  return response
    .writeHead(status, { "content-type": "application/problem+json", ...headers })
    .end(JSON.stringify(problem))
}

/** The largest number of handlers that ran at once. */
function overlap(lines) {
  let running = 0
  return Math.max(...lines.map(({ type }) => (running += (type === "begin") - (type === "end"))))
}

trial("with default settings, each message arrives once and in order", async (site) => {
  const worker = await site.start()
  const odd = "a b/ü%2F?#"
  const first = await site.send("PUT", odd, [{ n: 1 }, { n: 2 }])
  await worker.until("end")
  const second = await site.send("POST", odd, [{ n: 3 }], { "stream-closed": "true" })
  await worker.until("end", 2)
  const [, batch] = worker.all("begin")
  assert.deepEqual(messagesOf(worker.all("end")), [{ n: 1 }, { n: 2 }, { n: 3 }])
  assert.deepEqual([batch.stream, batch.startOffset, batch.offset], [site.name(odd), first, second])
  await site.finish(worker)
  const wakes = await fetch(`${site.server.url}/v1/stream/${site.id}/wakes`, { method: "HEAD" })
  assert.equal(wakes.headers.get("stream-retention-max-messages"), "1000")
})

trial("a character that two appends split arrives with the second one", async (site) => {
  const worker = await site.start()
  const bytes = Buffer.from("a€b")
  await site.send("PUT", "a", bytes.subarray(0, 2), { "content-type": "text/plain" })
  await worker.until("end")
  await site.send("POST", "a", bytes.subarray(2), { "content-type": "text/plain" })
  await worker.until("end", 2)
  assert.deepEqual(
    worker.all("begin").map(({ text }) => text),
    ["a", "€b"],
  )
  await site.finish(worker)
})

trial("a handler that expects text fails on a charset that arrives as bytes", async (site) => {
  const worker = await site.start()
  const type = { "content-type": "text/plain; charset=utf-16le" }
  await site.send("PUT", "a", Buffer.from("a", "utf16le"), type)
  assert.match((await worker.until("failed"))[0].error, /Decode `bytes` yourself/)
  await worker.stop()
})

trial("a long stream arrives in several batches, without erased messages", async (site) => {
  await site.prepare()
  const messages = Array.from({ length: 30 }, (_, n) => ({ n, text: "x".repeat(50_000) }))
  await site.send("PUT", "a", messages)
  await site.send("PUT", "b", [{ secret: 1 }])
  await site.send("PATCH", "b", undefined, { "stream-erase": "message:0" })
  await site.send("PUT", "c", [{ n: "last" }])
  const worker = await site.start()
  await worker.until("end", 3)
  assert.deepEqual(messagesOf(worker.all("end")), [...messages, { n: "last" }])
  await site.finish(worker)
})

trial("a failing stream is tried again, later each time, and delays no other", async (site) => {
  await site.prepare()
  await site.send("PUT", "a", [{ fail: 3 }])
  await site.send("PUT", "b", [{}])
  const worker = await site.start({ retryPause: 100 })
  const ends = await worker.until("end", 2)
  assert.deepEqual(
    ends.map(({ stream }) => stream),
    [site.name("b"), site.name("a")],
  )
  assert.deepEqual(
    worker.all("failed").map(({ error, failures, pause }) => [error, failures, pause]),
    [1, 2, 3].map((n) => [`failure ${n}`, n, 50 * 2 ** n]),
  )
  await site.finish(worker)
})

trial("a worker does not spin beside a failing stream", async (site, context) => {
  const via = await proxy(context, site.server)
  const worker = await site.start({ via, retryPause: 60_000 })
  await site.send("PUT", "a", [{ fail: 1 }])
  await worker.until("failed")
  await sleep(2000)
  assert.ok(via.requests.filter(({ url }) => url.endsWith("/claim")).length < 15)
  await site.send("PUT", "b", [{}])
  await worker.until("end")
  assert.equal(worker.all("begin").length, 2)
})

trial("the lease lasts as long as a slow handler", async (site) => {
  const workers = [await site.start({ lease: 3000 }), await site.start({ lease: 3000 })]
  const both = (type) => workers.flatMap((worker) => worker.all(type))
  await site.send("PUT", "a", [{ wait: 5000 }])
  await patiently("the end", () => both("end").length)
  await workers[0].stop()
  await site.finish(workers[1])
  assert.equal(both("begin").length, 1)
})

trial("work that was finished under a lost lease is not repeated", async (site, context) => {
  const via = await proxy(context, site.server, (request, response) => {
    return isAck(request) && response.writeHead(502).end("a proxy")
  })
  const worker = await site.start({ via, lease: 2000 })
  await site.send("PUT", "a", [{ n: 1 }])
  await worker.until("disconnected")
  via.intercept = () => false
  await site.send("POST", "a", [{ n: 2 }])
  await worker.until("end", 2)
  assert.deepEqual(messagesOf(worker.all("begin")), [{ n: 1 }, { n: 2 }])
  await site.finish(worker)
})

trial("no handler starts after the lease was lost", async (site, context) => {
  await site.prepare({ lease: 1000 })
  await site.send("PUT", "a", [{ wait: 2000 }])
  await site.send("PUT", "b", [{}])
  let claims = 0
  const via = await proxy(context, site.server, (request) => {
    return isAck(request) || (request.url.endsWith("/claim") && ++claims > 1)
  })
  const worker = await site.start({ via, lease: 1000 })
  await worker.until("disconnected")
  assert.deepEqual(messagesOf(worker.all("begin")), [{ wait: 2000 }])
  assert.deepEqual(worker.all("failed"), [])
  // Its claim hangs, which must not prevent the stop.
  await worker.stop()
})

trial("lost responses and a rate limit repeat nothing", async (site, context) => {
  const seen = new Set()
  const via = await proxy(context, site.server, ({ method, url }, response) => {
    const kind = `${method} ${url.split("?")[0]}`
    if (seen.has(kind)) return false
    seen.add(kind)
    return url.includes("/jobs/") ? refuse(response, 429, "rate_limited") : "lose"
  })
  const worker = await site.start({ via, lease: 5000 })
  for (const n of [1, 2]) {
    await site.send("PUT", `${n}`, [{ n }])
    await worker.until("end", n)
  }
  assert.deepEqual(messagesOf(worker.all("begin")), [{ n: 1 }, { n: 2 }])
  assert.deepEqual(worker.all("failed"), [])
  await site.finish(worker)
})

trial("streams that are trimmed or deleted after the claim are reported", async (site, context) => {
  await site.prepare()
  for (const job of "abcd") await site.send("PUT", job, [{ job }, { job, isLast: true }])
  const faults = {
    a: () => site.send("PATCH", "a", undefined, { "stream-earliest-offset": "now-1" }),
    b: () => site.send("DELETE", "b"),
    c: () => site.send("DELETE", "c").then(() => site.send("PUT", "c", [{ isNew: true }])),
  }
  const via = await proxy(context, site.server, async (request) => {
    const job = Object.keys(faults).find((job) => isRead(site, job, request))
    await faults[job]?.()
    delete faults[job]
  })
  const worker = await site.start({ via })
  assert.deepEqual(messagesOf(await worker.until("end", 3)), [
    { job: "a", isLast: true },
    { job: "d" },
    { job: "d", isLast: true },
    { isNew: true },
  ])
  assert.deepEqual(
    worker.all("skipped").map(({ stream }) => stream),
    [..."abc"].map(site.name),
  )
  assert.deepEqual(worker.all("failed"), [])
  await site.finish(worker)
})

for (const concurrency of [undefined, 4]) {
  trial(`the concurrency is ${concurrency ?? "1 by default"}`, async (site) => {
    await site.prepare()
    for (let n = 0; n < 6; n++) await site.send("PUT", `${n}`, [{ wait: concurrency ? 1000 : 50 }])
    const worker = await site.start({ concurrency })
    await worker.until("end", 6)
    assert.equal(overlap(worker.lines()), concurrency ?? 1)
    await site.finish(worker)
  })
}

trial("handlers do not wait for acknowledgements, which share requests", async (site, context) => {
  await site.prepare()
  for (let n = 0; n < 20; n++) await site.send("PUT", `${n}`, [{}])
  const via = await proxy(context, site.server, async (request) => {
    if (isAck(request)) await worker.then(({ until }) => until("end", 20))
  })
  const worker = site.start({ via })
  await (await worker).until("end", 20)
  await site.finish(await worker)
  assert.ok(via.requests.filter(isAck).length <= 3)
})

trial("a refused acknowledgement repeats only its own batch", async (site, context) => {
  await site.prepare()
  for (const job of "abcde") await site.send("PUT", job, [{ job }])
  let refusals = 0
  const via = await proxy(context, site.server, (request, response) => {
    if (refusals === 3 || !isAck(request) || !request.body.includes(site.name("c"))) return false
    refusals += JSON.parse(request.body).acks.length === 1
    return refuse(response, 409, "invalid_offset")
  })
  const worker = await site.start({ via, retryPause: 50 })
  const jobs = messagesOf(await worker.until("end", 6)).map(({ job }) => job)
  assert.deepEqual(jobs, [..."abcdec"])
  assert.equal(worker.all("failed").length, 3)
  await site.finish(worker)
})

trial("a signal acknowledges the finished work, and releases the rest", async (site) => {
  await site.prepare()
  await site.send("PUT", "a", [{}])
  await site.send("PUT", "b", [{ wait: 600_000 }])
  await site.send("PUT", "c", [{}])
  const worker = await site.start()
  await worker.until("begin", 2)
  await worker.stop()
  assert.deepEqual([worker.all("begin").length, worker.all("failed")], [2, []])
  assert.deepEqual(
    (await site.claim()).streams.map(({ path }) => path),
    [..."bc"].map(site.name),
  )
})

trial(
  "a worker outlasts a crash of the server",
  async (site) => {
    const worker = await site.start()
    await site.send("PUT", "a", [{ n: 1, wait: 500 }])
    await worker.until("begin")
    await site.server.kill()
    await worker.until("end")
    await site.server.start()
    await site.send("POST", "a", [{ n: 2 }])
    await worker.until("end", 2)
    assert.deepEqual(messagesOf(worker.all("begin")), [{ n: 1, wait: 500 }, { n: 2 }])
    await site.finish(worker)
  },
  ownServer,
)

trial(
  "a worker skips no new message after the server has lost the data that it has handled",
  async (site, context) => {
    const { server } = site
    await site.prepare({ lease: 2000 })
    await site.send("PUT", "a", [{ n: 1 }])
    const snapshot = newFolder()
    await server.kill()
    cpSync(server.data, snapshot, { recursive: true })
    await server.start()
    await site.send("POST", "a", [{ n: 2 }])
    const via = await proxy(context, server, isAck)
    const worker = await site.start({ via, lease: 2000, retryPause: 50 })
    await worker.until("end")
    await server.kill()
    rmSync(server.data, { recursive: true })
    cpSync(snapshot, server.data, { recursive: true })
    await server.start()
    await site.send("POST", "a", [{ n: 3 }, { n: 4 }])
    via.intercept = () => false
    const [, again] = await worker.until("end", 2)
    assert.deepEqual(again.messages, [{ n: 1 }, { n: 3 }, { n: 4 }])
    await site.finish(worker)
  },
  ownServer,
)

trial("a refusal ends the worker with its code", async (site) => {
  const errorOf = async (options) => (await (await site.start(options)).until("error"))[0]
  assert.equal((await errorOf({ create: undefined })).code, "not_found")
  await site.send("PUT", "text", "a", { "content-type": "text/plain" })
  const onText = await errorOf({ create: { ...site.create, wakeStream: site.name("text") } })
  assert.match(`${onText.code} ${onText.message}`, /^refused .* JSON stream/)
  const worker = await site.start()
  const other = await errorOf({ lease: 5000 })
  assert.match(`${other.code} ${other.message}`, /^refused .*subscription_already_exists/)
  const close = { method: "POST", headers: { "stream-closed": "true" } }
  await fetch(`${site.server.url}/v1/stream/${site.id}/wakes`, close)
  assert.equal((await worker.until("error"))[0].code, "closed")
})

trial("a worker needs only its grants, and renews its credential", async (site) => {
  const keys = join(newFolder(), "keys.json")
  const newKey = (...grants) =>
    Program.run("key", "create", "--keys", keys, ...grants.flatMap((it) => ["--grant", it])).trim()
  const all = newKey("*:*")
  const least = newKey(`subscribe,read:${site.id}/`, `append:${site.id}/wakes`)
  site.headers = { authorization: `Bearer ${all}` }
  site.server = await Program.server("--keys", keys).start()
  const keyFile = join(newFolder(), "key")
  writeFileSync(keyFile, all)
  await site.prepare({ keyFile })
  writeFileSync(keyFile, least)
  const worker = await site.start({ keyFile })
  await site.send("PUT", "a", [{}])
  await worker.until("end")
  await patiently("the acknowledgement", async () => (await site.claim()).code)
  writeFileSync(keyFile, "wrong")
  await site.send("POST", "a", [{}])
  assert.equal((await worker.until("error"))[0].code, "unauthorized")
})

trial("a tenant's key ends the worker, with a message that names the cause", async (site) => {
  const keys = ["--keys", join(newFolder(), "keys.json")]
  const keyFile = join(newFolder(), "key")
  const key = Program.run("key", "create", ...keys, "--grant", "*:*", "--tenant", "acme/")
  writeFileSync(keyFile, key.trim())
  site.server = await Program.server(...keys).start()
  for (const create of [site.create, undefined]) {
    const [first] = (await site.start({ keyFile, create })).lines()
    assert.match(`${first.type} ${first.message}`, /^error .*tenant/)
  }
})

trial("a worker catches up on the jobs that finished while it was away", async (site) => {
  const count = process.env.STREAMKEEPER_LONG ? 20_000 : 1200
  await site.prepare()
  const jobs = Array.from({ length: count }, (_, n) => n)
  const queue = jobs.values()
  async function finishJobs() {
    for (const n of queue) await site.send("PUT", `${n}`, [{ n }], { "stream-closed": "true" })
  }
  await Promise.all(Array.from({ length: 32 }, finishJobs))
  const worker = await site.start({ concurrency: 16 })
  await worker.until("end", count)
  await site.finish(worker)
  const numbers = messagesOf(worker.all("end")).map(({ n }) => n)
  assert.deepEqual(
    numbers.sort((a, b) => a - b),
    jobs,
  )
})
