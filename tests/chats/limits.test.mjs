// Chats at the real limits of a server, and after a restore from a backup.

import assert from "node:assert/strict"
import { test } from "node:test"
import { connectChat } from "streamkeeper/chats/client"
import { eventually } from "../../sdk/js/test/kit/index.mjs"
import "./kit/shared.mjs"
import { SingleServer } from "./kit/stores.mjs"
import { WORKER, ChatApp, ask, becomes, lines, put, question, say } from "./kit/app.mjs"

const app = await new ChatApp().startWithoutWorkers(
  ...["--max-stream-bytes", "4000", "--quota", "streams=3:users/few/"],
  ...["--quota", "bytes=2000:users/poor/"],
)
const worker = await app.worker(WORKER, { startTimeout: 60 })
app.workers = [worker, worker]

const answer = (text) => ({ body: { events: say(text) } })
const idsOf = async (user) =>
  (await app.call("list", [["users", user], { limit: 1000 }])).chats.map(({ id }) => id).sort()

function follow(t, chat, where) {
  const client = connectChat(chat.url(where))
  t.after(client.subscribe(() => {}))
  return client.getState
}

test("a full chat can be loaded, stopped and deleted, and its tab learns why", async (t) => {
  const chat = app.chat()
  const one = "1".repeat(2000)
  const two = "2".repeat(2000)
  await chat.turn("q1", "one", answer(one))
  const state = follow(t, chat)
  await chat.post({ ...ask("q2", "two"), ...answer(two) })
  await becomes(() => [state().status, state().error?.reason], ["ready", "full"])
  assert.deepEqual(state().messages, await chat.load())
  assert.deepEqual(lines(state().messages), ["one", one, "two", two])
  assert.equal((await chat.post(ask("q3", "three"))).reason, "full")
  assert.equal(await chat.call("stop"), false)
  await chat.call("delete")
  await becomes(() => [state().messages, state().error], [[], undefined])
  assert.deepEqual(await chat.streams(), [])
})

test("an answer that fills its run ends, and the chat takes the next question", async (t) => {
  const chat = app.chat()
  const state = follow(t, chat)
  chat.model.paceMs = 1
  const last = await chat.turn("q", "w ".repeat(100).trim())
  assert.deepEqual([last.how, /full/.test(last.error)], ["failed", true])
  await becomes(() => state().error?.message, last.error)
  assert.equal((await chat.turn("q2", "two", answer("ok"))).how, "done")
})

test("a full list blocks no turn, and a deletion makes room", async () => {
  const chats = Array.from({ length: 24 }, (_, index) => app.chat("busy", `c${10 + index}`))
  const start = (chat) => chat.turn("q", "title ".repeat(14), answer("ok"))
  for (const chat of chats) assert.equal((await start(chat)).how, "done")
  const listed = await idsOf("busy")
  assert.ok(listed.length < chats.length, "the list is not full")
  // The oldest row remains, so a trim alone frees nothing.
  for (const chat of chats.slice(5, 7)) await chat.call("delete")
  await start(app.chat("busy", "c99"))
  assert.deepEqual(await idsOf("busy"), [...listed.toSpliced(5, 2), "c99"])
})

test("a worker that dies while it rewrites a full list loses no row", async () => {
  const rows = Array.from({ length: 40 }, (_, index) => `c${10 + index}`)
  const change = (key) => ({
    type: "chat",
    key,
    value: { title: "t", at: 1 },
    headers: { operation: "upsert" },
  })
  const headers = { "Content-Type": "application/json", "Stream-Fold": "key" }
  const list = `${app.streams}/users/unlucky/.chats`
  await fetch(list, { method: "PUT", headers, body: JSON.stringify(rows.map(change)) })
  // Fills the table to its last byte.
  for (const key of ["c10", "c"])
    for (let reply; (reply?.status ?? 204) === 204; ) {
      const body = key === "c" ? "1" : JSON.stringify(change(key))
      reply = await fetch(list, {
        method: "POST",
        headers: { "Content-Type": "application/json" },
        body,
      })
    }
  let isTrimmed = false
  const rule = ({ method, url }) => {
    if (!url.includes("unlucky/.chats")) return undefined
    if (isTrimmed && method === "POST") return { status: 403, code: "forbidden" }
    isTrimmed ||= method === "PATCH"
  }
  app.back.rules.add(rule)
  await assert.rejects(app.chat("unlucky", "c49").call("delete"), { code: "forbidden" })
  app.back.rules.delete(rule)
  assert.deepEqual(await idsOf("unlucky"), rows.slice(0, -1))
  await app.chat("unlucky", "c48").call("delete")
  assert.deepEqual(await idsOf("unlucky"), rows.slice(0, -2))
})

const rowsOf = (prefix, count, title = "t") =>
  Array.from({ length: count }, (_, index) => ({
    type: "chat",
    key: `${prefix}${index}`,
    value: { title, at: 1 },
    headers: { operation: "upsert" },
  }))
const FOLDED = { "Stream-Fold": "key" }

test("a list with no room for a sorted copy returns from its spare stream", async () => {
  const list = `${app.streams}/users/tight/.chats`
  const rows = rowsOf("c", 30)
  // Small fillers bring the table to the number of changes from which it is sorted.
  await put(list, [...rows, ...Array(100).fill(0)], FOLDED)
  await app.chat("tight", "new").call("add", [question("q", "one")])
  assert.equal((await fetch(`${list}/spare`, { method: "HEAD" })).status, 404)
  assert.deepEqual(await idsOf("tight"), [...rows.map(({ key }) => key), "new"].sort())
})

test("a chat leaves a full list, also if its row is in the spare stream", async () => {
  const list = `${app.streams}/users/stuck/.chats`
  await put(list, rowsOf("a", 44), FOLDED)
  await put(`${list}/spare`, rowsOf("b", 40), FOLDED)
  await app.chat("stuck", "b7").call("delete")
  const ids = await idsOf("stuck")
  assert.deepEqual([ids.length, ids.includes("b7")], [83, false])
})

test("a deleted row does not return when a spare stream is written again", async () => {
  const list = `${app.streams}/users/haunted/.chats`
  const deletion = { type: "chat", key: "b0", headers: { operation: "delete" } }
  const rows = rowsOf("a", 22)
  await put(list, [deletion, ...rows, ...rows], FOLDED)
  await put(`${list}/spare`, rowsOf("b", 1), FOLDED)
  await app.chat("haunted", "new").call("add", [question("q", "one ".repeat(20))])
  assert.equal((await fetch(`${list}/spare`, { method: "HEAD" })).status, 404)
  assert.deepEqual(await idsOf("haunted"), [...rows.map(({ key }) => key), "new"].sort())
})

test("deleting the oldest chats frees a full quota, even if they are tiny", async () => {
  // The deletion of a row contains this id twice, so it is larger than the chat.
  const idOf = (index) => `${index}`.padEnd(30, "x")
  const chatAt = (index) => app.chat("poor", idOf(index))
  const add = (index) => chatAt(index).call("add", [question("q", "a")])
  for (let index = 0; index < 9; index++) await add(index)
  await assert.rejects(add(9), { code: "refused" })
  // The newer chat leaves an erased change after the rows that must remain.
  for (const index of [7, 0, 1, 2, 3]) await chatAt(index).call("delete")
  await add(9)
  assert.deepEqual(await idsOf("poor"), [4, 5, 6, 8, 9].map(idOf))
})

test("`remove` erases a title from a spare stream that does not fit into the list", async () => {
  const list = `${app.streams}/users/split/.chats`
  const chat = app.chat("split", "s0")
  await put(`${chat.stream}/history`, { from: 0, messages: [question("q", "secret")] })
  await put(list, rowsOf("a", 20), FOLDED)
  await put(`${list}/spare`, [...rowsOf("b", 40), ...rowsOf("s", 1, "secret")], FOLDED)
  assert.equal(await chat.call("remove", "q"), true)
  assert.doesNotMatch(await (await fetch(`${list}/spare`)).text(), /secret/)
  assert.equal((await idsOf("split")).length, 61)
})

test("chats that come and go leave no bytes in the list", async () => {
  for (let index = 0; index < 5; index++) {
    const chat = app.chat("fickle")
    await chat.turn("q", "one", answer("ok"))
    await chat.call("delete")
  }
  const { headers } = await fetch(`${app.streams}/users/fickle/.chats`, { method: "HEAD" })
  assert.equal(headers.get("stream-bytes"), "0")
})

test("a chat beyond a quota leaves neither a row nor a stream", async () => {
  const first = app.chat("few")
  const second = app.chat("few")
  await first.turn("q", "one", answer("ok"))
  assert.equal((await second.post(ask("q", "two"))).reason, "full")
  assert.deepEqual([await idsOf("few"), await second.streams()], [[first.id], []])
})

test("a run expires without its worker", async () => {
  const chat = app.chat()
  const { end } = await chat.turn("q", "one", answer("ok"))
  const { headers } = await fetch(`${chat.stream}/runs/${end}`, { method: "HEAD" })
  assert.equal(headers.get("stream-ttl"), String(30 * 86_400))
})

test("after a restore, an open tab keeps the text that the backup contains", async (t) => {
  const chat = app.chat()
  const { run } = await chat.post(
    { kind: "ask", message: question("q", "one") },
    { profile: "queue" },
  )
  const headers = { "Content-Type": "text/event-stream" }
  const append = (event) =>
    fetch(`${chat.stream}/runs/${run}`, {
      method: "POST",
      headers,
      body: `data: ${JSON.stringify(event)}\n\n`,
    })
  for (const event of say("saved").slice(0, 2)) await append(event)
  const store = new SingleServer(app.server)
  store.backUp()
  await append(say(" and undone")[1])
  const state = follow(t, chat, { profile: "quick" })
  await becomes(() => lines(state().messages), ["one", "saved and undone"])
  await store.restore()
  await becomes(() => [state().ending, lines(state().messages)], ["interrupted", ["one", "saved"]])
})

test("after a restore, a worker does not complete an answer from its memory", async (t) => {
  const chat = app.chat()
  await chat.post(ask("q", "saved #wait undone"))
  await becomes(async () => lines(await chat.load()).at(-1), "saved")
  await eventually("the model waits", () => chat.model.waiting.length)
  const store = new SingleServer(app.server)
  store.backUp()
  await chat.release()
  await becomes(async () => (await chat.last()).how, "done")
  await store.restore()
  const state = follow(t, chat, { profile: "quick" })
  await eventually("the run ends", () => state().ending)
  assert.deepEqual([state().ending, lines(state().messages)[1]], ["interrupted", "saved"])
})
