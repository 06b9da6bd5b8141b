// Approvals and tool results of several devices, and output that must not be dropped.

import assert from "node:assert/strict"
import { test } from "node:test"
import { app } from "./kit/shared.mjs"
import { openTab } from "./kit/tabs.mjs"
import { ask, becomes, callOf, has, lines, put, question, say, sees } from "./kit/app.mjs"

const states = async (chat) => lines(await chat.load()).at(-1)

test("approvals of two devices add up, and a denial is final", async (t) => {
  const chat = app.chat()
  const tabs = [await openTab(t, chat), await openTab(t, chat, { worker: 1 })]
  const script = "#pay #pay | | done"
  tabs[0].ask(script)
  await chat.shows(tabs, [script, "[approval-requested] [approval-requested]"])
  tabs[0].approve(false)
  await chat.shows(tabs, [script, "[approval-responded] [approval-requested]"])
  const { end: seen, reply: id, answers } = await chat.last()
  const approval = { id, seen, answers: [{ ...answers[0], approved: true }] }
  for (const kind of ["answer", "continue"])
    assert.equal((await chat.post({ kind, ...approval })).code, "stale")
  tabs[1].approve(true)
  await chat.shows(tabs, [script, "[output-denied] [output-available] done"])
  assert.deepEqual([chat.model.payments.length, chat.model.calls.length], [1, 2])
})

test("by default, a page approves a call, but cannot give its result", async () => {
  const chat = app.chat()
  const { end: seen, reply: id, messages } = await chat.turn("q", "#pay | done")
  const { toolCallId } = messages[0].parts.at(-1)
  const post = (request, answer) =>
    chat.post({ id, seen, ...request, answers: [{ toolCallId, ...answer }] }, { profile: "plain" })
  async function checkRefused(answer) {
    for (const request of [{ kind: "continue" }, { kind: "answer" }, ask("next", "Next")]) {
      const { status, code, detail } = await post(request, answer)
      assert.deepEqual([status, code], [400, "invalid_request"])
      assert.match(detail, /`pay`.*`browser(Tools|_tools)`/)
    }
  }
  await checkRefused({ approved: true, result: { output: "paid" } })
  assert.equal((await post({ kind: "answer" }, { approved: true })).status, 200)
  await checkRefused({ errorText: "failed" })
  assert.equal((await post({ kind: "continue" }, { approved: true })).status, 202)
  await chat.shows([], ["#pay | done", "[output-available] done"])
  assert.equal(chat.model.payments.length, 1)
})

test("a page shows the error of a route that does not list its tool", async (t) => {
  const chat = app.chat()
  const tab = await openTab(t, chat, { profile: "plain" })
  tab.ask("#locate | done")
  await becomes(async () => /`locate`.*`browser(Tools|_tools)`/.test(tab.sdk.error?.message), true)
  assert.deepEqual([await states(chat), chat.model.calls.length], ["[input-available]", 1])
})

test("a job names the route's browser tools", async () => {
  const chat = app.chat()
  await chat.post(ask("q", "Hi"), { profile: "queue" })
  assert.deepEqual(chat.model.jobs[0].browserTools, ["locate", "sign", "tool"])
  await chat.call("stop")
})

test("an answer continues when another device answers its last call at the same time", async (t) => {
  const chat = app.chat()
  const tab = await openTab(t, chat)
  const script = "#locate #pay | | done"
  tab.ask(script)
  await becomes(() => states(chat), "[output-available] [approval-requested]")
  const { end: seen, reply: id, messages } = await chat.last()
  const answers = [{ toolCallId: messages[0].parts.at(-1).toolCallId, approved: true }]
  const refusal = await chat
    .post({ kind: "answer", id, seen, answers, body: { refuse: true } })
    .catch(() => "refused")
  assert.deepEqual([refusal, (await chat.last()).answers.length], ["refused", 1])
  assert.equal((await chat.post({ kind: "answer", id, seen, answers })).status, 200)
  await chat.shows([tab], [script, "[output-available] [output-available] done"])
})

test("`sendMessage()` means the last message after a question has carried a denial", async (t) => {
  const chat = app.chat()
  const tab = await openTab(t, chat)
  tab.ask("#pay #pay")
  await chat.shows([tab], ["#pay #pay", "[approval-requested] [approval-requested]"])
  tab.approve(false)
  await chat.shows([tab], ["#pay #pay", "[approval-responded] [approval-requested]"])
  const earlier = ["#pay #pay", "[output-denied] [output-denied]", "#locate | done"]
  tab.ask(earlier[2], { status: 500 })
  await chat.shows([tab], earlier)
  tab.retry()
  await chat.shows([tab], [...earlier, "[output-available] done"])
  assert.deepEqual([tab.state().error, tab.state().located], [undefined, 1])
})

test("a late result that would continue an earlier answer is refused with that cause", async (t) => {
  const chat = app.chat()
  const tab = await openTab(t, chat, { manual: true })
  tab.ask("#locate")
  await chat.shows([tab], ["#locate", "[input-available]"])
  const { toolCallId } = tab.state().messages[1].parts.at(-1)
  tab.ask("more")
  await chat.shows([tab], ["#locate", "[output-error]", "more", "more"])
  const messageId = tab.state().messages[1].id
  await tab.sdk.addToolOutput({ toolCallId, output: "late" })
  const call = { trigger: "submit-message", messageId, messages: tab.sdk.messages }
  await assert.rejects(tab.transport.sendMessages(call), /An earlier answer was continued/)
  assert.equal(chat.model.calls.length, 2)
})

for (const moment of ["during", "after"]) {
  test(`a result that arrives ${moment} the next answer is refused`, async (t) => {
    const chat = app.chat()
    const tab = await openTab(t, chat, { manual: true })
    tab.ask("#locate")
    await chat.shows([tab], ["#locate", "[input-available]"])
    const { toolCallId } = tab.state().messages[1].parts.at(-1)
    const giveResult = () => tab.sdk.addToolOutput({ toolCallId, output: "late" })
    const history = ["#locate", "[output-error]", "more #wait", "more"]
    tab.ask("more #wait")
    await sees(tab, "more")
    if (moment === "during") await giveResult()
    await chat.release()
    await chat.shows([tab], history)
    if (moment === "after") await giveResult()
    await becomes(() => tab.state().error, "stale")
    await chat.shows([tab], history)
    tab.ask("next")
    await chat.shows([tab], [...history, "next", "next"])
    assert.equal(tab.state().error, undefined)
  })
}

test("a refusal remains when the last result arrives from another device", async (t) => {
  const chat = app.chat()
  const chatOptions = { sendAutomaticallyWhen: undefined }
  const tab = await openTab(t, chat, { manual: true, chatOptions })
  tab.ask("#locate")
  await chat.shows([tab], ["#locate", "[input-available]"])
  tab.regenerate({ refuse: true })
  await has(tab, "error", "refused")
  const { end: seen, reply: id, messages } = await chat.last()
  const answers = [{ toolCallId: messages[0].parts.at(-1).toolCallId, output: "here" }]
  await chat.post({ kind: "answer", id, seen, answers })
  await chat.shows([tab], ["#locate", "[output-available]"])
  assert.equal(tab.state().error, "refused")
})

test("a refused edit keeps its text, and `regenerate` sends it again", async (t) => {
  const chat = app.chat()
  await chat.turn("q", "one")
  const tab = await openTab(t, chat)
  await chat.shows([tab], ["one", "one"])
  tab.edit(0, "two", { refuse: true })
  await has(tab, "error", "refused")
  await becomes(() => lines(tab.state().messages), ["one", "one", "two"])
  tab.regenerate()
  await chat.shows([tab], ["two", "two"])
  assert.equal((await chat.load())[0].id, "q")
})

test("a refused edit cannot drop the turns that have come since, but a new edit can", async (t) => {
  const chat = app.chat()
  await chat.turn("q", "one")
  const tab = await openTab(t, chat)
  await chat.shows([tab], ["one", "one"])
  tab.edit(0, "edited", { refuse: true })
  await has(tab, "error", "refused")
  await chat.turn("q2", "two")
  const shown = ["one", "one", "two", "two", "edited"]
  for (let attempt = 0; attempt < 2; attempt++) {
    await becomes(() => lines(tab.state().messages), shown)
    await tab.sdk.regenerate()
    assert.equal(tab.state().error, "stale")
  }
  assert.deepEqual(lines(await chat.load()), shown.slice(0, -1))
  tab.edit(0, "edited")
  await chat.shows([tab], ["edited", "edited"])
})

test("a refused edit cannot drop the messages that the application has added since", async (t) => {
  const chat = app.chat()
  await chat.turn("q", "one")
  const tab = await openTab(t, chat)
  await chat.shows([tab], ["one", "one"])
  tab.edit(0, "edited", { refuse: true })
  await has(tab, "error", "refused")
  await chat.call("add", [
    { id: "job", role: "assistant", parts: [{ type: "text", text: "Done" }] },
  ])
  await becomes(() => lines(tab.state().messages), ["one", "one", "Done", "edited"])
  await tab.sdk.regenerate()
  assert.equal(tab.state().error, "stale")
  assert.deepEqual(lines(await chat.load()), ["one", "one", "Done"])
  tab.edit(0, "edited")
  await chat.shows([tab], ["edited", "edited"])
})

test("a refused question that the page removes does not return", async (t) => {
  const chat = app.chat()
  const tab = await openTab(t, chat)
  const refused = (text) => tab.sdk.sendMessage({ text }, { body: { refuse: true } })
  const removeLast = () => (tab.sdk.messages = tab.sdk.messages.slice(0, -1))
  await refused("kept")
  await refused("removed before a request")
  removeLast()
  await refused("removed before an update")
  assert.deepEqual(lines(tab.state().messages), ["kept", "removed before an update"])
  removeLast()
  await chat.turn("q", "one")
  await becomes(() => lines(tab.state().messages), ["one", "one", "kept"])
})

test("a regeneration that fails before it has content keeps the old answer", async () => {
  const chat = app.chat()
  const { end: seen } = await chat.turn("q", "one")
  const events = [
    { type: "custom", kind: "provider.start" },
    { type: "data-status", data: "thinking" },
    { type: "reasoning-start", id: "r" },
    { type: "reasoning-delta", id: "r", delta: "Hm" },
    { type: "error", errorText: "Overloaded" },
  ]
  const last = await chat.turn("q", "", { kind: "regenerate", id: "q", seen, body: { events } })
  assert.deepEqual([last.how, lines(await chat.load())], ["failed", ["one", "one"]])
})

const TOKENS = [
  "It costs",
  " 42",
  ' "euros"',
  '"yes"',
  "true",
  "null",
  "  ",
  "a\nb",
  "\n",
  "{}",
  "é😀",
]
const dataOf = (token) => `data: ${token.replaceAll("\n", "\ndata: ")}`

for (const [framing, eventOf] of Object.entries({
  "data lines": (token) => `${dataOf(token)}\n\n`,
  "named events with CRLF": (token) =>
    `event: token\nid: 1\n${dataOf(token)}\n\n`.replace(/\n/g, "\r\n"),
  "JSON strings": (token) => `data: ${JSON.stringify(token)}\n\n`,
})) {
  test(`plain text in ${framing} is stored exactly`, async () => {
    const chat = app.chat()
    const last = await textTurn(chat, `${TOKENS.map(eventOf).join("")}data: [DONE]\n\n`)
    assert.deepEqual([last.how, last.messages[0].content], ["done", TOKENS.join("")])
  })
}

async function textTurn(chat, raw) {
  const message = { id: "q", role: "user", content: "Hi" }
  const { run } = await chat.post({ kind: "ask", message, body: { raw } }, { profile: "text" })
  await becomes(async () => (await chat.last()).end, run)
  return chat.last()
}

test("output that does not fit fails an empty answer, and is reported otherwise", async () => {
  const reports = () => app.workers[0].log.split("do not fit the chat's format").length
  const before = reports()
  const unframed = await textTurn(app.chat(), "Hello\n\n")
  const partly = await textTurn(app.chat(), "data: one\ntwo\n\n")
  const events = [
    { type: "start" },
    { type: "text-delta", id: "t", delta: "Hi" },
    { type: "finish" },
  ]
  const unopened = await app.chat().turn("q", "one", { body: { events } })
  assert.deepEqual([unframed.how, partly.how, unopened.how], ["failed", "done", "failed"])
  await becomes(() => reports() >= before + 3, true)
})

test("a stop keeps what a tool has shown, and the model learns that it is incomplete", async () => {
  const chat = app.chat()
  const events = [
    ...callOf("report"),
    { type: "tool-output-available", toolCallId: "report", output: "So far", preliminary: true },
    { type: "tool-input-start", toolCallId: "write", toolName: "tool" },
    { type: "tool-input-delta", toolCallId: "write", inputTextDelta: '{"text":"Chapter o' },
    { type: "abort" },
  ]
  const [report, write] = (await chat.turn("q", "one", { body: { events } })).messages[0].parts
  assert.deepEqual([report.output, write.input], ["So far", { text: "Chapter o" }])
  await chat.turn("q2", "two", { body: { events: say("ok") } })
  assert.match(chat.model.calls[1].messages[1].parts[0].errorText, /interrupted.*So far/)
})

test("a history with a gap is reported, and can be deleted", async () => {
  for (const damage of [{ "Stream-Earliest-Offset": "now-2" }, { "Stream-Erase": "message:2" }]) {
    const chat = app.chat()
    const turn = (run) => ({ run, key: run, kind: "edit", reply: run, place: 1, from: 0 })
    const end = (run) => ({ end: run, how: "done", from: 1, messages: [question(run, "answer")] })
    await put(`${chat.stream}/history`, [
      { ...turn("r1"), messages: [question("q", "edited away")] },
      end("r1"),
      ...("Stream-Erase" in damage ? [{ ...turn("r2"), messages: [question("q", "new")] }] : []),
      end("r2"),
    ])
    await fetch(`${chat.stream}/history`, { method: "PATCH", headers: damage })
    await assert.rejects(chat.load(), { code: "refused" })
    const refusals = [await chat.post(ask("q2", "more")), await (await fetch(chat.url())).json()]
    for (const { code, reason } of refusals)
      assert.deepEqual([code, reason], ["storage_refused", "gap"])
    await chat.call("delete")
    assert.deepEqual(await chat.streams(), [])
  }
})

test("a removal does not enter a saved chat into the list", async () => {
  const listed = app.chat("saver")
  const unlisted = app.chat("saver")
  await listed.turn("q", "listed")
  await put(`${unlisted.stream}/history`, {
    from: 0,
    messages: [question("q", "a"), question("r", "b")],
  })
  assert.equal(await unlisted.call("remove", "r"), true)
  const { chats } = await app.call("list", [["users", "saver"]])
  assert.deepEqual(
    chats.map(({ id }) => id),
    [listed.id],
  )
})

const QUEUE = { chatOptions: { experimental_queue: true } }

test("a queued question waits for its tab's answer, and another tab's is refused", async (t) => {
  const chat = app.chat()
  const tabs = [await openTab(t, chat, QUEUE), await openTab(t, chat, QUEUE)]
  tabs[0].ask("one #wait two")
  await sees(tabs[1], "one")
  await tabs[0].sdk.sendMessage({ text: "next" })
  tabs[1].ask("other")
  await becomes(tabs[1].takeRefusal, "busy")
  await chat.release()
  await chat.shows([tabs[0]], ["one #wait two", "one two", "next", "next"])
})

test("a stop pauses the queue until the user sends again", async (t) => {
  const chat = app.chat()
  const tab = await openTab(t, chat, QUEUE)
  const asked = tab.sdk.sendMessage({ text: "one #wait two" })
  await sees(tab, "one")
  await tab.sdk.sendMessage({ text: "next" })
  await tab.stop()
  await asked
  assert.equal(tab.sdk.experimental_queuedMessages.length, 1)
  tab.ask("last")
  await chat.shows([tab], ["one #wait two", "one", "next", "next", "last", "last"])
})
