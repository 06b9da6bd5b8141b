// Chats as an application's only store: titles, messages of the server, files, the hook at the end
// of a run, and the erasure of an account.

import assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import { test } from "node:test"
import { runAccount } from "./kit/account.mjs"
import { app } from "./kit/shared.mjs"
import { SingleServer } from "./kit/stores.mjs"
import { openTab } from "./kit/tabs.mjs"
import { ask, has, question, sees } from "./kit/app.mjs"

const list = async (user) => (await app.call("list", [["users", user], { limit: 1000 }])).chats
const titles = async (user) => (await list(user)).map(({ title }) => title)
const answer = (id, text) => ({ id, role: "assistant", parts: [{ type: "text", text }] })
const photo = { type: "file", mediaType: "image/png", url: "data:image/png;base64,AAAA" }

test("a title that was set remains, until it is reset or its chat is deleted", async () => {
  const chat = app.chat("namer")
  assert.equal(await chat.call("rename", "Early"), false)
  await chat.post(ask("q", "one #wait"))
  assert.equal(await chat.call("rename", " My\nplan "), true)
  await chat.release()
  await chat.shows([], ["one #wait", "one"])
  await chat.turn("q2", "two")
  await chat.call("remove", "q")
  assert.deepEqual(await titles("namer"), ["My plan"])
  await chat.call("rename", null)
  assert.deepEqual(await titles("namer"), ["two"])
  for (const title of ["", "x".repeat(201), 7])
    await assert.rejects(chat.call("rename", title), { code: "invalid_request" })
  await chat.call("rename", "Again")
  await chat.call("delete")
  await chat.turn("q", "new")
  assert.deepEqual(await titles("namer"), ["new"])
})

test("messages of the server reach open tabs once, and close an open approval", async (t) => {
  const chat = app.chat()
  const tab = await openTab(t, chat)
  const greet = () => chat.call("add", [answer("hello", "Welcome")])
  assert.deepEqual([await greet(), await greet()], [1, 0])
  await sees(tab, "Welcome")
  tab.ask("#pay #wait")
  await sees(tab, "[approval-requested]")
  await assert.rejects(chat.call("add", [answer("job", "Done")]), { code: "busy" })
  await chat.release()
  await has(tab, "ending", "done")
  await chat.call("add", [answer("job", "Done")])
  await chat.shows([tab], ["Welcome", "#pay #wait", "[output-denied]", "Done"])
})

test("a repeated import undoes neither a later title nor a later time", async () => {
  const chat = app.chat("repeater")
  const repeat = () => chat.call("add", [question("q", "one")], { title: "Imported", at: 1 })
  const refusal = { status: 403, code: "forbidden" }
  void app.back.once("/repeater/", ({ body }) => body.includes('"Imported"'), refusal)
  await assert.rejects(repeat(), { code: "forbidden" })
  assert.equal(await repeat(), 0)
  assert.deepEqual(await list("repeater"), [{ id: chat.id, title: "Imported", at: 1 }])
  await chat.call("touch", 2)
  await chat.call("rename", "Renamed")
  await repeat()
  assert.deepEqual(await list("repeater"), [{ id: chat.id, title: "Renamed", at: 2 }])
})

test("malformed messages of the server store nothing", async () => {
  const chat = app.chat("sloppy")
  const good = question("q", "one")
  for (const messages of [
    good,
    [good, good],
    [good, { ...answer("a", "b"), id: 7 }],
    [good, { ...answer("a", "b"), role: "tool" }],
    [good, answer("a", null)],
    [{ ...good, parts: "one" }],
    [{ ...good, id: "" }],
  ])
    await assert.rejects(chat.call("add", messages), { code: "invalid_request" })
  assert.deepEqual([await chat.streams(), await titles("sloppy")], [[], []])
})

test("`admit` replaces a file by a link, and a repeated request still joins", async () => {
  const chat = app.chat("photographer")
  const message = { id: "q", role: "user", parts: [photo] }
  const request = { kind: "ask", message, body: { link: "/files/1", events: [] } }
  const first = await chat.post(request)
  assert.deepEqual(await chat.post(request), first)
  assert.deepEqual((await chat.load())[0].parts, [{ ...photo, url: "/files/1" }])
  assert.deepEqual(await titles("photographer"), ["Image"])
})

test("an account is imported, used, restored, exported and erased", async (t) => {
  // This worker is always in JavaScript. So with a back end in Python, both share the account.
  const javascript = app.workers.push(await app.worker()) - 1
  t.after(() => app.workers.pop().kill())
  const store = new SingleServer(app.server)
  await runAccount(t, app, store, { workers: [0, javascript], notErased: [] })
})

test("an imported title leaves the disk with its question, if it is reset first", async () => {
  const chat = app.chat("importer")
  const secret = "text-of-the-importer"
  await chat.call("add", [question("q", secret), answer("a", "Yes")], { title: secret })
  await chat.call("rename", null)
  await chat.call("remove", "q")
  assert.equal(spawnSync("grep", ["-raq", secret, app.server.data]).status, 1)
})
