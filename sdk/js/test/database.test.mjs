// The option `history`, which keeps the messages in the application's database.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { AnswerError } from "streamkeeper/answers"
import { mergeAnswer } from "../dist/answers/merge.js"
import { ask, data, never, worker } from "./answers-kit.mjs"
import { Program, proxy } from "./kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())

/** A database with one chat. Each transaction first awaits `connect`. */
class Database {
  messages = []
  names = new Set()
  connect = () => {}

  load(name) {
    this.names.add(name)
    return structuredClone(this.messages)
  }

  async update(name, change) {
    await this.connect()
    this.messages = (await change(this.load(name))) ?? this.messages
  }
}

test("update, save, load and delete use the database, and not a stream", async () => {
  const history = new Database()
  const answers = worker(server, { history })
  const name = ["users", "ada", "own"]
  const answer = await ask(answers, { name })
  await answer.save([{ id: "a" }])
  const added = await answer.update((stored) => [...stored, { text: "\ud83d", none: undefined }])
  assert.deepEqual(added, [{ id: "a" }, { text: "\ufffd" }])
  assert.equal(await answer.update(() => null), null)
  await answer.finish()
  assert.deepEqual([await answers.load(name), await worker(server).load(name)], [added, []])
  await answers.delete(name)
  assert.deepEqual([history.messages, [...history.names], answers.errors], [[], [name], []])
  await assert.rejects(answers.load(["users", "ada/own"]), { code: "invalid_name" })
})

for (const method of ["update", "save"]) {
  for (const state of ["running", "finished"]) {
    test(`a late ${method} is dropped if its ${state} answer is replaced meanwhile`, async () => {
      const history = new Database()
      const answers = worker(server, { history })
      const old = await ask(answers)
      if (state === "finished") await old.finish()
      let late
      const release = await new Promise((isWaiting) => {
        history.connect = () => new Promise(isWaiting)
        late = method === "save" ? old.save(["old"]) : old.update(() => ["old"])
      })
      history.connect = () => {}
      const newer = await ask(worker(server, { history }), { name: old.name })
      await newer.update(() => ["new"])
      release()
      assert.deepEqual([(await late) ?? null, history.messages], [null, ["new"]])
      await newer.finish()
    })
  }
}

test("a stopped answer is saved", async () => {
  const history = new Database()
  const answers = worker(server, { history })
  const answer = await ask(answers)
  await answers.stop(answer.name)
  await answer.client.done
  assert.deepEqual([await answer.update(() => ["half"]), history.messages], [["half"], ["half"]])
})

test("an error of the database reaches the application, and the answer can be resumed", async () => {
  const history = new Database()
  const answers = worker(server, { history })
  const answer = await ask(answers)
  await answer.say("a")
  const error = new Error("the database is down")
  history.connect = () => Promise.reject(error)
  const isError = (thrown) => thrown === error
  await assert.rejects(answer.update(never), isError)
  const nextQuestion = ({ update }) => update(never)
  await assert.rejects(answers.keep(answer.name, nextQuestion), isError)
  await answer.say("b")
  await answer.finish()
  assert.deepEqual(await data(answers.resume(answer.name)), ["a", "b"])
  assert.deepEqual([await answers.status(answer.name), answers.errors], ["done", [error, error]])
})

test("no transaction begins while the server is down", async (context) => {
  const front = await proxy(context, server)
  const history = Object.assign(new Database(), { connect: never })
  const answer = await ask(worker(front, { history, retryTimeout: 0 }))
  await answer.finish()
  front.intercept = (_, response) => response.writeHead(503).end()
  await assert.rejects(answer.update(never), { code: "unavailable" })
})

test("`change` rejects with an AnswerError if the server fails during a transaction", async (context) => {
  const front = await proxy(context, server)
  let received
  async function update(_, change) {
    front.intercept = (_, response) => response.writeHead(503).end()
    await change([]).catch((error) => Promise.reject((received = error)))
  }
  const answer = await ask(worker(front, { history: { load: never, update }, retryTimeout: 0 }))
  await answer.finish()
  await assert.rejects(answer.update(never), (error) => error === received)
  assert.ok(received instanceof AnswerError)
})

test("a store that breaks its contract is refused", async () => {
  const rows = () => ({ rows: [] })
  const updates = [() => {}, (_, change) => void change([]), (_, change) => change(rows())]
  for (const update of updates) {
    const answers = worker(server, { history: { load: rows, update } })
    const answer = await ask(answers)
    await assert.rejects(answer.save(["a"]), { code: "invalid_option", message: /history\.update/ })
    await assert.rejects(answers.load("a"), { code: "invalid_option", message: /history\.load/ })
    await answer.finish()
  }
})

test("stored messages that are not objects are refused, and can be deleted", async () => {
  const history = new Database()
  const answers = worker(server, { history })
  const answer = await ask(answers)
  const error = { code: "invalid_option", message: /parse/ }
  for (const item of ['{"id":"q"}', null, [{ id: "q" }]]) {
    history.messages = [{ id: "first" }, item]
    await assert.rejects(answer.update(never), error)
    await assert.rejects(answers.load(answer.name), error)
  }
  await answer.finish()
  await answers.delete(answer.name)
  assert.deepEqual(history.messages, [])
})

const QUESTION = { id: "q", role: "user", parts: [{ type: "file" }, { type: "text", text: "?" }] }
const REPLY = { id: "a", role: "assistant", parts: [] }
const ALTERED = { ...QUESTION, parts: QUESTION.parts.slice(1) }

/** What the database returns after it has received the question, and whether that is an error. */
const RETURNED = {
  "its own ids": [[{ ...QUESTION, id: "1" }], true],
  "only text parts": [[ALTERED], true],
  "the parts as a string": [[{ ...QUESTION, parts: JSON.stringify(QUESTION.parts) }], true],
  "more members": [[{ createdAt: 1, ...QUESTION }], false],
  "a cleared chat": [[], false],
  "a cleared chat with a greeting": [[{ ...REPLY, id: "hello" }], false],
}

for (const [name, [returned, isError]] of Object.entries(RETURNED)) {
  test(`a database that returns ${name} is ${isError ? "" : "not "}reported`, async () => {
    const history = new Database()
    const answers = worker(server, { history })
    const answer = await ask(answers)
    await answer.update(() => [QUESTION])
    history.messages = returned
    await answer.update((stored) => mergeAnswer(stored, [QUESTION, REPLY]))
    await answer.finish()
    const reports = answers.errors.map(({ code, message }) => [code, /altered/.test(message)])
    assert.deepEqual(reports, isError ? [["invalid_option", true]] : [])
  })
}

test("an edit by the answer itself, or by a newer one, is not reported", async () => {
  const answers = worker(server, { history: new Database() })
  const old = await ask(answers)
  await old.update(() => [QUESTION])
  await old.save([ALTERED])
  await old.update(() => [QUESTION])
  const newer = await ask(answers, { name: old.name })
  await newer.update(() => [ALTERED])
  assert.equal(await old.update(never), null)
  await newer.finish()
  assert.deepEqual(answers.errors, [])
})
