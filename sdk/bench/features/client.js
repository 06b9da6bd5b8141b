// The rows that run in Node.js, and their preparations: node client.js FUNCTION ARGUMENT...

import assert from "node:assert/strict"
import { once } from "node:events"
import { fdatasyncSync, openSync, writeSync } from "node:fs"
import { Agent, createServer, request } from "node:http"
import { createRequire } from "node:module"
import { json } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import { quantile, startClock } from "../usage.js"
import { message } from "./message.js"
import { RedisInboxes } from "./redis-inboxes.js"

const { STREAM_URL, NEW = "", SDK, IOREDIS, REDIS_PORT, STORE_PIDS = "" } = process.env
const N = Number(process.env.N)

/** Each job of `jobs` writes for three seconds. */
const JOB = { messages: 30, pauseMs: 100 }
const MESSAGES_PER_STREAM = 100
const STREAMS_PER_READ = 100
const PIPELINE = 1000
const CONCURRENCY = 16
const TURNS = 20
/** The rows with `single`: the messages of each inbox, and the slots of a worker. */
const INBOX = { messages: 5, slots: 50 }
/** The fleet of `delay`, and the pause between appends. Writers would gather appends 20 ms apart. */
const DELAY = { workers: 3, inboxes: 10, pauseMs: 50 }
/** The workers of `fleet`. */
const SLEEPER = { slots: 2, inboxes: 8 }

/** @type {(path: string) => any} */
const load = createRequire(`${SDK}/js/package.json`)
const agent = new Agent({ keepAlive: true })

/** @param {number} length */
const range = (length) => Array.from({ length }, (_, n) => n)

/**
 * Reports the cost of an action to `shell.js`.
 * @param {() => Promise<unknown>} action
 * @param {number[]} [times] the action fills it, and its median replaces the time
 */
async function timed(action, times) {
  // The first request loads the code of `fetch`.
  await fetch(`${STREAM_URL}/missing`, { method: "HEAD" })
  const serverMicros = startClock(STORE_PIDS.split(" ").map((pid) => ({ pid: Number(pid) })))
  const began = performance.now()
  const usage = process.cpuUsage()
  await action()
  const { user, system } = process.cpuUsage(usage)
  const time = times ? quantile(times, 0.5) : performance.now() - began
  const cost = { time, client: (user + system) / 1000, server: serverMicros() / 1000 }
  writeSync(3, `${JSON.stringify(cost)}\n`)
}

/**
 * @param {string} name
 * @param {unknown} value
 */
async function put(name, value, headers = {}) {
  const options = {
    method: "PUT",
    agent,
    headers: { "content-type": "application/json", ...headers },
  }
  const sent = request(`${STREAM_URL}/${name}`, options).end(JSON.stringify(value))
  const [response] = await once(sent, "response")
  assert.equal(response.resume().statusCode, 201)
}

/**
 * @param {string} prefix
 * @param {unknown[]} messages
 */
function createStreams(prefix, messages, headers = {}, count = N) {
  const queue = range(count).values()
  return Promise.all(
    range(64).map(async () => {
      for (const n of queue) await put(`${prefix}/${n + 1}`, messages, headers)
    }),
  )
}

/** @param {string} name */
async function assertStored(name, count = N) {
  const { headers } = await fetch(`${STREAM_URL}/${name}`, { method: "HEAD" })
  assert.equal(Number(headers.get("stream-message-count")), count)
}

async function connectRedis(options = {}) {
  const Redis = createRequire(`${IOREDIS}/package.json`)("ioredis")
  const redis = new Redis(Number(REDIS_PORT), "127.0.0.1", options)
  await redis.ping()
  return redis
}

/**
 * Workers that take one message at a time from the streams below `NEW`, and writers of such streams.
 * @param {string} store "ours" or "redis"
 * @returns {Promise<Pick<RedisInboxes, "openWriter" | "work">>}
 */
async function inboxesIn(store) {
  if (store === "redis") return redisInboxes()
  const { openWriter, work } = load("streamkeeper/streams")
  const url = `${STREAM_URL}/__ds/subscriptions/${NEW}`
  return {
    openWriter: (inbox) => openWriter(`${STREAM_URL}/${inbox}`),
    work: (handle, options) => work(url, handle, { ...options, single: true }),
  }
}

const redisInboxes = async () =>
  new RedisInboxes(await connectRedis({ enableAutoPipelining: true }), NEW)

/**
 * Times workers until they have handled so many messages.
 * @param {string} store
 * @param {{ workers: number, concurrency: number, steps: number, stepMs?: number }} fleet
 */
async function runFleet(store, { workers, concurrency, steps, stepMs }) {
  const inboxes = await inboxesIn(store)
  const stop = new AbortController()
  let left = steps
  async function handle() {
    if (stepMs) await sleep(stepMs)
    if (--left === 0) stop.abort()
  }
  const start = () => inboxes.work(handle, { concurrency, signal: stop.signal })
  await timed(() => Promise.all(range(workers).map(start)))
  assert.equal(left, 0)
}

/** Times messages that are stored one after the other, after as many for a warm-up. */
async function oneByOne(/** @type {(n: number) => Promise<unknown>} */ store) {
  for (let n = 0; n < N; n++) await store(n)
  await timed(async () => {
    for (let n = 0; n < N; n++) await store(n)
  })
}

/** Runs the jobs, whose starts are spread over one pause. */
const runJobs = (/** @type {(job: number, n: number) => Promise<unknown>} */ write) =>
  Promise.all(
    range(N).map(async (job) => {
      const began = performance.now() + (JOB.pauseMs * job) / N
      for (let n = 0; n < JOB.messages; n++) {
        await sleep(Math.max(Math.ceil(began + n * JOB.pauseMs - performance.now()), 0))
        await write(job, n)
      }
    }),
  )

/** @type {(id: string, role: string, words: number) => object} */
const chatMessage = (id, role, words) => ({
  id,
  role,
  parts: [{ type: "text", text: "word ".repeat(words) }],
})

function answer() {
  const events = [
    { type: "text-start", id: "0" },
    { type: "text-delta", id: "0", delta: "word ".repeat(400) },
    { type: "text-end", id: "0" },
  ]
  const body = events.map((event) => `data: ${JSON.stringify(event)}\n\n`).join("")
  return new Response(body, { headers: { "content-type": "text/event-stream" } })
}

/** @param {string} name */
const fetchJson = async (name) => {
  const headers = { "accept-encoding": "identity" }
  const response = await fetch(`${STREAM_URL}/${name}?page-size=all`, { headers })
  assert.ok(response.ok)
  return /** @type {Promise<unknown[]>} */ (response.json())
}

/** @type {Record<string, (...words: string[]) => Promise<unknown>>} */
const functions = {
  create(prefix, limited) {
    const headers = limited ? { "stream-retention-max-messages": "1" } : {}
    return timed(() => createStreams(prefix, [1, 2, 3], headers))
  },

  async follow() {
    const { follow } = load("streamkeeper/streams")
    let count = 0
    await timed(async () => {
      for await (const { messages } of follow(`${STREAM_URL}/log`)) count += messages.length
    })
    assert.equal(count, N)
  },

  fetch: () => timed(async () => assert.equal((await fetchJson("log")).length, N)),

  async seed() {
    const chats = load("streamkeeper/chats").createChats()
    const turn = (/** @type {number} */ n) => [
      chatMessage(`q${n}`, "user", 40),
      chatMessage(`a${n}`, "assistant", 400),
    ]
    await chats.add([NEW, "chat"], range(N).flatMap(turn))
  },

  async load() {
    const chats = load("streamkeeper/chats").createChats()
    await chats.load([NEW, "missing"])
    await timed(async () => assert.equal((await chats.load([NEW, "chat"])).length, 2 * N))
  },

  history: (times) =>
    timed(async () => {
      for (let n = 0; n < Number(times); n++) await fetchJson(`${NEW}/chat/history`)
    }),

  async turns() {
    let onEnd = Function()
    const chats = load("streamkeeper/chats").createChats({ onEnd: () => onEnd() })
    async function ask(/** @type {string} */ id) {
      const ended = new Promise((resolve) => (onEnd = resolve))
      const body = JSON.stringify({ kind: "ask", tab: "t", message: chatMessage(id, "user", 40) })
      const init = { method: "POST", body, headers: { "content-type": "application/json" } }
      const asked = new Request("http://localhost/", init)
      assert.ok((await chats.handle([NEW, "chat"], asked, answer)).ok)
      await ended
    }
    await ask("first")
    await timed(async () => {
      for (let n = 0; n < TURNS; n++) await ask(`new${n}`)
    })
  },

  async write() {
    const writer = await load("streamkeeper/streams").openWriter(`${STREAM_URL}/${NEW}`)
    await timed(async () => {
      for (let n = 0; n < N; n++) await writer.append(message(n))
      await writer.close()
    })
    await assertStored(NEW)
  },

  async awaited() {
    const writer = await load("streamkeeper/streams").openWriter(`${STREAM_URL}/${NEW}`)
    await oneByOne(async (n) => {
      await writer.append(message(n))
      await writer.flush()
    })
    await assertStored(NEW, 2 * N)
  },

  async jobs() {
    const { openWriter } = load("streamkeeper/streams")
    const writers = await Promise.all(range(N).map((n) => openWriter(`${STREAM_URL}/${NEW}/${n}`)))
    await timed(async () => {
      await runJobs((job, n) => writers[job].append(message(n)))
      await Promise.all(writers.map((writer) => writer.flush()))
    })
    await Promise.all(writers.map((writer) => writer.close()))
    await assertStored(`${NEW}/${N - 1}`, JOB.messages)
  },

  async subscribe() {
    await put(`${NEW}-wakes`, [])
    const subscription = { type: "pull-wake", pattern: `${NEW}/*`, wake_stream: `${NEW}-wakes` }
    await put(`__ds/subscriptions/${NEW}`, subscription)
    await createStreams(NEW, range(MESSAGES_PER_STREAM).map(message))
  },

  async work() {
    const { work } = load("streamkeeper/streams")
    const stop = new AbortController()
    let left = N * MESSAGES_PER_STREAM
    /** @type {(stream: string, batch: { messages: unknown[] }) => unknown} */
    const handle = (_, { messages }) => (left -= messages.length) > 0 || stop.abort()
    const options = { concurrency: CONCURRENCY, signal: stop.signal }
    await timed(() => work(`${STREAM_URL}/__ds/subscriptions/${NEW}`, handle, options))
    assert.equal(left, 0)
  },

  /** Prepares `steps`, `delay` and `fleet`. */
  async inboxes(store, count) {
    const messages = range(INBOX.messages).map(message)
    if (store === "ours") {
      await put(`__ds/subscriptions/${NEW}`, { type: "pull-wake", pattern: `${NEW}/*` })
      return createStreams(NEW, messages, {}, Number(count))
    }
    const inboxes = await redisInboxes()
    await inboxes.create()
    async function fill(/** @type {number} */ n) {
      const { append } = await inboxes.openWriter(`${NEW}/${n + 1}`)
      await Promise.all(messages.map(append))
    }
    await Promise.all(range(Number(count)).map(fill))
  },

  steps: (store) =>
    runFleet(store, { workers: 1, concurrency: INBOX.slots, steps: N * INBOX.messages }),

  /** Each step takes `N` milliseconds. */
  fleet(store, count) {
    const workers = Number(count)
    const steps = workers * SLEEPER.inboxes * INBOX.messages
    return runFleet(store, { workers, concurrency: SLEEPER.slots, steps, stepMs: N })
  },

  /** The time from an append to its handler. The steps of prepared inboxes last until the end. */
  async delay(store) {
    const inboxes = await inboxesIn(store)
    const open = (/** @type {number} */ n) => inboxes.openWriter(`${NEW}/quick${n}`)
    const writers = await Promise.all(range(DELAY.inboxes).map(open))
    const stop = new AbortController()
    const stopped = once(stop.signal, "abort")
    let onBegin = Function()
    const handle = (/** @type {string} */ inbox) =>
      inbox.includes("quick") ? onBegin(performance.now()) : stopped
    const start = () => inboxes.work(handle, { concurrency: INBOX.slots, signal: stop.signal })
    const workers = range(DELAY.workers).map(start)
    /** @type {number[]} */
    const times = []
    await timed(async () => {
      for (let n = 0; n < N; n++) {
        await sleep(DELAY.pauseMs)
        const begun = new Promise((resolve) => (onBegin = resolve))
        const sentAt = performance.now()
        await writers[n % writers.length].append(message(n))
        times.push((await begun) - sentAt)
      }
    }, times)
    stop.abort()
    await Promise.all(workers)
  },

  /** The time of one sync, at the pace of `delay`. */
  sync() {
    const file = openSync(NEW, "w")
    /** @type {number[]} */
    const times = []
    return timed(async () => {
      for (let n = 0; n < N; n++) {
        await sleep(DELAY.pauseMs)
        const began = performance.now()
        writeSync(file, JSON.stringify(message(n)))
        fdatasyncSync(file)
        times.push(performance.now() - began)
      }
    }, times)
  },

  /** Creates the streams, and waits until a webhook has named each of them. */
  async webhooks() {
    const named = new Set()
    const receiver = createServer(async (wake, response) => {
      const { streams } = /** @type {{ streams: { path: string }[] }} */ (await json(wake))
      for (const { path } of streams) named.add(path)
      response.end(JSON.stringify({ done: true }))
      if (named.size === N) receiver.emit("done")
    })
    await once(receiver.listen(0, "127.0.0.1"), "listening")
    const webhook = { url: `http://127.0.0.1:${Object(receiver.address()).port}/` }
    await put(`__ds/subscriptions/${NEW}`, { type: "webhook", pattern: `${NEW}/*`, webhook })
    await timed(() => Promise.all([once(receiver, "done"), createStreams(NEW, [1, 2, 3])]))
    await fetch(`${STREAM_URL}/__ds/subscriptions/${NEW}`, { method: "DELETE" })
  },

  // A rewrite runs in another process, whose time would not count.
  redis_configure: async () =>
    (await connectRedis()).config("SET", "auto-aof-rewrite-percentage", 0),

  async redis_write() {
    const redis = await connectRedis()
    await timed(async () => {
      for (let n = 0; n < N;) {
        const pipeline = redis.pipeline()
        for (const end = Math.min(n + PIPELINE, N); n < end; n++)
          pipeline.xadd(NEW, "*", "m", JSON.stringify(message(n)))
        await pipeline.exec()
      }
    })
    assert.equal(await redis.xlen(NEW), N)
    await redis.del(NEW)
  },

  async redis_awaited() {
    const redis = await connectRedis()
    await oneByOne((n) => redis.xadd(NEW, "*", "m", JSON.stringify(message(n))))
    assert.equal(await redis.xlen(NEW), 2 * N)
  },

  async redis_jobs() {
    const redis = await connectRedis({ enableAutoPipelining: true })
    await timed(() =>
      runJobs((job, n) => redis.xadd(`${NEW}/${job}`, "*", "m", JSON.stringify(message(n)))),
    )
  },

  async redis_fill() {
    const redis = await connectRedis({ enableAutoPipelining: true })
    const texts = range(MESSAGES_PER_STREAM).map((n) => JSON.stringify(message(n)))
    for (let first = 0; first < N; first += 10) {
      const keys = range(Math.min(10, N - first)).map((n) => `jobs/${first + n}`)
      await Promise.all(keys.flatMap((key) => texts.map((text) => redis.xadd(key, "*", "m", text))))
    }
  },

  async redis_work() {
    const redis = await connectRedis({ enableAutoPipelining: true })
    const keys = range(N).map((n) => `jobs/${n}`)
    await Promise.all(keys.map((key) => redis.xgroup("CREATE", key, NEW, "0")))
    let left = N * MESSAGES_PER_STREAM
    await timed(async () => {
      while (keys.length) {
        const some = keys.splice(0, STREAMS_PER_READ)
        const ids = some.map(() => ">")
        /** @type {[string, [string, string[]][]][]} */
        const found = await redis.xreadgroup("GROUP", NEW, "worker", "STREAMS", ...some, ...ids)
        const acks = found.map(([key, entries]) => {
          left -= entries.map(([, fields]) => JSON.parse(fields[1])).length
          return redis.xack(key, NEW, ...entries.map(([id]) => id))
        })
        await Promise.all(acks)
      }
    })
    assert.equal(left, 0)
  },
}

const [name, ...words] = process.argv.slice(2)
await functions[name](...words)
process.exit()
