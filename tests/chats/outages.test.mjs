// An outage that begins at each storage request of a question, and loses that request or its
// response. The first worker lives, so its answer must be completed and its chat listed.
//
// The second worker reaches the server again before the first one does, and receives the tab's
// repetition. So it always has the chance to take the waiting writer for dead.
//
// Except in the long form, the outages and the limits that they exceed are a quarter of the real
// ones. kit/traffic.mjs selects the cases.

import assert from "node:assert/strict"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { IS_LONG, Program, SEED, eventually, failuresOf } from "../../sdk/js/test/kit/index.mjs"
import { becomes, lines } from "./kit/app.mjs"
import { OPERATIONS, ownerOf, seed } from "./kit/operations.mjs"
import { ONLY, WatchedApp, sampleOf } from "./kit/traffic.mjs"

const SCALE = IS_LONG ? 1 : 1 / 4
const DEFAULTS = { heartbeat: 5, startTimeout: 5, deadAfter: 20 }

/** Seconds. One exceeds `startTimeout`, and the other also `deadAfter`. */
const OUTAGES = [8, 26]
const LOSSES = { request: "drop", response: "lose" }

/** Only a failing case waits that long. */
const TIMEOUT_MS = 60_000

const TITLES = [
  "first question",
  "first question without admit",
  "later question",
  "question after an unsettled run",
  "question with a checkpoint",
  "job",
]

const times = Object.entries(DEFAULTS).map(([name, seconds]) => [name, SCALE * seconds])
const app = await new WatchedApp().start(Object.fromEntries(times), { allowsBatches: false })

async function prepared(operation) {
  const chat = app.ownChat()
  if (operation.seed) await seed(chat, operation.seed)
  await operation.prepare?.(chat)
  return chat
}

/**
 * Follows a chat as an open tab does, which ends the runs that it takes for dead. With scaled times
 * it polls, because on a busy machine a healthy writer may be silent for the short `deadAfter`.
 */
async function follow(chat, signal) {
  while (!signal.aborted) {
    await fetch(`${chat.url({ worker: 1 })}&tab=raw${IS_LONG ? "" : "&live=false"}`, { signal })
      .then((response) => response.text())
      .catch(() => {})
    await sleep(1000)
  }
}

const hasAnswered = (chat) => chat.model.ends.some(({ run }) => run !== "r")
const isTurnAppend = ({ method, body }) => method !== "GET" && body.includes('"wait":')

/** Cases whose request did not occur, because timing decides how a writer groups its events. */
let misses = 0

/** Runs an operation through an outage, which ends for the second worker first. */
async function suffer(chat, { operation, key, loss, seconds }, signal) {
  const away = new Set([0, 1])
  const traffic = app.watch(chat, key, {
    once: loss,
    then: (_, worker) => away.has(worker) && "drop",
  })
  let reply
  const replied = operation.run(chat, 0).then((it) => (reply = it))
  await eventually("the request", () => traffic.isHit || (reply && hasAnswered(chat)))
  if (!traffic.isHit) {
    traffic.fault = undefined
    traffic.isHit = true
    return void misses++
  }
  void follow(chat, signal)
  await sleep(1000 * SCALE * seconds)

  const isQuestion = operation !== OPERATIONS.job
  const mayBeStored = () => !isQuestion || traffic.requests.some(isTurnAppend)
  await eventually("an unsent turn is given up", () => reply || mayBeStored(), TIMEOUT_MS)
  if (!mayBeStored()) assert.equal(reply.status, 503)
  away.delete(1)
  const repetition = isQuestion && reply?.status !== 202 && (await operation.run(chat, 1))
  away.delete(0)
  if (repetition) assert.equal(repetition.status, 202, "the repetition fails")
  await replied
  assert.ifError(reply.error)
  if (repetition && reply.run) assert.equal(reply.run, repetition.run, "the runs differ")
}

async function check(outage) {
  const chat = await prepared(outage.operation)
  const tab = new AbortController()
  try {
    await suffer(chat, outage, tab.signal)
    await eventually("`onEnd` is called", () => hasAnswered(chat), TIMEOUT_MS)
  } finally {
    tab.abort()
  }
  const { how, end } = await chat.last()
  const endings = chat.model.ends.filter(({ run }) => run === end).map(({ ending }) => ending)
  assert.deepEqual(
    [how, endings, lines(await chat.load()).at(-1), chat.model.calls.length],
    ["done", ["done"], "new", 1],
  )
  // The row of a seeded chat has the time 1.
  const rows = async () => (await app.call("list", [ownerOf(chat)])).chats
  const listed = async () => (await rows()).map(({ id, at }) => [id, at > 1])
  await becomes(listed, [[chat.id, true]], TIMEOUT_MS)
}

async function casesOf(title) {
  const operation = OPERATIONS[title]
  const chat = await prepared(operation)
  const traffic = app.watch(chat)
  await operation.run(chat, 0)
  await eventually("the run ends", () => hasAnswered(chat))
  await traffic.quiet(200)
  return traffic.keys.flatMap((key) =>
    Object.entries(LOSSES).flatMap(([lost, loss]) =>
      OUTAGES.map((seconds) => {
        const name = `${title}, ${seconds} s from the ${lost} of ${key}`
        return { name, operation, key, loss, seconds }
      }),
    ),
  )
}

const all = (await Promise.all(TITLES.map(casesOf))).flat()
const cases = sampleOf(all, 40)
const failures = await failuresOf(cases, 40, check)
await Program.endAll()

test(`${cases.length} of ${all.length} outages leave a whole, listed answer (seed ${SEED})`, (t) => {
  t.diagnostic(`${misses} cases have not met their request`)
  assert.equal(failures.length, 0, `${failures.length} break:\n${failures.sort().join("\n")}`)
  assert.ok(all.length > 150, "too few requests were recorded")
  assert.ok(cases.length > 0, "no case is selected")
  assert.ok(ONLY || misses < cases.length / 4, "too few outages took place")
})
