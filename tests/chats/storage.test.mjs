// Stored chats: old ones, long ones, their list, deletion and removal, and input that must change
// nothing.

import assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { createAnswers } from "streamkeeper/answers"
import { connectChat, plainText } from "streamkeeper/chats/client"
import { eventually } from "../../sdk/js/test/kit/index.mjs"
import { app } from "./kit/shared.mjs"
import { openTab } from "./kit/tabs.mjs"
import { ask, becomes, has, lines, put, question, sees } from "./kit/app.mjs"

const list = (user, page = {}) => app.call("list", [["users", user], page])
const titles = async (user) => (await list(user)).chats.map(({ title }) => title)
const streamsOf = async (chat) =>
  (await (await fetch(`${app.streams}/?prefix=users/${chat.path}`)).json()).streams
const loadAsAnswers = (chat) => createAnswers({ url: app.streams }).load(chat.name)

test("a chat that `keep` has saved with an open call continues, and both layers read it", async (t) => {
  const chat = app.chat("old")
  const broken = {
    id: "",
    role: "assistant",
    parts: [{ type: "tool-slow", toolCallId: "c", state: "input-available", input: {} }],
  }
  await put(`${chat.stream}/history`, [
    { from: 0, messages: [question("q", "saved")] },
    { from: 1, messages: [broken, question("r", "refused")] },
  ])
  assert.equal(await chat.call("touch", 7), true)
  assert.deepEqual(await list("old"), {
    chats: [{ id: chat.id, title: "saved", at: 7 }],
    next: null,
  })
  const tab = await openTab(t, chat)
  tab.ask("next")
  await chat.shows([tab], ["saved", "[output-error]", "refused", "next", "next"])
  assert.deepEqual(await loadAsAnswers(chat), await chat.load())
})

test("the stored sample opens", async () => {
  const sample = JSON.parse(
    readFileSync(new URL("../../sdk/cases/chats/sample.json", import.meta.url)),
  )
  const chat = app.chat("sampler", "sample")
  await put(`${chat.stream}/history`, sample.history)
  await put(`${chat.stream}/runs/r2`, sample.runs.r2, {
    "Content-Type": "text/event-stream",
    "Stream-Closed": "true",
  })
  await put(`${app.streams}/users/sampler/.chats`, sample.list, { "Stream-Fold": "key" })
  assert.deepEqual(
    [await chat.load(), await chat.last(), await titles("sampler")],
    [sample.messages, sample.end, ["Saved"]],
  )
})

test("the stored sample with a checkpoint, pending answers and a spare list opens", async () => {
  const sample = JSON.parse(
    readFileSync(new URL("../../sdk/cases/chats/sample-checkpoint.json", import.meta.url)),
  )
  const chat = app.chat("sampler2", "sample")
  const table = `${app.streams}/users/sampler2/.chats`
  await put(`${chat.stream}/history`, sample.history)
  await put(table, sample.list, { "Stream-Fold": "key" })
  await put(`${table}/spare`, sample.spare, { "Stream-Fold": "key" })
  assert.deepEqual([await chat.load(), await titles("sampler2")], [sample.messages, ["Renamed"]])
})

test("the list has titles, newest first and in pages, and reads no chat", async () => {
  const chats = ["a", "b", "c"].map((id) => app.chat("lister", id))
  for (const chat of chats) await chat.turn("q", `about ${chat.id}`)
  await chats[0].turn("q2", "more")
  app.back.requests.length = 0
  const first = await list("lister", { limit: 2 })
  const second = await list("lister", { limit: 2, after: first.next })
  assert.deepEqual(
    [first, second].map((page) => page.chats.map(({ title }) => title)),
    [["about a", "about c"], ["about b"]],
  )
  assert.equal(second.next, null)
  assert.ok(!app.back.requests.some(({ url }) => /lister\/.\/history/.test(url)))
  assert.deepEqual(await titles("nobody"), [])
  await assert.rejects(list("lister", { limit: 0 }), { code: "invalid_option" })
})

test("the first chats of an owner are all listed, also if they begin together", async () => {
  await Promise.all(["a", "b", "c"].map((id) => app.chat("hurried").turn("q", id)))
  assert.deepEqual((await titles("hurried")).sort(), ["a", "b", "c"])
})

test("a deletion aborts the model, empties the tabs and leaves no stream", async (t) => {
  const chat = app.chat("deleter")
  await put(chat.stream, ": streamkeeper\n\ndata: kept\n\n", {
    "Content-Type": "text/event-stream",
  })
  await chat.turn("q", "first")
  const tabs = [await openTab(t, chat), await openTab(t, chat, { worker: 1 })]
  tabs[0].ask("one #wait")
  await sees(tabs[1], "one")
  await chat.call("delete")
  await becomes(() => chat.model.aborted, 1)
  for (const tab of tabs) await has(tab, "messages", [])
  assert.deepEqual([await streamsOf(chat), await titles("deleter")], [[], []])
  tabs[1].ask("again")
  await chat.shows(tabs, ["again", "again"])
  await chat.call("delete")
  for (const tab of tabs) await has(tab, "messages", [])
})

test("a removed message leaves the tabs, the title and the disk, and the chat stays whole", async (t) => {
  const chat = app.chat("private", 'a "b", c|d\\é')
  await app.chat("private").turn("q", "neighbour")
  const { reply } = await chat.turn("q1", "my-secret-address")
  await chat.post(ask("q2", "two #wait"))
  await assert.rejects(chat.call("remove", "q1"), { code: "busy" })
  await chat.release()
  const tab = await openTab(t, chat)
  await has(tab, "ending", "done")
  const filesWithSecret = () =>
    spawnSync("grep", ["-ral", "my-secret-address", app.server.data], { encoding: "utf8" }).stdout
  assert.notEqual(filesWithSecret(), "")
  assert.deepEqual(
    [
      await chat.call("remove", "q1"),
      await chat.call("remove", reply),
      await chat.call("remove", "q1"),
    ],
    [true, true, false],
  )
  await chat.shows([tab], ["two #wait", "two"])
  assert.deepEqual([filesWithSecret(), await titles("private")], ["", ["two #wait", "neighbour"]])
  tab.ask("three")
  await chat.shows([tab], ["two #wait", "two", "three", "three"])
  assert.deepEqual(await loadAsAnswers(chat), await chat.load())
})

test("a log of many pages opens whole, and neither a reconnection nor a stop reads it again", async (t) => {
  const chat = app.chat()
  await put(
    `${chat.stream}/history`,
    Array.from({ length: 100 }, (_, from) => ({
      from,
      messages: [question(`q${from}`, "é".repeat(1000))],
    })),
  )
  const tab = await openTab(t, chat, { worker: 1 })
  await chat.post(ask("q", "one #wait two #wait"))
  await sees(tab, "one")
  app.back.requests.length = 0
  for (const connection of chat.connections()) connection.cut()
  await chat.release()
  await sees(tab, "one two")
  assert.equal(await tab.stop(), true)
  await has(tab, "ending", "stopped")
  assert.ok(app.back.bytesOf(chat.path) < 50_000)
  assert.deepEqual([tab.state().messages.length, chat.model.calls[0].messages.length], [102, 101])
})

test("files and data parts reach all tabs, and transient data only the asking one", async (t) => {
  const chat = app.chat()
  const tabs = [await openTab(t, chat), await openTab(t, chat, { worker: 1 })]
  const file = {
    type: "file",
    mediaType: "image/png",
    url: `data:image/png;base64,${"A".repeat(200_000)}`,
  }
  const data = (data, more) => ({ type: "data-note", id: "n", data, ...more })
  tabs[0].ask(
    "look",
    {
      events: [
        data(1),
        { type: "start", messageId: "other" },
        file,
        data(2),
        data(3, { transient: true }),
      ],
    },
    [file],
  )
  await chat.shows(tabs, ["look", ""])
  assert.deepEqual(
    (await chat.load()).map(({ parts }) => parts),
    [
      [file, { type: "text", text: "look" }],
      [data(2), file],
    ],
  )
  assert.deepEqual(
    tabs.map((tab) => tab.state().data),
    [[1, 2, 3], []],
  )
})

test("an answer or a question that is too large for the server does not block the chat", async () => {
  const chat = app.chat()
  const events = Array(12).fill({ type: "data-a", data: "x".repeat(100_000) })
  assert.equal((await chat.turn("q", "large", { body: { events } })).how, "failed")
  const direct = await chat.post(ask("q2", "x".repeat(1_050_000)))
  assert.deepEqual([direct.status, direct.code], [413, "too_large"])
  await chat.turn("q3", "small")
  await chat.shows([], ["large", "small", "small"])
})

test("the client without a framework serves a chat of plain text", async (t) => {
  const chat = app.chat()
  const client = connectChat(chat.url({ profile: "text" }), { format: plainText })
  let state
  t.after(client.subscribe((next) => (state = next)))
  const shows = (...contents) =>
    becomes(
      () => [state.status, ...state.messages.map(({ content }) => content)],
      ["ready", ...contents],
    )
  await client.ask({ id: "q", content: "Hi" }, { text: "a\r\n\ndata: 😀" })
  await shows("Hi", "a\r\n\ndata: 😀")
  await client.regenerate(undefined, { text: "b" })
  await shows("Hi", "b")
  await client.continue([], { text: "c" })
  await shows("Hi", "bc")
  await client.edit("q", { content: "Ho" }, { text: "d" })
  await shows("Ho", "d")
  await assert.rejects(client.ask({ content: "" }), {
    name: "ChatError",
    code: "invalid_request",
    status: 400,
  })
  assert.equal(await client.stop(), false)
})

test("a GET ends after `followFor`, and the tab continues", async (t) => {
  const chat = app.chat()
  await chat.post(ask("q", "one #wait two"))
  const tab = await openTab(t, chat, { profile: "small" })
  await eventually(
    "three connections",
    () => app.front.requests.filter(({ url }) => url.startsWith(`/small/${chat.path}`)).length >= 3,
  )
  await chat.release()
  await chat.shows([tab], ["one #wait two", "one two"])
})

test("a tool runs with its stored input, and another user reaches nothing", async (t) => {
  const chat = app.chat()
  const other = app.chat("eve", chat.id)
  const { end: seen, reply: id, messages } = await chat.turn("q", "#pay | paid")
  const approval = {
    kind: "continue",
    id,
    seen,
    answers: [{ toolCallId: messages[0].parts[1].toolCallId, approved: true, input: { sum: 99 } }],
  }
  assert.deepEqual(
    [(await other.post(approval)).code, (await other.post({ kind: "stop", id })).stopped],
    ["stale", false],
  )
  assert.deepEqual([(await openTab(t, other)).state().messages, await streamsOf(other)], [[], []])
  await chat.post(approval)
  await chat.shows([], ["#pay | paid", "[output-available] paid"])
  assert.deepEqual(
    chat.model.payments.map(({ input }) => input),
    [{ sum: 1 }],
  )
  await assert.rejects(app.call("load", [["users", "eve", `../${chat.path}`]]), {
    code: "invalid_name",
  })
})

test("bad input gets a code, and stores nothing", async () => {
  const chat = app.chat("careless")
  const url = chat.url({ profile: "small" })
  const post = (body, type = "application/json") => ({
    method: "POST",
    headers: { "Content-Type": type },
    body,
  })
  const asking = (message) => JSON.stringify({ kind: "ask", tab: "t", message })
  for (const [status, code, init, target = url] of [
    [400, "invalid_request", post("")],
    [400, "invalid_request", post("null")],
    [400, "invalid_request", post(Buffer.from(asking(question("q", "é")), "latin1"))],
    [
      400,
      "invalid_request",
      post(JSON.stringify({ id: "stock", messages: [question("q", "one")] })),
    ],
    [400, "invalid_request", post(asking({ ...question("q", "one"), role: "system" }))],
    [400, "invalid_request", post("[".repeat(100_000) + "]".repeat(100_000)), chat.url()],
    [400, "invalid_request", {}, `${url}&offset=now`],
    [400, "invalid_request", {}, `${url}&offset=-1&events=-1`],
    [400, "invalid_name", {}, url.replace(chat.id, "a%01b")],
    [405, "method_not_allowed", { method: "PUT" }],
    [413, "too_large", post(asking(question("q", "é".repeat(500))))],
    [415, "unsupported_media_type", post(asking(question("q", "one")), "text/plain")],
  ]) {
    const response = await fetch(target, init)
    assert.deepEqual([response.status, (await response.json()).code], [status, code])
  }
  assert.deepEqual(
    [await streamsOf(chat), await titles("careless"), lines(await chat.load())],
    [[], [], []],
  )
})
