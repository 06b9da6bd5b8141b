// Restarts of the server in the middle of answers and chats. The offsets of a stream begin a new
// epoch with its first append after each restart, which no writer, reader or cache may notice.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { Program, eventually } from "../../sdk/js/test/kit/index.mjs"
import { ChatApp, ask, becomes, lines, question } from "./kit/app.mjs"
import { answered, keep, resume, words } from "./kit/kept.mjs"
import { openTab } from "./kit/tabs.mjs"

const app = await new ChatApp().start("--page-size", "1KiB")
after(() => Program.endAll())

async function restart() {
  await app.server.kill()
  await app.server.start()
}

test("an answer, its readers and their event ids continue across restarts", async () => {
  const chat = app.chat()
  const writer = keep(chat, 0, { body: words("one", null, "two", null, "three"), saves: "first" })
  await writer.sees("data: one")
  const readers = [writer, resume(chat, 0), resume(chat, 1)]
  for (const word of ["one", "two"]) {
    await Promise.all(readers.map((reader) => reader.sees(`data: ${word}`)))
    await restart()
    await chat.release()
  }
  for (const reader of readers) assert.equal(await reader.done, "one two three")

  await restart()
  const [, id] = /^id: (.*)$/m.exec(writer.text)
  assert.equal(await resume(chat, 1, { "Last-Event-ID": id }).done, "two three")
  assert.equal(await keep(chat, 1, { body: words("next"), saves: "second" }).done, "next")
  assert.deepEqual(await chat.call("answers.load"), ["first", "second"])
})

test("a stop after a restart reaches a silent answer, its hook, and a waiting question", async () => {
  const [silent, hooked, waiting] = [app.chat(), app.chat(), app.chat()]
  await answered(waiting)
  const clients = [
    keep(silent, 0, { body: words("one", null) }),
    keep(hooked, 0, { body: words("one", null), hook: true }),
    keep(waiting, 0, { body: words(null, "one") }),
  ]
  await Promise.all(clients.slice(0, 2).map((client) => client.sees("data: one")))
  await eventually("the question waits", () => waiting.model.waiting.length)
  await restart()
  for (const chat of [silent, hooked, waiting]) await chat.call("answers.stop")
  assert.deepEqual(await Promise.all(clients.map(({ done }) => done)), [
    "one [stopped]",
    "one [stopped]",
    "[stopped]",
  ])
  assert.deepEqual(await hooked.call("answers.load"), ["stopped"])
})

test("a chat, its tabs, its checkpoints, its removals and its list continue across restarts", async (t) => {
  const chat = app.chat("restarted")
  const tabs = [await openTab(t, chat), await openTab(t, chat, { worker: 1 })]
  const others = [app.chat("restarted"), app.chat("restarted")]
  await chat.turn("q1", "first")
  for (const other of others) {
    await restart()
    await other.turn("q", "other")
  }

  // The end of this turn is a checkpoint, whose trim names an offset from before the restart.
  await chat.call("add", [question("large", "x".repeat(40_000))])
  const { run } = await chat.post({
    kind: "edit",
    seen: (await chat.last()).end,
    message: question("large", "y #wait z"),
  })
  await eventually("the model waits", () => chat.model.waiting.length)
  await restart()
  await chat.release()
  await becomes(async () => (await chat.last()).end, run)
  await becomes(async () => (await chat.bytes()) < 40_000, true)

  await restart()
  const { reply } = await chat.last()
  for (const id of [reply, "large"]) assert.equal(await chat.call("remove", id), true)
  await restart()
  await chat.post(ask("q2", "second"))
  await chat.shows(tabs, ["first", "first", "second", "second"])

  await others[0].call("delete")
  const { chats } = await app.call("list", [["users", "restarted"]])
  assert.deepEqual(
    chats.map(({ id }) => id),
    [chat.id, others[1].id],
  )
  assert.deepEqual(lines(await others[1].load()), ["other", "other"])
})
