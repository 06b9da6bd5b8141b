// The cost of a chat follows its size, and not its past.

import assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import { test } from "node:test"
import { connectChat } from "streamkeeper/chats/client"
import { nodeTab } from "./kit/tabs.mjs"
import { app } from "./kit/shared.mjs"
import { becomes, callOf, lines, question, say } from "./kit/app.mjs"

const sizeOf = (messages) => JSON.stringify(messages).length

async function assertCompact(chat) {
  const limit = 3 * sizeOf(await chat.load()) + 64_000
  await becomes(async () => Math.max(await chat.bytes(), limit), limit, 10_000)
}

async function follow(t, url) {
  const client = connectChat(url)
  t.after(client.subscribe(() => {}))
  await becomes(() => client.getState().connection, "live")
  return client
}

/** Gives the result of each call, and answers with the next call. */
async function takeSteps(client, steps) {
  const isReady = (step) => {
    const { status, messages } = client.getState()
    return status === "ready" && messages.at(-1)?.parts.at(-1).toolCallId === `c${step}`
  }
  await client.ask({ id: "q", parts: [{ type: "text", text: "go" }] }, { events: callOf("c0") })
  for (let step = 0; step <= steps; step++) {
    await becomes(() => isReady(step), true)
    if (step === steps) return
    const answers = [{ toolCallId: `c${step}`, output: `${step} `.padEnd(5000, "x") }]
    await client.continue(answers, { events: callOf(`c${step + 1}`) })
  }
}

/** Stores a chat of many turns without a worker. */
async function seed(chat, turns, text) {
  for (let start = 0; start < turns; start += 100) {
    const records = Array.from({ length: Math.min(100, turns - start) }, (_, index) => {
      const from = start + index
      return { from, messages: [question(`q${from}`, `text-${from}-${text}`)] }
    })
    const init = { headers: { "Content-Type": "application/json" }, body: JSON.stringify(records) }
    await fetch(`${chat.stream}/history`, { ...init, method: start ? "POST" : "PUT" })
  }
}

test("40 steps of a browser's tool keep the log and the tab's traffic in proportion", async (t) => {
  const chat = app.chat()
  const client = await follow(t, chat.url())
  await takeSteps(client, 40)
  const messages = await chat.load()
  assert.deepEqual(client.getState().messages, messages)
  await assertCompact(chat)
  const traffic = app.front.bytesOf(chat.path)
  assert.ok(traffic < 5 * sizeOf(messages), `${traffic} bytes`)
})

test("removals and an edit that drops large messages shorten the log", async () => {
  const chat = app.chat()
  await seed(chat, 30, "x".repeat(5000))
  for (let index = 5; index < 15; index++) await chat.call("remove", `q${index}`)
  await assertCompact(chat)
  await chat.turn("q0", "small", { kind: "edit" })
  await assertCompact(chat)
  assert.deepEqual(lines(await chat.load()), ["small", "small"])
})

test("a question at 1,000 turns reads only the new records, and never a removed message", async () => {
  const chat = app.chat()
  const body = { events: say("ok") }
  await seed(chat, 1000, "x".repeat(500))
  await chat.turn("first", "one", { body })
  app.back.requests.length = 0
  await chat.turn("second", "two", { body })
  assert.ok(app.back.bytesOf(chat.path) < 50_000)
  // The other worker removes it.
  await chat.call("remove", "q7")
  await chat.turn("third", "three", { body })
  const prompt = chat.model.calls.at(-1).messages
  assert.deepEqual([prompt.length, prompt.some(({ id }) => id === "q7")], [1004, false])
})

test("a tab opens a long chat with its newest messages, and loads earlier ones", async (t) => {
  const chat = app.chat()
  await seed(chat, 1000, "x".repeat(500))
  const tab = nodeTab(chat.url(), { newest: 20 })
  t.after(tab.close)
  const showsLast = async (count) => {
    const stored = (await chat.load()).slice(-count)
    await becomes(() => [tab.state().messages, tab.state().status], [stored, "ready"])
  }
  await showsLast(20)
  tab.ask("one #wait")
  await becomes(() => tab.state().status, "streaming")
  await tab.transport.loadEarlier()
  await chat.release()
  await becomes(async () => (await chat.last()).how, "done")
  await showsLast(42)
  assert.equal(chat.model.calls[0].messages.length, 1001)
  assert.ok(app.front.bytesOf(chat.path) < 100_000)
  // Another tab edits a question that this tab has not loaded.
  await chat.turn("q5", "edited", { kind: "edit", seen: (await chat.last()).end })
  await showsLast(2)
  await tab.transport.loadEarlier()
  await showsLast(7)
  assert.equal(tab.transport.getState().hasEarlier, false)
})

test("`regenerate` finds a question that a tab with `newest` has not loaded", async (t) => {
  const chat = app.chat()
  const first = await chat.turn("q", "one")
  const client = connectChat(chat.url(), { newest: 1 })
  t.after(client.subscribe(() => {}))
  await becomes(() => client.getState().messages.map(({ id }) => id), [first.reply])
  await client.regenerate()
  await becomes(async () => (await chat.last()).how, "done")
  assert.notEqual((await chat.last()).end, first.end)
  await becomes(() => client.getState().messages, await chat.load())
})

test("an open tab with `newest` receives little of a removal or an import", async (t) => {
  const chat = app.chat()
  await seed(chat, 2000, "x".repeat(300))
  const tab = nodeTab(chat.url(), { newest: 20 })
  t.after(tab.close)
  async function showsLast(count) {
    const stored = (await chat.load()).slice(-count)
    await becomes(() => tab.state().messages, stored)
  }
  await showsLast(20)
  await tab.transport.loadEarlier()
  // The earlier messages that the tab has loaded remain.
  await chat.call("remove", "q1990")
  await showsLast(39)
  await chat.call("remove", "q3")
  await showsLast(20)
  const imported = Array.from({ length: 500 }, (_, index) => question(`i${index}`, "x".repeat(300)))
  await chat.call("add", imported)
  await showsLast(20)
  await tab.transport.loadEarlier()
  tab.ask("one")
  await becomes(async () => (await chat.last()).how, "done")
  await showsLast(42)
  assert.ok(app.front.bytesOf(chat.path) < 100_000, `${app.front.bytesOf(chat.path)} bytes`)
})

test("a chat that is larger than --max-body takes turns, and loses a recent message", async () => {
  const chat = app.chat()
  await seed(chat, 200, "x".repeat(6000))
  await chat.turn("secret", "large-chat-secret", { body: { events: say("ok") } })
  assert.equal(await chat.call("remove", "secret"), true)
  await assert.rejects(chat.call("remove", "q0"), { code: "refused" })
  await chat.turn("next", "next", { body: { events: say("fine") } })
  assert.deepEqual(lines(await chat.load()).slice(200), ["ok", "next", "fine"])
  assert.equal(spawnSync("grep", ["-raq", "large-chat-secret", app.server.data]).status, 1)
})
