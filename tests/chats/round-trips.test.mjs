// The round trips to the server before a model is called or a token is shown, and the checks that
// they must not skip.
// With STREAMKEEPER_LONG=1, a worker is idle for 45 s instead of 6 s.

import assert from "node:assert/strict"
import { join } from "node:path"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { Program, newFolder, proxy } from "../../sdk/js/test/kit/index.mjs"
import { ChatApp, WORKER, ask, becomes, lines, put, say, withVariables } from "./kit/app.mjs"
import { answered, keep, words } from "./kit/kept.mjs"
import { app as shared } from "./kit/shared.mjs"

/** Requests that a worker sends together arrive within this time, unless the machine is busy. */
const DELAY_MS = 100
const IDLE_MS = process.env.STREAMKEEPER_LONG ? 45_000 : 6000
/** A busy machine can only raise a count, so a count that is too high is repeated. */
const ATTEMPTS = 5
/** The round trips of TCP and TLS. */
const HANDSHAKES = 2
const GRANTS = ["create", "append", "close", "read", "delete"]
const body = { events: say("ok") }

/** Delays requests, and finds the longest chain in which each began after another had ended. */
class Link {
  /** Undefined unless it counts. */
  trips
  #sockets = new WeakSet()

  intercept = async (_, response) => {
    const isNew = !this.#sockets.has(response.socket)
    this.#sockets.add(response.socket)
    if (this.trips === undefined) return
    const depth = this.trips + 1 + (isNew && this.hasTls ? HANDSHAKES : 0)
    response.on("finish", () => this.trips >= 0 && (this.trips = Math.max(this.trips, depth)))
    await sleep(DELAY_MS)
  }
}

/** A worker whose profiles have their own credentials, behind a link. */
async function start(t, app, profiles, more) {
  const link = new Link()
  const front = await proxy(t, app.server, link.intercept)
  const variables = {
    STREAM_URL: `${front.url}/v1/stream`,
    MODEL_URL: app.modelUrl,
    PROFILES: JSON.stringify(profiles),
    ...more,
  }
  const worker = await withVariables(variables, WORKER).start()
  t.after(() => worker.kill())
  async function post(chat, profile, id) {
    const response = await fetch(`${worker.url}/${profile}/${chat.path}`, {
      method: "POST",
      headers: { "Content-Type": "application/json" },
      body: JSON.stringify({ tab: "raw", ...ask(id, id), body }),
    })
    return { ...(await response.json()), status: response.status }
  }
  /** Takes a turn to its end, and returns the round trips before its model. */
  async function turn(chat, profile, id) {
    let trips
    chat.model.calls.push = () => ([trips, link.trips] = [link.trips, undefined])
    link.trips = 0
    const { run } = await post(chat, profile, id)
    await becomes(() => chat.model.ends.at(-1)?.run, run)
    return trips
  }
  return { link, post, turn, worker }
}

async function assertTrips(expected, count) {
  const counts = []
  while (counts.length < ATTEMPTS && !(counts.at(-1) <= expected))
    counts.push(await count(counts.length))
  assert.equal(counts.at(-1), expected, `counted ${counts}`)
}

test("a model is called after few round trips", async (t) => {
  const profiles = { known: { admitsAll: true }, admits: {} }
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    profiles[`first${attempt}`] = { admitsAll: true, auth: `first${attempt}` }
    profiles[`other${attempt}`] = { admitsAll: true, auth: `other${attempt}` }
  }
  const { link, turn } = await start(t, shared, profiles)
  const first = (profile) => turn(shared.chat(), profile, "q1")
  async function followUp(profile, pause) {
    const chat = shared.chat()
    await turn(chat, "known", "q1")
    await pause?.()
    return turn(chat, profile, "q2")
  }
  await first("known")

  await t.test("a first question: 2", () => assertTrips(2, (n) => first(`first${n}`)))
  await t.test("and with `admit`: 3", () => assertTrips(3, () => first("admits")))
  await t.test("a follow-up: 3", () => assertTrips(3, (n) => followUp(`other${n}`)))
  await t.test("with `admit`: 3", () => assertTrips(3, () => followUp("admits")))
  link.hasTls = true
  await t.test("and no handshake after a pause", () =>
    assertTrips(3, () => followUp("known", () => sleep(IDLE_MS))),
  )
})

test("`keep` shows a first token after few round trips", async (t) => {
  const { link, worker } = await start(t, shared, { chat: {} })
  async function shown(prepare, options) {
    const chat = shared.chat()
    await prepare?.(chat)
    link.trips = 0
    const client = keep(chat, worker, { body: words("one", null), ...options })
    await client.sees("data: one")
    const { trips } = link
    link.trips = undefined
    await chat.release()
    assert.equal(await client.done, "one")
    return trips
  }
  await t.test("a first question: 3", () => assertTrips(3, () => shown()))
  await t.test("with a key: 4", () => assertTrips(4, () => shown(undefined, { key: "k" })))
  await t.test("a follow-up: 5", () => assertTrips(5, () => shown(answered)))
  await t.test("with a key: 6", () => assertTrips(6, () => shown(answered, { key: "k" })))
})

test("`keep` fails at once if a follow-up's key may not append", async (t) => {
  const keys = ["--keys", join(newFolder(), "keys.json")]
  const keyFor = (grants) => Program.run("key", "create", ...keys, "--grant", `${grants}:users/`)
  const [all, auth] = [GRANTS, GRANTS.filter((it) => it !== "append")].map((it) =>
    keyFor(it).trim(),
  )
  const app = await new ChatApp().startWithoutWorkers(...keys)
  t.after(() => app.server.kill())
  const { worker } = await start(t, app, { chat: {} }, { STREAM_AUTH: auth })
  const chat = app.chat()
  await put(chat.stream, "data: old\n\n", {
    Authorization: `Bearer ${all}`,
    "Content-Type": "text/event-stream",
    "Stream-Closed": "true",
  })
  // Python has begun its response by then.
  assert.match(await keep(chat, worker, { body: words("one") }).done, /forbidden|^\[failed\]$/)
})

test("no model is called with a key that lacks a grant, although another key has just worked", async (t) => {
  const keys = ["--keys", join(newFolder(), "keys.json")]
  function profileWithout(missing) {
    const grant = `${GRANTS.filter((it) => it !== missing)}:users/`
    const auth = Program.run("key", "create", ...keys, "--grant", grant).trim()
    return [missing, { admitsAll: true, auth }]
  }
  const profiles = Object.fromEntries(["nothing", "create", "append", "read"].map(profileWithout))
  const app = await new ChatApp().startWithoutWorkers(...keys)
  t.after(() => app.server.kill())
  const { post, turn } = await start(t, app, profiles)
  const headers = { Authorization: `Bearer ${profiles.nothing.auth}` }
  const hasLog = async (chat) => (await fetch(`${chat.stream}/history`, { headers })).ok

  const old = app.chat()
  await turn(old, "nothing", "q1")
  old.model.calls = []
  const chats = [old]
  for (const missing of ["create", "append", "read"]) {
    // The second chat would use what the worker remembers of the first.
    for (const chat of [app.chat(), app.chat()]) {
      const { status } = await post(chat, missing, "q1")
      const isStored = missing === "append"
      assert.deepEqual([status === 202, await hasLog(chat)], [isStored, isStored], missing)
      chats.push(chat)
    }
    assert.notEqual((await post(old, missing, "q2")).status, 202, missing)
  }
  // A wrong call would come before the end of this turn.
  await turn(app.chat(), "nothing", "q1")
  assert.deepEqual(
    chats.flatMap(({ model }) => model.calls),
    [],
  )
})

test("no model is called with a key that has just appended, but may not do so in this chat", async (t) => {
  const keys = ["--keys", join(newFolder(), "keys.json")]
  const grants = ["--grant", "create,close,read,delete:users/", "--grant", "append:users/yes/"]
  const auth = Program.run("key", "create", ...keys, ...grants).trim()
  const app = await new ChatApp().startWithoutWorkers(...keys)
  t.after(() => app.server.kill())
  const { post, turn } = await start(t, app, { open: { admitsAll: true, auth }, admits: { auth } })
  for (const profile of ["open", "admits"]) {
    const chat = app.chat("no", profile)
    await turn(app.chat("yes", `before-${profile}`), profile, "q1")
    await post(chat, profile, "q1")
    // A wrong call would come before the end of this turn.
    await turn(app.chat("yes", `after-${profile}`), profile, "q1")
    assert.deepEqual(chat.model.calls, [], profile)
  }
})

test("two workers that race for a new chat without `admit` produce one answer and one run", async () => {
  for (const ids of [
    ["q1", "q1"],
    ["q1", "q2"],
  ]) {
    const chat = shared.chat()
    const isLog = ({ method, url }) => method === "PUT" && url.endsWith("/history")
    const held = shared.back.hold(chat.path, isLog)
    const post = (worker) => chat.post(ask(ids[worker], "one #wait"), { worker, profile: "open" })
    const late = post(0)
    await held.arrival
    const winner = await post(1)
    held.release()
    const { status, run } = await late
    assert.deepEqual([status, run], ids[0] === ids[1] ? [202, winner.run] : [409, undefined])
    await chat.release()
    await chat.shows([], ["one #wait", "one"])
    assert.equal(chat.model.calls.length, 1)
    assert.deepEqual(await chat.streams(), ["history", `runs/${winner.run}`])
  }
})

test("a first question is refused if its run cannot be created, but its repetition still joins", async () => {
  const chat = shared.chat()
  const post = () => chat.post({ ...ask("q1", "one"), body }, { profile: "open" })
  const isRun = ({ method, url }) => method === "PUT" && url.includes("/runs/")
  const refuseRun = () => shared.back.once(chat.path, isRun, { status: 507, code: "quota" })
  refuseRun()
  assert.notEqual((await post()).status, 202)
  assert.deepEqual([await chat.streams(), chat.model.calls], [[], []])

  const first = await post()
  await chat.shows([], ["one", "ok"])
  refuseRun()
  assert.deepEqual([await post(), await post()], [first, first])
  assert.deepEqual(await chat.streams(), ["history", `runs/${first.run}`])
  assert.deepEqual([lines(await chat.load()), chat.model.calls.length], [["one", "ok"], 1])
})

test("a run is opened before its model is called, and receives no empty append", async () => {
  const chat = shared.chat()
  for (const [earlier, id] of ["q1", "q2"].entries()) {
    // An outage from now on must not find an empty run, which readers would end after `deadAfter`.
    const isAppend = ({ method }) => method === "POST"
    const held = shared.back.hold(`${chat.path}/runs/`, isAppend)
    const { run } = await chat.post(ask(id, "one #wait"))
    await held.arrival
    await sleep(DELAY_MS)
    assert.equal(chat.model.calls.length, earlier)
    held.release()
    await chat.release()
    await becomes(async () => (await chat.last()).end, run)
    const stored = await (await fetch(`${chat.stream}/runs/${run}`)).text()
    assert.equal(stored.match(/^: streamkeeper$/gm).length, 1)
  }
  const isEmptyAppend = ({ method, url, headers, body }) =>
    method === "POST" && url.includes(chat.path) && !body && !headers["stream-closed"]
  assert.deepEqual(shared.back.requests.filter(isEmptyAppend), [])
})

test("a writer opens its run if the claim could not", async () => {
  const chat = shared.chat()
  const isAppend = ({ method }) => method === "POST"
  shared.back.once(`${chat.path}/runs/`, isAppend, { status: 503, code: "unavailable" })
  await chat.turn("q", "one")
  await chat.shows([], ["one", "one"])
})
