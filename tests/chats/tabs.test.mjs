// Several tabs of one chat in Chromium, at two workers.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { after, test } from "node:test"
import { eventually } from "../../sdk/js/test/kit/index.mjs"
import { launch, serveTabs } from "./kit/browser.mjs"
import { app } from "./kit/shared.mjs"
import { becomes, has, lines, sees } from "./kit/app.mjs"

// The first tab starts the browser: the runner would not wait for a file that awaits it here.
let browser, opener
const open = async (...given) =>
  (await (opener ??= launch().then((it) => serveTabs(app, (browser = it)))))(...given)
after(() => browser?.close())

async function twoTabs(t, options) {
  const chat = app.chat()
  return [
    chat,
    ...(await Promise.all([0, 1].map((worker) => open(t, chat, { worker, ...options })))),
  ]
}

/** Delays the next POST of a kind to a worker. */
function hold(chat, kind, worker) {
  const matches = ({ body, url }) =>
    body.includes(`"kind":"${kind}"`) && url.includes(`worker=${worker}`)
  return app.front.hold(chat.path, matches)
}

/** Lets both tabs act on the same state. The request of the first one wins. */
async function race(chat, kind, first, second) {
  const calls = chat.model.calls.length
  const held = hold(chat, kind, 1)
  await second()
  await held.arrival
  await first()
  await eventually("the first is accepted", () => chat.model.calls.length > calls)
  held.release()
}

test("an idle tab shows a question and its answer once, also when its worker is killed", async (t) => {
  const [chat, a, b] = await twoTabs(t)
  await a.ask("one #wait two #wait three")
  await sees(b, "one")
  await has(b, "status", "streaming")
  await app.workers[1].kill()
  await has(b, "connection", "reconnecting")
  await chat.release()
  await app.workers[1].start()
  await sees(b, "one two")
  await chat.release()
  await chat.shows([a, b], ["one #wait two #wait three", "one two three"])
  assert.deepEqual([(await a.state()).finished, (await b.state()).finished], [1, 0])
})

test("a hidden tab disconnects; when it is stale it may ask, but neither edit nor regenerate", async (t) => {
  const [chat, a, b] = await twoTabs(t)
  const history = []
  async function askFrom(tab, text) {
    await tab.ask(text)
    history.push(text, text)
    await chat.shows([tab], history)
  }
  await askFrom(b, "first")
  await b.setVisibility("hidden")
  for (const act of [() => b.edit(0, "edited"), () => b.regenerate(), null]) {
    await has(b, "connection", "paused")
    await becomes(() => chat.connections().length, 1)
    await askFrom(a, `more${history.length}`)
    if (act) await act().then(() => has(b, "error", "stale"))
  }
  await askFrom(b, "late")
  assert.deepEqual(lines(chat.model.calls.at(-1).messages), history.slice(0, -1))
  await askFrom(a, "last")
  await b.setVisibility("visible")
  await chat.shows([a, b], history)
})

test("the first approval wins: an equal one joins it, and a denial is stale", async (t) => {
  const [chat, a, b] = await twoTabs(t)
  const history = []
  for (const approved of [true, false]) {
    await a.ask("#pay | paid")
    await chat.shows([a, b], [...history, "#pay | paid", "[approval-requested]"])
    await race(
      chat,
      "continue",
      () => a.approve(true),
      () => b.approve(approved),
    )
    history.push("#pay | paid", "[output-available] paid")
    await chat.shows([a, b], history)
    await has(b, "error", approved ? undefined : "stale")
  }
  assert.deepEqual([chat.model.payments.length, chat.model.calls.length], [2, 4])
})

test("a tool of the browser runs only in the asking tab, also after a reload before the call", async (t) => {
  const [chat, a, b] = await twoTabs(t)
  await a.ask("#locate | found")
  const first = ["#locate | found", "[output-available] found"]
  await chat.shows([a, b], first)
  await has(a, "located", 1)
  await a.ask("so #wait #locate | again")
  await sees(a, "so")
  await a.reload()
  await chat.release()
  await chat.shows([a, b], [...first, "so #wait #locate | again", "so [output-available] again"])
  assert.deepEqual(
    [(await a.state()).located, (await b.state()).located, chat.model.calls.length],
    [1, 0, 4],
  )
})

test("two results of one call make one continuation", async (t) => {
  const [chat, a, b] = await twoTabs(t, { manual: true })
  await a.ask("#locate | found")
  await chat.shows([a, b], ["#locate | found", "[input-available]"])
  await race(
    chat,
    "continue",
    () => a.locate("a"),
    () => b.locate("b"),
  )
  await chat.shows([a, b], ["#locate | found", "[output-available] found"])
  assert.deepEqual([(await chat.load())[1].parts[1].output, chat.model.calls.length], ["a", 2])
})

test("an unmount and reloads keep a continued message whole, and repeat no callback", async (t) => {
  const chat = app.chat()
  const a = await open(t, chat)
  const script = "so #locate | #pay | one #wait two"
  await a.ask(script)
  await sees(a, "so [output-available] [approval-requested]")
  await a.approve(true)
  await sees(a, "so [output-available] [output-available] one")
  await a.mount(false)
  await becomes(() => chat.connections().length, 0)
  await a.reload()
  await sees(a, "so [output-available] [output-available] one")
  await chat.release()
  for (const isReloaded of [false, true]) {
    if (isReloaded) await a.reload()
    await chat.shows([a], [script, "so [output-available] [output-available] one two"])
    assert.deepEqual([(await a.state()).located, (await a.state()).finished], [0, 0])
  }
  assert.deepEqual([chat.model.aborted, chat.model.calls.length], [0, 3])
})

test("nothing restarts after a stop around a tool, and the chat continues", async (t) => {
  const [chat, a, b] = await twoTabs(t)
  const history = []
  for (const [script, before, stopped] of [
    ["#slow", "[input-available]", "[output-error]"],
    ["#quick | #wait", "[output-available]", "[output-available]"],
    ["#locate | never", "[input-available]", "[output-error]"],
  ]) {
    const gap = script.startsWith("#locate") && hold(chat, "continue", 0)
    await a.ask(script)
    await (gap ? gap.arrival : eventually("the model waits", () => chat.model.waiting.pop()))
    await sees(b, before)
    assert.equal(await b.stop(), true)
    if (gap) gap.release()
    history.push(script, stopped)
    await chat.shows([a, b], history)
    await Promise.all([
      has(a, "ending", "stopped"),
      has(b, "ending", "stopped"),
      has(a, "error", undefined),
    ])
  }
  await a.ask("#pay")
  await chat.shows([a, b], [...history, "#pay", "[approval-requested]"])
  await b.ask("next")
  await chat.shows([a, b], [...history, "#pay", "[output-denied]", "next", "next"])
  assert.deepEqual([chat.model.calls.length, chat.model.payments], [6, []])
})

test("a stop before the first token, or before the question arrives, keeps the question", async (t) => {
  const chat = app.chat()
  const a = await open(t, chat)
  await a.ask("#wait one")
  await eventually("the model waits", () => chat.model.waiting.length)
  assert.equal(await a.stop(), true)
  await chat.shows([a], ["#wait one"])
  const held = hold(chat, "ask", 0)
  await a.ask("#wait two")
  await held.arrival
  const stopped = a.stop()
  await a.state()
  held.release()
  assert.equal(await stopped, true)
  await chat.shows([a], ["#wait one", "#wait two"])
  await eventually("each call is aborted", () => chat.model.aborted === chat.model.calls.length)
})

test("a regeneration in two tabs is one run, and an edit reaches both", async (t) => {
  const [chat, a, b] = await twoTabs(t)
  const { reply } = await chat.turn("q", "one")
  await chat.shows([a, b], ["one", "one"])
  await race(
    chat,
    "regenerate",
    () => a.regenerate(),
    () => b.regenerate(),
  )
  await chat.shows([a, b], ["one", "one"])
  assert.notEqual((await chat.load())[1].id, reply)
  await b.edit(0, "two")
  await chat.shows([a, b], ["two", "two"])
  assert.deepEqual(
    chat.model.calls.map(({ kind, messages }) => [kind, ...lines(messages)]),
    [
      ["ask", "one"],
      ["regenerate", "one"],
      ["edit", "two"],
    ],
  )
})

test("a silent connection is replaced", async (t) => {
  const chat = app.chat()
  const a = await open(t, chat, { profile: "beating" })
  for (const connection of chat.connections()) connection.isMuted = true
  await chat.turn("q", "one")
  await chat.shows([a], ["one", "one"])
})

test("ten visible tabs over HTTP/1.1 do not block each other", async (t) => {
  const chat = app.chat()
  const tabs = []
  while (tabs.length < 10) tabs.push(await open(t, chat))
  await tabs[9].ask("#locate | one #wait two")
  for (const tab of tabs) await sees(tab, "[output-available] one")
  assert.ok(chat.connections().filter(({ url }) => !url.includes("live=false")).length <= 3)
  await chat.release()
  await chat.shows(tabs, ["#locate | one #wait two", "[output-available] one two"])
})

test("a page without a bundler loads the client as an ES module", async (t) => {
  const text = readFileSync(new URL(import.meta.resolve("streamkeeper/chats/client.mjs")), "utf8")
  const chat = app.chat()
  const tab = await open(t, chat)
  app.front.files["/client.mjs"] = { type: "text/javascript", text }
  const page = await browser.newPage()
  t.after(() => page.close())
  await page.goto(app.front.url)
  await page.evaluate(async (url) => {
    const { connectChat } = await import("/client.mjs")
    await connectChat(url).ask({ parts: [{ type: "text", text: "one" }] })
  }, chat.url())
  await chat.shows([tab], ["one", "one"])
})

test("a question during the tab's own answer shows its refusal until it is sent again", async (t) => {
  const chat = app.chat()
  const tab = await open(t, chat)
  await tab.ask("one #wait two")
  await sees(tab, "one")
  await tab.ask("early")
  await has(tab, "error", "busy")
  await chat.release()
  await has(tab, "ending", "done")
  const { messages, error } = await tab.state()
  assert.deepEqual([lines(messages), error], [["one #wait two", "one two", "early"], "busy"])
  await tab.regenerate()
  await chat.shows([tab], ["one #wait two", "one two", "early", "early"])
  await has(tab, "error", undefined)
})
