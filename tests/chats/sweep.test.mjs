// One fault at each storage request of each operation. A first pass records the requests. Then each
// case runs the operation on a chat of its own, and judges only through the public functions and the
// server's listing. The first worker suffers the fault, and the second one takes over.
//
// The gate runs a seeded sample. STREAMKEEPER_SWEEP_CASES sets its size, or is `all`.
// STREAMKEEPER_SWEEP_ONLY selects cases by a pattern for their names.

import assert from "node:assert/strict"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import {
  IS_LONG,
  Program,
  SEED,
  eventually,
  failuresOf,
  randomOf,
} from "../../sdk/js/test/kit/index.mjs"
import { BESIDE_A_CHAT, FOREIGN, putForeign } from "./kit/foreign.mjs"
import { Relay } from "./kit/relay.mjs"
import { WORKER, ChatApp, ask, becomes, lines, put, question, say } from "./kit/app.mjs"

const SAMPLE = process.env.STREAMKEEPER_SWEEP_CASES ?? (IS_LONG ? "all" : "50")
const ONLY = process.env.STREAMKEEPER_SWEEP_ONLY

/** Time for a worker to finish its work. Only a failing case waits that long. */
const TIMEOUT_MS = 20_000

const FULL = { status: 507, code: "quota_exceeded", detail: "injected" }

const isAppend = ({ method }) => method === "POST" || method === "PUT"

/** `once` hits the chosen request, and `then` each later request of the chat. */
const FAULTS = {
  "507 once": { once: FULL, applies: isAppend },
  "507 until lifted": { once: FULL, applies: isAppend, then: (it) => isAppend(it) && FULL },
  403: { once: { status: 403, code: "forbidden", detail: "injected" } },
  429: { once: { status: 429, code: "rate_limited", detail: "injected" }, isHarmless: true },
  "lost response": { once: "lose", isHarmless: true },
  "dead worker": { once: "drop", then: (_, worker) => worker === 0 && "drop", isDeath: true },
}

const turn = (json, profile) => (chat, worker) =>
  chat.post({ body: { events: say("new") }, ...json(chat) }, { worker, profile })
const call = (verb, args) => (chat, worker) =>
  app.call(verb, args?.(chat) ?? [chat.name], app.workers[worker]).then(
    (result) => ({ result }),
    (error) => ({ error }),
  )

/** A tab without a held connection reads once. It fails unless it receives the stored answer. */
async function openTab(chat, worker) {
  const response = await fetch(`${chat.url({ worker })}&tab=raw&live=false`)
  const frames = await response.text()
  return { status: response.status, error: !frames.includes('"old"') }
}

const idsOfOthers = (count = 0) => Array.from({ length: count }, (_, index) => `other${index}`)

/**
 * Stores a first turn without a worker. With `run`, it has no end, and its run contains that text.
 * The list also receives the rows of some `others`, and some `outdated` rows of the chat.
 */
async function seed(chat, options) {
  const {
    answer = [{ type: "text", text: "old" }],
    run,
    closed,
    before,
    others,
    outdated,
  } = options
  const ids = { reply: "a", tab: "raw" }
  const at = run === "" ? 0 : Date.now()
  const claim = { run: "r", kind: "ask", key: "ask q", place: 1, at, wait: 600_000, ...ids }
  const message = { id: "a", role: "assistant", parts: answer }
  const end = { from: 1, messages: [message], end: "r", how: "done", count: 3, ...ids }
  const first = { from: 0, messages: [question("q", "first")], ...claim }
  const events = (run ? say(run) : []).map((event) => `data: ${JSON.stringify(event)}\n\n`)
  const rows = [...idsOfOthers(others), ...Array(1 + (outdated ?? 0)).fill(chat.id)].map((key) => ({
    type: "chat",
    key,
    value: { title: "first", at: 1 },
    headers: { operation: "upsert" },
  }))
  await Promise.all([
    put(`${chat.stream}/history`, [...(before ?? []), first, ...(run === undefined ? [end] : [])]),
    put(`${chat.stream}/runs/r`, events.join(""), {
      "Content-Type": "text/event-stream",
      ...((closed || run === undefined) && { "Stream-Closed": "true" }),
    }),
    put(`${chat.stream}/../.chats`, rows, { "Stream-Fold": "key" }),
  ])
}

const OPEN_CALL = {
  answer: [
    { type: "text", text: "old" },
    { type: "tool-tool", toolCallId: "c", state: "input-available", input: {} },
  ],
}
const RESULT = { id: "a", seen: "r", answers: [{ toolCallId: "c", output: "result" }] }
const ownerOf = (chat) => chat.name.slice(0, -1)
const second = () => ask("q2", "second")

/**
 * `adds` is a text that the chat contains exactly if the operation was accepted, `keeps` one that no
 * fault may remove, and `drops` one that is gone after a success.
 */
const OPERATIONS = {
  "first question": { run: turn(() => ask("q", "first")), adds: "first" },
  "first question without admit": { run: turn(() => ask("q", "first"), "open"), adds: "first" },
  "later question": { seed: {}, run: turn(second), adds: "second", keeps: "old" },
  "question after an unsettled run": {
    seed: { run: "old", closed: true },
    run: turn(second),
    adds: "second",
    keeps: "old",
  },
  "question with a checkpoint": {
    seed: { before: [{ from: 0, messages: [question("large", "x".repeat(40_000))] }] },
    run: turn(second),
    adds: "second",
    keeps: "old",
  },
  "question that sorts the list": {
    seed: { others: 130 },
    run: turn(second),
    adds: "second",
    keeps: "old",
  },
  edit: {
    seed: {},
    run: turn(() => ({ kind: "edit", seen: "r", message: question("q", "edited") })),
    adds: "edited",
  },
  regeneration: {
    seed: {},
    run: turn(() => ({ kind: "regenerate", seen: "r", id: "q" })),
    keeps: "first",
    // During the run, the old answer is hidden.
    keepsLater: /old|new/,
  },
  continuation: {
    seed: OPEN_CALL,
    run: turn(() => ({ kind: "continue", ...RESULT })),
    adds: "result",
    keeps: "old",
  },
  "pending answer": {
    seed: OPEN_CALL,
    run: turn(() => ({ kind: "answer", ...RESULT })),
    adds: "result",
    keeps: "old",
  },
  "queued question": { seed: {}, run: turn(second, "queue"), adds: "second", keeps: "old" },
  job: {
    seed: {},
    prepare: (chat) => turn(second, "queue")(chat, 1),
    run: call("write", (chat) => [chat.model.jobs[0]]),
    keeps: "second",
  },
  "stop of a run": { seed: { run: "old" }, run: call("stop"), keeps: "old", survivesFull: true },
  "stop of a continuation": {
    seed: OPEN_CALL,
    run: call("stop"),
    keeps: "old",
    survivesFull: true,
  },
  "load of an unsettled run": {
    seed: { run: "old", closed: true },
    run: call("load"),
    keeps: "old",
    survivesFull: true,
  },
  "load of a dead run": {
    seed: { run: "" },
    run: call("load"),
    keeps: "first",
    survivesFull: true,
  },
  "tab of an unsettled run": {
    seed: { run: "old", closed: true },
    run: openTab,
    keeps: "old",
    survivesFull: true,
  },
  list: {
    seed: {},
    run: call("list", (chat) => [ownerOf(chat)]),
    keeps: "old",
    survivesFull: true,
  },
  "page of a sorted list": {
    seed: { others: 130 },
    prepare: (chat) => chat.call("touch"),
    run: call("list", (chat) => [ownerOf(chat)]),
    keeps: "old",
  },
  touch: { seed: {}, run: call("touch"), keeps: "old" },
  "message of the server": {
    seed: {},
    run: call("add", (chat) => [chat.name, [question("added", "added")]]),
    keeps: "old",
    adds: "added",
  },
  import: { run: call("add", (chat) => [chat.name, [question("q", "first")]]), adds: "first" },
  renaming: { seed: {}, run: call("rename", (chat) => [chat.name, "first"]), keeps: "old" },
  erasure: { seed: {}, run: call("erase", (chat) => [ownerOf(chat)]), drops: "first" },
  deletion: { seed: {}, run: call("delete"), drops: "first", survivesFull: true },
  "deletion that compacts the list": {
    seed: { others: 2, outdated: 10 },
    run: call("delete"),
    drops: "first",
    survivesFull: true,
  },
  removal: {
    seed: {},
    run: call("remove", (chat) => [chat.name, "q"]),
    keeps: "old",
    drops: "first",
  },
}

/** The requests of one chat, with its fault. */
class Traffic {
  /** Each request of the first worker as `METHOD PATH COUNT`, because parallel ones have no order. */
  keys = []
  lastAt = 0
  isHit = false

  constructor(key, fault) {
    Object.assign(this, { key, fault })
  }

  pass(request, worker) {
    this.lastAt = performance.now()
    if (this.isHit) return this.fault?.then?.(request, worker)
    if (worker !== 0) return undefined
    const path = request.url.replace(/^.*?owner\d+\/|\?.*/g, "").replace(/runs\/\w{8,}/, "runs/NEW")
    const kind = `${request.method} ${path}`
    const key = `${kind} ${this.keys.filter((other) => other.startsWith(`${kind} `)).length}`
    this.keys.push(key)
    this.isHit = key === this.key
    return this.isHit && this.fault.once
  }

  /** The rules also hold if the worker has not finished by then. */
  async quiet(ms) {
    while (performance.now() - this.lastAt < ms) await sleep(ms / 2)
  }
}

const traffics = new Map()
const app = await new ChatApp().startWithoutWorkers()
app.workers = await Promise.all(
  [0, 1].map(async (worker) => {
    const relay = await new Relay(() => new URL(app.server.url).origin).start()
    relay.allowsBatches = false
    relay.rules.add((request) =>
      traffics.get(/owner\d+/.exec(request.url)?.[0])?.pass(request, worker),
    )
    const timeouts = { startTimeout: 0.2, retryTimeout: 0.2, heartbeat: 100, deadAfter: 600 }
    return app.worker(WORKER, { storage: relay.url, ...timeouts })
  }),
)

let owners = 0
/** Cases whose request did not occur, because timing decides how a writer groups its events. */
let misses = 0

const hasReported = (chat, run) => chat.model.ends.some((end) => end.run === run)

/** Streams of the application at and below the chat's name. */
const NEIGHBOURS = BESIDE_A_CHAT.filter(({ path }) => /^(\/runs\/1[78])?$/.test(path))
const isNeighbour = (name) => NEIGHBOURS.some(({ path }) => path === `/${name}`)
const ownStreams = async (chat) => (await chat.streams()).filter((name) => !isNeighbour(name))

/** Adds foreign streams if the operation destroys data. Returns the function that checks them. */
async function surround(chat, operation) {
  if (!operation.drops) return () => {}
  const checks = await Promise.all([
    putForeign(chat.stream, NEIGHBOURS),
    putForeign(`${chat.stream}2`, FOREIGN.slice(0, 1)),
  ])
  return () => Promise.all(checks.map((check) => check()))
}

async function begin(operation, key, fault) {
  const chat = app.chat(`owner${owners++}`, "chat")
  if (operation.seed) await seed(chat, operation.seed)
  await operation.prepare?.(chat)
  const checkForeign = await surround(chat, operation)
  const traffic = new Traffic(key, fault)
  traffics.set(chat.name[1], traffic)
  const reply = await operation.run(chat, 0)
  // A writer continues after the response, and the fault may wait for one of its requests.
  if (reply.run && !chat.model.jobs.length)
    await eventually("the run ends", () => traffic.isHit || hasReported(chat, reply.run))
  return { chat, traffic, reply, checkForeign }
}

const contains = (messages, text) => new RegExp(text).test(JSON.stringify(messages))
const titleOf = (messages) => lines(messages.filter(({ role }) => role === "user"))[0] ?? ""

/** The titles of the chat in its list. Checks that the rows of other chats remain. */
async function titlesOf(chat, operation) {
  const list = async (limit) => (await app.call("list", [ownerOf(chat), { limit }])).chats
  const rows = await list(1000)
  const others = rows.map(({ id }) => id).filter((id) => id !== chat.id)
  assert.deepEqual(others.sort(), idsOfOthers(operation.seed?.others).sort(), "a row is lost")
  if (others.length) assert.deepEqual(await list(3), rows.slice(0, 3), "a short page differs")
  return rows.filter(({ id }) => id === chat.id).map(({ title }) => title)
}

/** `onEnd` has received the ending of each run that a worker has ended. */
async function checkHook(chat) {
  const records = await (await fetch(`${chat.stream}/history`)).json()
  const ends = records.filter((it) => it?.end && it.end !== "r").map(({ end, how }) => [end, how])
  const endings = () => new Map(chat.model.ends.map(({ run, ending }) => [run, ending]))
  const isReported = ([run, how]) => endings().get(run) === how
  await eventually("`onEnd` is called", () => [...new Map(ends)].every(isReported), TIMEOUT_MS)
}

async function check({ operation, key, fault }) {
  const { chat, traffic, reply, checkForeign } = await begin(operation, key, fault)
  await traffic.quiet(40)
  if (!traffic.isHit) misses++
  const isSuccess = !reply.error && !(reply.status >= 400)
  const isRefused = reply.status >= 400 && reply.status !== 503 && !fault.isDeath
  if (fault.isHarmless) assert.ok(isSuccess, "a temporary fault has failed the operation")
  if (fault.once === FULL && operation.survivesFull) assert.ok(isSuccess, "it needs a write")

  // While the fault lasts.
  const during = await chat.load()
  if (operation.keeps) assert.ok(contains(during, operation.keeps), "text is lost")
  if (operation.adds && (isSuccess || isRefused))
    assert.equal(contains(during, operation.adds), isSuccess, "the response contradicts the chat")
  if (operation.drops && isSuccess) assert.ok(!contains(during, operation.drops), "text remains")
  if (isRefused) {
    const runs = (await ownStreams(chat)).filter((name) => /runs\/../.test(name))
    assert.deepEqual(runs, [], "a refused turn has left its run")
  }
  const titles = await titlesOf(chat, operation)
  if (!operation.drops) {
    const stored = [titleOf(during), ...(operation.seed ? ["first"] : [])]
    for (const title of titles)
      assert.ok(title && stored.includes(title), "the list shows a turn that is not stored")
  }
  if (traffic.isHit && fault.once === FULL && fault.then) await chat.call("stop")

  // The second worker repeats the operation. A dead worker remains dead.
  traffic.isHit = true
  if (!fault.isDeath) traffic.fault = undefined
  const repeated = await operation.run(chat, 1)
  const isStopped = ["stale", "stopped"].includes(repeated.code) && fault.then && !fault.isDeath
  assert.ok(isStopped || (!repeated.error && !(repeated.status >= 400)), "the repetition fails")
  await chat.call("stop")
  const after = await chat.load()
  const kept = operation.keepsLater ?? operation.keeps
  if (kept) assert.ok(contains(after, kept), "text is lost later")
  if (operation.adds && !isStopped) assert.ok(contains(after, operation.adds), "the turn is lost")
  if (operation.drops) assert.ok(!contains(after, operation.drops), "text remains later")
  assert.deepEqual(
    await titlesOf(chat, operation),
    after.length ? [titleOf(after)] : [],
    "the list is wrong",
  )
  assert.ok(chat.model.calls.length <= 1, "the model has run twice")

  const { run } = await turn(() => ask("q3", "third"))(chat, 1)
  await becomes(
    async () => ((last) => [last.end, last.how])(await chat.last()),
    [run, "done"],
    TIMEOUT_MS,
  )
  if (fault.isHarmless) await checkHook(chat)
  await chat.call("delete")
  assert.deepEqual(
    [await ownStreams(chat), await titlesOf(chat, operation)],
    [[], []],
    "the deletion leaves data",
  )
  await checkForeign()
}

async function casesOf([title, operation]) {
  const { traffic } = await begin(operation)
  await traffic.quiet(200)
  return traffic.keys.flatMap((key) =>
    Object.entries(FAULTS)
      .filter(([, { applies }]) => applies?.({ method: key.split(" ")[0] }) ?? true)
      .map(([kind, fault]) => ({ name: `${title}, ${kind} at ${key}`, operation, key, fault })),
  )
}

const all = (await Promise.all(Object.entries(OPERATIONS).map(casesOf))).flat()
const rank = ({ name }) => randomOf(name)(2 ** 32)
const selected = all.filter(({ name }) => name.match(ONLY ?? ""))
const cases = selected.sort((a, b) => rank(a) - rank(b)).slice(0, Number(SAMPLE) || all.length)
const failures = await failuresOf(cases, 12, check)
await Program.endAll()

test(`${cases.length} of ${all.length} storage faults break no rule (seed ${SEED})`, (t) => {
  t.diagnostic(`${misses} cases have not met their fault`)
  assert.equal(failures.length, 0, `${failures.length} break:\n${failures.sort().join("\n")}`)
  assert.ok(all.length > 300, "too few requests were recorded")
  assert.ok(cases.length > 0, "no case is selected")
  assert.ok(ONLY || misses < cases.length / 4, "too few faults were injected")
})
