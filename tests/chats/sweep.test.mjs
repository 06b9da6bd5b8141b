// One fault at each storage request of each operation. A first pass records the requests. Then each
// case runs the operation on a chat of its own, and judges only through the public functions and the
// server's listing. The first worker suffers the fault, and the second one takes over.
// kit/traffic.mjs selects the cases.

import assert from "node:assert/strict"
import { test } from "node:test"
import { Program, SEED, eventually, failuresOf } from "../../sdk/js/test/kit/index.mjs"
import { ask, becomes, lines } from "./kit/app.mjs"
import { BESIDE_A_CHAT, FOREIGN, putForeign } from "./kit/foreign.mjs"
import { OPERATIONS, idsOfOthers, ownerOf, seed, turn } from "./kit/operations.mjs"
import { ONLY, WatchedApp, sampleOf } from "./kit/traffic.mjs"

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

const timeouts = { startTimeout: 0.2, retryTimeout: 0.2, heartbeat: 100, deadAfter: 600 }
const app = await new WatchedApp().start(timeouts, { allowsBatches: false })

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
  const chat = app.ownChat()
  if (operation.seed) await seed(chat, operation.seed)
  await operation.prepare?.(chat)
  const checkForeign = await surround(chat, operation)
  const traffic = app.watch(chat, key, fault)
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
const cases = sampleOf(all, 50)
const failures = await failuresOf(cases, 12, check)
await Program.endAll()

test(`${cases.length} of ${all.length} storage faults break no rule (seed ${SEED})`, (t) => {
  t.diagnostic(`${misses} cases have not met their fault`)
  assert.equal(failures.length, 0, `${failures.length} break:\n${failures.sort().join("\n")}`)
  assert.ok(all.length > 300, "too few requests were recorded")
  assert.ok(cases.length > 0, "no case is selected")
  assert.ok(ONLY || misses < cases.length / 4, "too few faults were injected")
})
