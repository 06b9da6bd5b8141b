// An export can be imported unless all its messages lack an id. Repeating an import changes
// nothing, whatever the user has done in between.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { IS_LONG, checkCases } from "../../sdk/js/test/kit/index.mjs"
import { isPost } from "./kit/relay.mjs"
import { app } from "./kit/shared.mjs"
import { ask, becomes, lines, put, question, say } from "./kit/app.mjs"

const PHOTO = { type: "file", mediaType: "image/png", url: "data:image/png;base64,AAAA" }
const nested = (levels) => JSON.parse("[".repeat(levels) + "]".repeat(levels))
const answer = (id, text) => ({ ...question(id, text), role: "assistant" })

/** Messages as the AI SDK and applications save them. */
const QUESTIONS = [
  (id) => question(id, id),
  (id) => ({ ...question(id, id), createdAt: "2020-01-01", metadata: { from: "phone" } }),
  (id) => ({ id, role: "user", parts: [{ ...PHOTO, url: "s3://b/1", providerMetadata: {} }] }),
  (id) => ({ id, role: "user", parts: [] }),
  (id) => question(`${id} é`, id),
]
const ANSWERS = [
  (id) => answer(id, id),
  (id) => answer("", id),
  (id) => ({ id, role: "assistant", parts: [] }),
  (id) => ({ id, role: "assistant", parts: [{ type: "data-tree", data: nested(100) }] }),
]

const rowsOf = async ({ name }) => (await app.call("list", [name.slice(0, -1)])).chats
const exportOf = async (chat) => ({ ...(await rowsOf(chat))[0], messages: await chat.load() })
const importInto = (chat, { messages, title, at }) => chat.call("add", messages, { title, at })

async function turn(chat, json, body) {
  const last = await chat.last()
  const request = { ...json, seen: last.end ?? null, body: { events: say("yes"), ...body } }
  const { run, detail } = await chat.post(request)
  assert.ok(run, detail)
  await becomes(async () => (await chat.last()).end, run)
}

/** `asked` is a question that a browser can name, and `any` a message with an id. */
const ACTIONS = {
  ask: (chat, { id }) => turn(chat, ask(id, id)),
  upload: (chat, { id }) =>
    turn(
      chat,
      { kind: "ask", message: { id, role: "user", parts: [PHOTO] } },
      { link: "gs://b/1" },
    ),
  regenerate: (chat, { asked }) => asked && turn(chat, { kind: "regenerate", id: asked.id }),
  "edit that keeps the files"(chat, { id, asked }) {
    if (!asked) return undefined
    const parts = [...asked.parts.filter(({ url }) => url), { type: "text", text: id }]
    return turn(chat, { kind: "edit", message: { ...asked, parts } })
  },
  async checkpoint(chat, { id }) {
    await turn(chat, ask(id, "x".repeat(50_000)))
    await turn(chat, { kind: "edit", message: question(id, id) })
  },
  remove: (chat, { any }) => any && chat.call("remove", any.id),
  rename: (chat, { id }) => chat.call("rename", id),
  "reset of the title": (chat) => chat.call("rename", null),
}

test("each export is imported as it is, and no repetition changes the chat", () =>
  checkCases("mover", IS_LONG ? 500 : 6, async ({ name, random, pick, steps }) => {
    const chat = app.chat(name)
    const messages = [0, 1, 2].flatMap((at) => [pick(QUESTIONS)(`q${at}`), pick(ANSWERS)(`a${at}`)])
    const exports = [{ messages, title: "Imported", at: 1 }]
    assert.equal(await importInto(chat, exports[0]), messages.length)
    assert.deepEqual(await exportOf(chat), { id: chat.id, ...exports[0] })

    for (let left = 3 + random(3); left > 0; left--) {
      const named = exports.at(-1).messages.filter(({ id }) => id)
      const asked = pick(named.filter(({ id, role }) => role === "user" && !id.includes(" ")))
      const kind = pick(Object.keys(ACTIONS))
      steps.push(kind)
      await ACTIONS[kind](chat, { id: `new${left}`, asked, any: pick(named) })
      const now = await exportOf(chat)
      // Removals can leave only messages without an id. `add` could not recognise their repetition.
      if (now.messages.length && now.messages.every(({ id }) => !id))
        return assert.rejects(importInto(chat, now), { code: "invalid_request" })
      for (const earlier of [exports[0], pick(exports), now])
        assert.equal(await importInto(chat, earlier), 0, "a message has returned")
      assert.deepEqual(await exportOf(chat), now)
      exports.push(now)
    }

    const last = exports.at(-1)
    const copy = app.chat(`${name}-copy`, chat.id)
    assert.equal(await importInto(copy, last), last.messages.length)
    if (last.messages.length) assert.deepEqual(await exportOf(copy), last)
  }))

test("a repetition sets the title that a failed addition to a listed chat has not set", async () => {
  const chat = app.chat("appender")
  await chat.turn("q", "one")
  const add = () => chat.call("add", [answer("job", "Done")], { title: "Appended" })
  void app.back.once("/appender/", isPost('"Appended"'), { status: 403, code: "x" })
  await assert.rejects(add(), { code: "forbidden" })
  await add()
  const { title, messages } = await exportOf(chat)
  assert.deepEqual([title, lines(messages)], ["Appended", ["one", "one", "Done"]])
})

test("an edit may keep a stored link, but cannot add another one", async () => {
  const chat = app.chat()
  const withLink = (url) => ({ id: "q", role: "user", parts: [{ ...PHOTO, url }] })
  await chat.call("add", [withLink("gs://b/own")])
  const edit = (url) => chat.post({ kind: "edit", message: withLink(url), body: { events: [] } })
  assert.deepEqual(
    [(await edit("gs://b/other")).status, (await edit("gs://b/own")).status],
    [400, 202],
  )
})

test("the model does not receive an imported answer without parts", async () => {
  const chat = app.chat()
  await chat.call("add", [question("q", "one"), { id: "a", role: "assistant", parts: [] }])
  await chat.turn("q2", "two")
  assert.deepEqual(lines(chat.model.calls[0].messages), ["one", "two"])
})

test("a number and its text name one chat", async () => {
  const chat = app.chat("counter", "42")
  await app.call("add", [["users", "counter", 42], [question("q", "one")], { title: "Plan" }])
  await chat.turn("q2", "two")
  const [{ id, title }, ...others] = await rowsOf(chat)
  assert.deepEqual([id, title, others], ["42", "Plan", []])
})

test("rows that 0.1.4 has stored under a number are read, erased and deleted", async () => {
  const chat = app.chat("numberer", "42")
  const table = `${app.streams}/users/numberer/.chats`
  const row = (type, value) => ({ type, key: 42, value, headers: { operation: "upsert" } })
  const rows = [row("chat", { title: "private", at: 1 }), row("title", { title: "Plan" })]
  await put(`${chat.stream}/history`, { from: 0, messages: [question("q", "private")] })
  await put(table, rows, { "Stream-Fold": "key" })
  assert.deepEqual(await rowsOf(chat), [{ id: "42", title: "Plan", at: 1 }])
  await chat.call("remove", "q")
  assert.doesNotMatch(await (await fetch(table)).text(), /private/)
  assert.deepEqual(await rowsOf(chat), [{ id: "42", title: "Plan", at: 1 }])
  await chat.call("delete")
  assert.deepEqual(await rowsOf(chat), [])
})

test("the stored sample with dropped ids and a run's metadata opens", async () => {
  const file = new URL("../../sdk/cases/chats/sample-dropped.json", import.meta.url)
  const sample = JSON.parse(readFileSync(file))
  const chat = app.chat()
  await put(`${chat.stream}/history`, sample.history)
  assert.equal(await chat.call("add", [question("removed", "private")]), 0)
  assert.deepEqual(await chat.load(), sample.history[0].messages)
  await chat.call("stop")
  await becomes(() => chat.model.ends.map(({ metadata }) => metadata), [sample.metadata])
})

test("the stored sample with an answer without parts opens", async () => {
  const file = new URL("../../sdk/cases/chats/sample-refused.json", import.meta.url)
  const sample = JSON.parse(readFileSync(file))
  const chat = app.chat()
  await put(`${chat.stream}/history`, sample.history)
  assert.deepEqual(await chat.load(), sample.messages)
})

test("the stored sample with an unexplained failure opens, and marks its question for the prompt", async () => {
  const file = new URL("../../sdk/cases/chats/sample-unexplained.json", import.meta.url)
  const sample = JSON.parse(readFileSync(file))
  const chat = app.chat()
  await put(`${chat.stream}/history`, sample.history)
  assert.deepEqual(await chat.load(), sample.messages)
  await chat.turn("q2", "two", { body: { events: say("ok") } })
  assert.deepEqual(chat.model.calls[0].messages[0].metadata, { isUnexplained: true })
})
