// Only a chat's own streams are destroyed. Each case mixes chats of all releases with streams of
// the application, and then removes a message, deletes each name, or erases the owner.

import assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import { randomBytes } from "node:crypto"
import { join } from "node:path"
import { test } from "node:test"
import { createAnswers } from "streamkeeper/answers"
import {
  IS_LONG,
  Program,
  checkCases,
  eventually,
  newFolder,
} from "../../sdk/js/test/kit/index.mjs"
import { ANSWER, BESIDE_A_CHAT, EVENTS, FOREIGN, putForeign } from "./kit/foreign.mjs"
import { answered, running } from "./kit/kept.mjs"
import { app } from "./kit/shared.mjs"
import { WORKER, put, question, say } from "./kit/app.mjs"

const RUN_TTL = { ...EVENTS, "Stream-TTL": String(30 * 86_400) }
const newRun = (chat) => `${chat.stream}/runs/${randomBytes(16).toString("hex")}`
const asked = (chat) => chat.turn("q", "one", { body: { events: say("yes") } })
const saved = { from: 0, messages: [question("q", "one")] }
const turnOf = (run) => ({ ...saved, run, reply: "a", kind: "ask", key: `ask ${run}`, place: 1 })
const endOf = (end) => ({ from: 1, messages: [], end, reply: "a", how: "done" })

function isOnDisk(text, server = app.server) {
  const { status } = spawnSync("grep", ["-raq", text, server.data])
  return status !== 1
}

async function erased(chat) {
  await asked(chat)
  await fetch(`${chat.stream}/history`, { method: "PATCH", headers: { "Stream-Erase": "-1..now" } })
}

/** Ways in which a chat is stored. */
const CHATS = {
  asked,
  erased,
  imported: (chat) => chat.call("add", [question("q", "one")]),
  saved: (chat) => put(`${chat.stream}/history`, [saved]),
  "saved and trimmed": (chat) => put(`${chat.stream}/history`, [{ ...saved, from: 3 }]),
  async kept(chat) {
    const answers = createAnswers({ url: app.streams })
    const response = await answers.keep(chat.name, async ({ save }) => {
      await save(saved.messages)
      return new Response('data: "yes"\n\n', { headers: EVENTS })
    })
    await response.text()
  },
  async "with the run of a dead claimant"(chat) {
    await asked(chat)
    await put(newRun(chat), "", RUN_TTL)
  },
  async "of 0.1.3, whose runs have no TTL"(chat) {
    await put(`${chat.stream}/history`, [turnOf("r1"), endOf("r1"), turnOf("r2"), endOf("r2")])
    for (const run of ["r1", "r2"]) await put(`${chat.stream}/runs/${run}`, ANSWER, EVENTS)
    await put(`${chat.stream}/runs/k3j2h4g5f6d7s8a9q1w2e3r4`, "", EVENTS)
  },
}

async function namesOf(owner) {
  const { streams } = await (await fetch(`${app.streams}/?prefix=users/${owner}/`)).json()
  return streams.map(({ name }) => name).sort()
}

/** Returns the chats, and the foreign streams with their names. */
async function populate({ name: owner, random, pick, steps }, isForeign) {
  const chats = []
  const foreign = new Map()
  const checks = []
  for (const id of ["payments", "runs", "history", "a b"]) {
    const chat = app.chat(owner, id)
    const kind = random(2) ? pick(Object.keys(CHATS)) : undefined
    // The first question of this chat has lost its worker before the log was created.
    if (!kind && random(3) === 0) await put(newRun(chat), "", RUN_TTL)
    await CHATS[kind]?.(chat)
    const possible = (kind ? BESIDE_A_CHAT : FOREIGN).filter(isForeign)
    const offered = possible.filter(({ path }) => path || kind !== "kept")
    const streams = Array.from({ length: 3 }, () => pick(offered))
    checks.push(await putForeign(chat.stream, streams))
    for (const stream of streams.toReversed())
      foreign.set(chat.name.join("/") + stream.path, stream)
    chats.push(Object.assign(chat, { kind }))
    steps.push(`${id}: ${kind} with ${streams.map((stream) => FOREIGN.indexOf(stream))}`)
  }
  return { chats, foreign, checkForeign: () => Promise.all(checks.map((check) => check())) }
}

const unlessRefused = (error) => assert.equal(error.code, "refused")

test("`remove` and `delete` destroy all of a chat, and no other stream", () =>
  checkCases("deleter", IS_LONG ? 300 : 4, async (given) => {
    const { chats, foreign, checkForeign } = await populate(given, (it) => !it.needsNoChat)
    for (const chat of chats) {
      if (given.random(4) === 0) await chat.call("remove", "q").catch(unlessRefused)
      const hasForeignLog = foreign.has(`${chat.name.join("/")}/history`)
      await chat.call("delete").catch(hasForeignLog ? unlessRefused : assert.ifError)
    }
    await checkForeign()
    // A refused deletion leaves the run of a dead claimant to its TTL.
    const isRefused = (name) => foreign.has(name.replace(/runs\/\w{32}$/, "history"))
    const left = (await namesOf(given.name)).filter((it) => !foreign.has(it) && !isRefused(it))
    assert.deepEqual(
      left.filter((name) => name !== `users/${given.name}/.chats`),
      [],
    )
  }))

test("`erase` destroys all chats and no other stream, and reports its doubts", () =>
  checkCases("eraser", IS_LONG ? 200 : 3, async (given) => {
    const { chats, foreign, checkForeign } = await populate(given, (it) => !it.isAnswer)
    const { doubtful = [], ...erasure } = await app.call("erase", [["users", given.name]])
    await checkForeign()
    assert.deepEqual(await namesOf(given.name), [...foreign.keys()].sort())
    assert.deepEqual(erasure, { chats: chats.filter(({ kind }) => kind).length, notErased: [] })
    // Only a history or a run leads to the stream that has the name of the chat itself.
    // JSON at the name of the chat `history` may also be the log of a chat with the owner's name.
    const isReported = ([name, { path, headers, isDoubtful }]) =>
      (isDoubtful && (path !== "" || doubtful.includes(name))) ||
      (name === `users/${given.name}/history` && !headers)
    const expected = [...foreign].filter(isReported).map(([name]) => name)
    assert.deepEqual(doubtful, expected.sort())
  }))

test("`delete` removes an answer of `keep` whose messages were never saved", async () => {
  const chat = app.chat("unsaved")
  const answers = createAnswers({ url: app.streams })
  const answer = () => new Response('data: "yes"\n\n', { headers: EVENTS })
  await (await answers.keep(chat.name, answer)).text()
  await chat.call("delete")
  assert.deepEqual(await namesOf("unsaved"), [])
})

test("`erase` destroys the answers of `keep` at any name below the owner, and no other stream", async () => {
  const secret = "text-of-the-patient"
  const answers = createAnswers({ url: app.streams })
  const answer = () => new Response(`data: ${secret}\n\n`, { headers: EVENTS })
  const store = async (name, options) => (await answers.keep(name, answer, options)).text()
  const owner = "users/patient"
  for (const path of ["c1", "a b/ü?#", "deep/er/c2", "x/history", "y/runs/17", "invoices"])
    await store(`${owner}/${path}`)
  await store(`${owner}/exact`, { exact: true })
  await put(`${app.streams}/users/patient2/c1`, ANSWER, EVENTS)
  const checkForeign = await putForeign(`${app.streams}/${owner}`, [
    { path: "/invoices/history", body: "paid", headers: { "Content-Type": "text/plain" } },
    { path: "/notices", body: "data: notice\n\n", headers: EVENTS },
    { path: "/quote", body: ANSWER, headers: { "Content-Type": "text/plain" } },
  ])
  assert.deepEqual(await app.call("erase", [owner]), { chats: 0, notErased: [] })
  await checkForeign()
  assert.equal((await namesOf("patient")).length, 3)
  assert.deepEqual(await namesOf("patient2"), ["users/patient2/c1"])
  assert.ok(!isOnDisk(secret))
})

test("`remove` erases the earlier answers of `keep` in a chat whose id ends with a star", async () => {
  const chat = app.chat("stargazer", "a*")
  const secret = "text-of-the-stargazer"
  await put(chat.stream, `${ANSWER}data: ${secret}\n\n`, EVENTS)
  await fetch(chat.stream, { method: "DELETE" })
  await chat.call("add", [question("q", secret), question("q2", "two")])
  assert.equal(await chat.call("remove", "q"), true)
  assert.equal(spawnSync("grep", ["-raq", secret, app.server.data]).status, 1)
  assert.equal((await chat.load()).length, 1)
})

test("`erase` ends a running answer of `keep`", async () => {
  const client = await running(app.chat("talker"))
  assert.deepEqual(await app.call("erase", [["users", "talker"]]), { chats: 0, notErased: [] })
  assert.equal(await client.done, "old [lost]")
  assert.deepEqual(await namesOf("talker"), [])
})

for (const [user, depth, place] of [
  ["waiter", 2, "below the owner"],
  ["waiter2", 3, "at the owner's name"],
]) {
  test(`\`erase\` stops a question of \`keep\` that waits for its model ${place}`, async () => {
    const chat = app.chat(user)
    await answered(chat)
    const model = Promise.withResolvers()
    const response = createAnswers({ url: app.streams, onError() {} }).keep(
      chat.name,
      () => model.promise,
    )
    await eventually("the marker", async () => (await namesOf(user)).length === 2)
    const erasure = await app.call("erase", [chat.name.slice(0, depth)])
    model.resolve(new Response("data: late\n\n", { headers: EVENTS }))
    assert.doesNotMatch(await (await response).text(), /late/)
    assert.deepEqual([erasure, await namesOf(user)], [{ chats: 0, notErased: [] }, []])
  })
}

async function keepText(name, text) {
  const answer = () => new Response(`data: ${text}\n\n`, { headers: EVENTS })
  await (await createAnswers({ url: app.streams }).keep(name, answer)).text()
}

test("`erase` destroys the answers that have had the owner's name, and none beside it", async () => {
  await keepText("users/single/self2", "text-of-a-neighbour")
  for (const id of ["self", "self*"]) {
    const name = ["users", "single", id]
    await keepText(name, "replaced-text-of-the-single")
    await keepText(name, "newest-text-of-the-single")
    assert.deepEqual(await app.call("erase", [name]), { chats: 0, notErased: [] })
    assert.deepEqual(await namesOf("single"), ["users/single/self2"])
    assert.ok(!isOnDisk("text-of-the-single"))
  }
})

test("`erase` destroys a chat with the owner's name, its title and the chats below it", async () => {
  const secret = "text-of-the-namesake"
  const chat = app.chat("namesake")
  const neighbour = app.chat("namesake", `${chat.id}2`)
  await asked(neighbour)
  await chat.turn("q", secret)
  await chat.call("rename", secret)
  await app.call("add", [[...chat.name, "nested"], [question("q", secret)]])
  assert.deepEqual(await chat.call("erase"), { chats: 2, notErased: [] })
  assert.deepEqual([await chat.streams(), isOnDisk(secret)], [[], false])
  const { chats } = await app.call("list", [["users", "namesake"]])
  assert.deepEqual(
    chats.map(({ id }) => id),
    [neighbour.id],
  )
  await neighbour.shows([], ["one", "yes"])
})

test("`erase` erases a deleted chat with the owner's name, and its title", async () => {
  const secret = "text-of-the-leaver"
  for (const name of [["users", "leaver", "chat"], ["leaver"]]) {
    await app.call("add", [name, [question("q", secret)]])
    // A call that fails after this deletion leaves the chat's row in the list.
    await fetch(`${app.streams}/${name.join("/")}/history`, { method: "DELETE" })
    assert.deepEqual(await app.call("erase", [name]), { chats: 0, notErased: [] })
    assert.ok(!isOnDisk(secret))
  }
})

test("`erase` leaves the application's streams at the owner's name", async () => {
  const profile = { path: "", body: [{ name: "Ada" }] }
  const notices = { path: "", body: "data: notice\n\n", headers: EVENTS }
  const history = { path: "/history", body: "paid", headers: { "Content-Type": "text/plain" } }
  for (const [index, streams] of [[profile, history], [notices]].entries()) {
    const chat = app.chat(`holder${index}`)
    const owner = chat.name.slice(0, -1)
    await asked(chat)
    const checkForeign = await putForeign(`${app.streams}/${owner.join("/")}`, streams)
    assert.deepEqual(await app.call("erase", [owner]), { chats: 1, notErased: [] })
    await checkForeign()
  }
})

test("`erase` reports a fork that reads an answer with the owner's name", async () => {
  await keepText("users/forked", "text-of-the-forked")
  const headers = { ...EVENTS, "Stream-Forked-From": "/v1/stream/users/forked" }
  assert.equal((await put(`${app.streams}/copies/forked`, "", headers)).status, 201)
  assert.deepEqual((await app.call("erase", ["users/forked"])).notErased, ["kept_for_forks"])
})

test("`erase` accepts an owner whose name is the server's base path", async (t) => {
  const server = await Program.server("--base-path", "/v1/stream/group").start()
  t.after(() => server.kill())
  const worker = await app.worker(WORKER, { storage: new URL(server.url).origin })
  t.after(() => worker.kill())
  await app.call("add", ["group/ada/chat", [question("q", "text-of-the-group")]], worker)
  assert.deepEqual(await app.call("erase", ["group"], worker), { chats: 1, notErased: [] })
  assert.ok(!isOnDisk("text-of-the-group", server))
})

test("`erase` needs no grant outside the owner's folder", async (t) => {
  const keys = ["--keys", join(newFolder(), "keys.json")]
  const all = "create,append,close,read,delete,list"
  const grants = {
    folder: [`${all}:users/folder/`],
    reader: [`${all}:users/reader/`, "read:*"],
    prefix: [`${all}:users/prefix*`],
  }
  const keyOf = (list) =>
    Program.run("key", "create", ...keys, ...list.flatMap((it) => ["--grant", it])).trim()
  const users = Object.entries(grants).map(([user, list]) => [user, keyOf(list)])
  const server = await Program.server(...keys).start()
  t.after(() => server.kill())
  const storage = new URL(server.url).origin
  for (const [user, auth] of users) {
    const worker = await app.worker(WORKER, { storage, auth })
    t.after(() => worker.kill())
    const owner = ["users", user]
    const secret = `text-of-the-${user}`
    await app.call("add", [[...owner, "chat"], [question("q", secret)]], worker)
    // If this may be a chat's history, `erase` looks for its row in a list outside the folder.
    const history = `${storage}/v1/stream/users/${user}/history`
    await put(history, [{ invoice: 1 }], { Authorization: `Bearer ${auth}` })
    const doubts = user === "folder" ? {} : { doubtful: [`users/${user}/history`] }
    assert.deepEqual(await app.call("erase", [owner], worker), {
      chats: 1,
      notErased: [],
      ...doubts,
    })
    assert.ok(!isOnDisk(secret, server))
  }
})

test("`erase` reports a stream that may be an answer of `keep` without its beginning", async () => {
  const stream = { path: "/c1", body: "data: rest\n\n", headers: RUN_TTL }
  const checkForeign = await putForeign(`${app.streams}/users/trimmer`, [stream])
  const { doubtful } = await app.call("erase", [["users", "trimmer"]])
  assert.deepEqual(doubtful, ["users/trimmer/c1"])
  await checkForeign()
})

/** The operations that must leave an application's history and its other streams as they are. */
const OPERATIONS = [
  (chat) => chat.load(),
  (chat) => fetch(`${chat.url()}&tab=t&live=false`).then((response) => response.text()),
  (chat) => chat.call("stop"),
  (chat) => app.call("write", [{ name: chat.name, run: "17" }]),
  (chat) => chat.call("remove", "q"),
  (chat) => chat.call("delete"),
  (chat) => app.call("erase", [chat.name.slice(0, -1)]),
]
const BUILD = { path: "/runs/17", body: "data: a build log\n\n", headers: EVENTS }

test("records that name a build or a time do not make their streams a chat's", async () => {
  const builds = [{ run: "17" }, { run: "18" }, { run: 17 }, { run: null }, { end: "17" }]
  const replies = [{}, { reply: null }, { reply: true }]
  const members = builds.flatMap((build) => replies.map((reply) => ({ ...build, ...reply })))
  for (const [index, member] of members.entries()) {
    const chat = app.chat(`builder${index}`)
    const history = { path: "/history", body: [{ from: 0, messages: ["passed"], ...member }] }
    const checkBuild = await putForeign(chat.stream, [BUILD])
    const checkHistory = await putForeign(chat.stream, [history])
    // A read must not end a run whose stream is missing: the history would look like a chat's.
    for (const operation of OPERATIONS) await operation(chat)
    await checkHistory()
    // A question makes the history a chat's, but no other stream.
    await asked(chat)
    await chat.call("delete")
    await checkBuild()
  }
})

test("text that looks like a turn is not a chat's history", async () => {
  const chat = app.chat("quoter")
  const body = JSON.stringify([turnOf("17")])
  const history = { path: "/history", body, headers: { "Content-Type": "text/plain" } }
  const checkForeign = await putForeign(chat.stream, [history, BUILD])
  for (const operation of OPERATIONS) await operation(chat).catch(unlessRefused)
  await checkForeign()
})

test("a listed chat whose history has foreign records is left, and not reported as erased", async () => {
  const chat = app.chat("mixer")
  await asked(chat)
  const headers = { "Content-Type": "application/json" }
  await fetch(`${chat.stream}/history`, { method: "POST", headers, body: '{"invoice":1}' })
  const { notErased, doubtful } = await app.call("erase", [["users", "mixer"]])
  assert.deepEqual([notErased, doubtful], [["unrecognized"], [`${chat.name.join("/")}/history`]])
})
