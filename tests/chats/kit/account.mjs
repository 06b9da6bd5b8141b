// Takes one account from import to erasure, with the code of the operators' page.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { IS_LONG } from "../../../sdk/js/test/kit/index.mjs"
import { openTab } from "./tabs.mjs"
import { ask, becomes, has, lines, put, question, sees } from "./app.mjs"

const OPERATIONS = new URL("../../../docs/ai/chats-operations.md", import.meta.url)
const [EXPORT, IMPORT, ERASE] = readFileSync(OPERATIONS, "utf8").match(/(?<=```js\n).*?(?=```)/gs)
const AsyncFunction = (async () => {}).constructor

const USER = "leaver"
const SECRET = "text-of-the-leaver"
const CHATS = IS_LONG ? 200 : 10

const FILE = {
  type: "file",
  mediaType: "image/png",
  filename: `${SECRET}.png`,
  url: "data:image/png;base64,AAAA",
}

const importedChat = (at) => ({
  id: `c ${at}`,
  title: `${SECRET} title`,
  at,
  messages: [
    question("q", `${SECRET} ${at}`),
    { id: "a", role: "assistant", parts: [{ type: "text", text: SECRET }] },
  ],
})

/** Runs code of the operators' page. Its `chats` calls the functions of one worker. */
function operate(app, worker, code, variables) {
  const verbs = ["list", "load", "add", "erase"]
  const chats = Object.fromEntries(
    verbs.map((verb) => [verb, (...args) => app.call(verb, args, app.workers[worker])]),
  )
  const scope = { chats, user: USER, ...variables }
  return new AsyncFunction(...Object.keys(scope), code)(...Object.values(scope))
}

/** The newest call of `onEnd` for each run equals that run's end in the log. */
async function checkHook(chat, runs) {
  const records = await (await fetch(`${chat.stream}/history`)).json()
  const ends = records
    .filter(({ end, answers }) => end && !answers)
    .map(({ end: run, reply, how, messages }) => [
      run,
      { name: chat.name, run, reply, ending: how, message: messages[0] },
    ])
  assert.equal(ends.length, runs)
  const reported = () => chat.model.ends.map(({ metadata, ...end }) => [end.run, end])
  await becomes(() => new Map(reported()), new Map(ends))
}

/**
 * `first` and `second` are the numbers of two workers of `app`. The first one erases the account,
 * and reports `notErased`.
 */
export async function runAccount(t, app, store, { workers: [first, second], notErased }) {
  const exportBy = (worker) => operate(app, worker, `${EXPORT}return exported`)
  const neighbour = app.chat(`${USER}2`)
  await neighbour.turn("q", "neighbour")
  await put(`${app.streams}/users/${USER}/settings`, { theme: "dark" })

  // The two halves of the import overlap.
  const imported = Array.from({ length: CHATS }, (_, at) => importedChat(at))
  const [chat, deleted, running] = imported.slice(0, 3).map(({ id }) => app.chat(USER, id))
  await operate(app, second, IMPORT, { exported: imported.slice(0, CHATS / 2) })
  await operate(app, first, IMPORT, { exported: imported.slice(CHATS / 2 - 1) })
  await deleted.call("delete")

  // Each tab asks through its own worker.
  const tabs = [
    await openTab(t, chat, { worker: first }),
    await openTab(t, chat, { worker: second }),
  ]
  const history = [`${SECRET} 0`, SECRET]
  history.push(`${SECRET} #locate | found`, `${SECRET} [output-available] found`)
  tabs[0].ask(history.at(-2))
  await chat.shows(tabs, history)
  await app.call("rename", [chat.name, `${SECRET} plan`], app.workers[second])
  history.push("look", "look")
  tabs[1].ask("look", undefined, [FILE])
  await chat.shows(tabs, history)
  assert.deepEqual(tabs[0].state().messages.at(-2).parts[0], FILE)
  await checkHook(chat, 3)

  // The backup contains half of an answer. The restore undoes its rest, and a new title. This
  // answer omits the secret: its run may expire before the erasure, and a cluster cannot erase
  // deleted streams.
  const asked = "saved #wait undone"
  tabs[0].ask(asked)
  await sees(tabs[1], "saved")
  store.backUp()
  await chat.release()
  await chat.shows(tabs, [...history, asked, "saved undone"])
  await chat.call("rename", "Undone")
  await checkHook(chat, 4)
  await store.restore()
  for (const tab of tabs) await sees(tab, "saved")

  // The restored run has no writer. Its new end is reported again.
  await chat.call("stop")
  await chat.shows(tabs, [...history, asked, "saved"])
  assert.notEqual((await chat.last()).how, "done")
  await checkHook(chat, 4)

  const [exported, again] = await Promise.all([exportBy(first), exportBy(second)])
  const [used, ...unused] = exported
  assert.deepEqual([used.id, used.title], [chat.id, `${SECRET} plan`])
  assert.deepEqual(used.messages, tabs[1].state().messages)
  assert.deepEqual(unused, imported.slice(2).reverse())
  assert.deepEqual(again, exported)

  await running.post(ask("q2", `${SECRET} #wait`), { worker: second })
  await becomes(async () => lines(await running.load()).length, 4)
  assert.ok(store.contains(SECRET))
  const erasure = await operate(app, first, `${ERASE}return { deleted, notErased }`)
  assert.deepEqual(erasure, { deleted: CHATS - 1, notErased })
  for (const tab of tabs) await has(tab, "messages", [])
  const { streams } = await (await fetch(`${app.streams}/?prefix=users/${USER}/`)).json()
  assert.deepEqual([streams, await exportBy(second)], [[{ name: `users/${USER}/settings` }], []])
  assert.ok(!store.contains(SECRET), "a file still contains the account's text")
  assert.deepEqual(lines(await neighbour.load()), ["neighbour", "neighbour"])
}
