// Chats while workers, queues, providers, connections and the server fail.

import assert from "node:assert/strict"
import { test } from "node:test"
import { eventually } from "../../sdk/js/test/kit/index.mjs"
import { answered, keep, words } from "./kit/kept.mjs"
import { isPost } from "./kit/relay.mjs"
import { app } from "./kit/shared.mjs"
import { nodeTab, openTab } from "./kit/tabs.mjs"
import { ask, becomes, has, lines, sees } from "./kit/app.mjs"

const written = (chat, line) => becomes(async () => lines(await chat.load()).at(-1), line)
const isEnd = isPost('"how"')

test("a killed writer leaves its text: interrupted midway, and done if the run was closed", async (t) => {
  const [midway, closed] = [app.chat(), app.chat()]
  await midway.post(ask("q", "one #wait two"))
  await written(midway, "one")
  const held = app.back.hold(closed.path, isEnd)
  await closed.post(ask("q", "whole"))
  await held.arrival
  await app.workers[0].kill()
  await app.workers[0].start()
  assert.deepEqual(
    [lines(await closed.load()), (await closed.last()).how],
    [["whole", "whole"], "done"],
  )
  const tab = await openTab(t, midway, { profile: "quick" })
  await has(tab, "ending", "interrupted")
  await midway.turn("q2", "next")
  await midway.shows([tab], ["one #wait two", "one", "next", "next"])
})

test("a stop does not wait for the marker of a worker that died while it took a name", async (t) => {
  const chat = app.chat()
  await answered(chat)
  const isDeletion = ({ method, url }) => method === "DELETE" && url.endsWith(chat.path)
  const deletion = app.back.once(chat.path, isDeletion, async (request) => {
    await app.workers[0].kill()
    ;(await request.forward()).resume()
  })
  t.after(() => app.workers[0].start())
  const client = keep(chat, 0, { body: words("new") })
  await Promise.all([deletion, client.done])
  await becomes(async () => (await fetch(chat.stream, { method: "HEAD" })).status, 404)
  await chat.call("answers.stop")
  assert.deepEqual(await chat.streams(), [".next"])
})

test("a worker that shuts down ends its runs in the log", async () => {
  const chat = app.chat()
  await chat.post(ask("q", "one #wait two"))
  await written(chat, "one")
  await app.workers[0].kill("SIGTERM")
  const { how, messages } = await chat.last()
  await app.workers[0].start()
  assert.deepEqual([how, lines(messages)], ["interrupted", ["one"]])
})

test("a refused question stays on its page, and can be sent again", async (t) => {
  const chat = app.chat()
  const tab = await openTab(t, chat)
  tab.ask("mine", { refuse: true })
  await has(tab, "error", "refused")
  assert.equal(await chat.last(), undefined)
  await chat.post(ask("q", "one #wait"))
  await becomes(() => lines(tab.state().messages), ["one #wait", "one", "mine"])
  tab.regenerate()
  await has(tab, "error", "busy")
  await chat.release()
  await has(tab, "ending", "done")
  tab.regenerate()
  await chat.shows([tab], ["one #wait", "one", "mine", "mine"])
})

test("a tab withdraws its error if a question that it has given up is stored", async (t) => {
  const chat = app.chat()
  const tab = nodeTab(chat.url(), { retryTimeout: 0 })
  t.after(tab.close)
  await has(tab, "connection", "live")
  const held = app.back.hold(chat.path, ({ body }) => body.includes('"place"'))
  tab.ask("one")
  await held.arrival
  app.front.openFor(chat.path).find(isPost('"ask"')).cut()
  await has(tab, "error", "unavailable")
  held.release()
  await chat.shows([tab], ["one", "one"])
  await has(tab, "error", undefined)
})

test("a refusal of the provider keeps the earlier answer, and a retry repeats no tool", async (t) => {
  const chat = app.chat()
  const tab = await openTab(t, chat)
  const script = "#pay | #fail"
  tab.ask(script)
  await chat.shows([tab], [script, "[approval-requested]"])
  tab.regenerate({ status: 429 })
  await has(tab, "error", "The answer failed.")
  await chat.shows([tab], [script, "[approval-requested]"])
  tab.approve(true, { refuse: true })
  await has(tab, "error", "refused")
  for (const calls of [3, 4]) {
    tab.retry()
    await becomes(() => chat.model.calls.length, calls)
    await chat.shows([tab], [script, "[output-available]"])
    await has(tab, "ending", "failed")
  }
  assert.equal(chat.model.payments.length, 1)
})

test("one POST eleven times at two workers calls the model once", async () => {
  const chat = app.chat()
  const replies = await Promise.all(
    Array.from({ length: 11 }, (_, index) => chat.post(ask("q", "one"), { worker: index % 2 })),
  )
  assert.deepEqual(replies, Array(11).fill({ ...replies[0], status: 202 }))
  await chat.shows([], ["one", "one"])
  assert.equal(chat.model.calls.length, 1)
  const { streams } = await (await fetch(`${app.streams}/?prefix=users/${chat.path}/runs/`)).json()
  assert.equal(streams.length, 1)
})

test("the answer is in the log when the page sees its end", async (t) => {
  const chat = app.chat()
  const tab = await openTab(t, chat)
  for (let turn = 1; turn <= 10; turn++) {
    tab.ask(`word${turn}`)
    await has(tab, "finished", turn)
    assert.equal((await chat.last()).how, "done")
    assert.equal((await chat.load()).length, 2 * turn)
  }
})

test("a job that is late and delivered twice runs once", async (t) => {
  const chat = app.chat()
  const tab = await openTab(t, chat, { profile: "queue" })
  tab.ask("one", { model: "large" })
  await eventually("the job", () => chat.model.jobs.length)
  assert.deepEqual([lines(await chat.load()), tab.state().status], [["one"], "submitted"])
  const endings = await Promise.all(
    app.workers.map((worker) => app.call("write", chat.model.jobs, worker)),
  )
  assert.deepEqual(
    [...endings.sort(), await app.call("write", chat.model.jobs)],
    ["done", null, null],
  )
  await chat.shows([tab], ["one", "one"])
  assert.deepEqual(
    chat.model.calls.map(({ body }) => body),
    [{ model: "large" }],
  )
})

for (const [how, profile, body] of [
  ["stopped", "queue"],
  ["interrupted", "hasty"],
  ["failed", "queue", { status: 500 }],
]) {
  test(`a job does not run if its turn has ended as ${how}`, async (t) => {
    const chat = app.chat()
    const tab = await openTab(t, chat, { profile })
    tab.ask("one", body)
    await eventually("the job", () => chat.model.jobs.length)
    if (how === "stopped") assert.equal(await chat.call("stop"), true)
    await has(tab, "ending", how)
    assert.deepEqual([await app.call("write", chat.model.jobs), chat.model.calls], [null, []])
    await chat.shows([tab], ["one"])
  })
}

test("lost responses to the POST, the claim, the first append and the end lose nothing", async (t) => {
  const chat = app.chat()
  const tab = await openTab(t, chat)
  const faults = [
    app.front.once(chat.path, isPost('"ask"'), "lose"),
    app.back.once(`${chat.path}/runs/`, ({ method }) => method === "PUT", "lose"),
    ...['"place"', ": streamkeeper", '"how"'].map((text) =>
      app.back.once(chat.path, isPost(text), "lose"),
    ),
  ]
  tab.ask("#locate | found")
  await chat.shows([tab], ["#locate | found", "[output-available] found"])
  await Promise.all(faults)
  assert.deepEqual([chat.model.calls.length, tab.state().located], [2, 1])
})

test("each tab reports that the server is away, long before its worker gives up", async (t) => {
  const running = app.chat()
  const idle = app.chat()
  await idle.turn("q", "one")
  const followers = [await openTab(t, running), await openTab(t, running, { worker: 1 })]
  const tabs = [...followers, await openTab(t, idle), await openTab(t, app.chat())]
  tabs[0].ask("one #wait two")
  for (const tab of followers) await sees(tab, "one")
  await app.server.kill()
  try {
    // Writers and other requests of this profile give up only after 60 s.
    const connections = () => tabs.map((tab) => tab.state().connection)
    await becomes(connections, Array(4).fill("reconnecting"), 30_000)
  } finally {
    await app.server.start()
  }
  await running.release()
  await running.shows(followers, ["one #wait two", "one two"])
  for (const tab of tabs) await has(tab, "connection", "live")
})

test("an answer survives a restart of the server", async (t) => {
  const chat = app.chat()
  const tabs = [await openTab(t, chat), await openTab(t, chat, { worker: 1 })]
  tabs[0].ask("one #wait two")
  await sees(tabs[1], "one")
  await app.server.kill()
  await chat.release()
  const refusal = await chat.post(ask("q", "other"), { profile: "small" })
  await app.server.start()
  assert.deepEqual(
    [refusal.status, refusal.code, refusal.detail.includes("http")],
    [503, "unavailable", false],
  )
  await chat.shows(tabs, ["one #wait two", "one two"])
  await has(tabs[0], "ending", "done")
})

test("the late end of a deleted chat does not reach its successor", async (t) => {
  const chat = app.chat()
  const held = app.back.hold(chat.path, isEnd)
  await chat.post(ask("q", "old #quick"))
  await held.arrival
  await chat.call("delete")
  await chat.post(ask("q", "new2 #wait"))
  held.release()
  await eventually("the late end is answered", () => !app.back.openFor(chat.path).some(isEnd))
  await chat.release()
  await chat.shows([await openTab(t, chat)], ["new2 #wait", "new2"])
})

test("a worker of each language settles the runs of the other", async () => {
  app.workers[2] = await app.worker()
  const ends = []
  const events = [{ type: "data-a", data: "é😀" }, { type: "from-the-future" }]
  for (const [worker, settler] of [
    [0, 2],
    [2, 0],
  ]) {
    const chat = app.chat()
    const held = app.back.hold(chat.path, isEnd)
    await chat.post({ ...ask("q", "one"), body: { events } }, { worker })
    await held.arrival
    const messages = await app.call("load", [chat.name], app.workers[settler])
    ends.push([...messages[1].parts, ...(await chat.last()).unknown])
  }
  assert.deepEqual(ends, [events, events])
})

test("an approval during the run of another tab waits for its end, and a stop overtakes it", async (t) => {
  const chat = app.chat()
  const tab = await openTab(t, chat)
  const [script, history] = ["#pay #wait | paid", []]
  for (const [id, end, line] of [
    ["q1", () => chat.release(), "[output-available] paid"],
    ["q2", tab.stop, "[output-denied]"],
  ]) {
    await chat.post(ask(id, script))
    await sees(tab, "[approval-requested]")
    tab.approve(true)
    await has(tab, "status", "submitted")
    await end()
    history.push(script, line)
    await chat.shows([tab], history)
  }
  assert.equal(chat.model.payments.length, 1)
})
