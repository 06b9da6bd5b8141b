// The routes of `keep` with each database of the guides.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { once } from "node:events"
import { cpSync, readFileSync, symlinkSync, writeFileSync } from "node:fs"
import { createRequire } from "node:module"
import { join } from "node:path"
import { describe, test } from "node:test"
import { promisify } from "node:util"
import { Program, eventually, newFolder } from "../../../sdk/js/test/kit/index.mjs"
import { startPostgres } from "../../../sdk/suite/kit/postgres.js"
import { Chat, blockOf, modelFile, question, words } from "./kit.mjs"

const root = join(import.meta.dirname, "../../..")
const installed = createRequire(join(import.meta.dirname, "apps/package.json"))
const python = process.env.STREAMKEEPER_PYTHON ?? "python3"

const scratch = newFolder()
writeFileSync(join(scratch, "package.json"), '{"type":"module"}')
symlinkSync(join(import.meta.dirname, "apps/node_modules"), join(scratch, "node_modules"))
// All programs end with this process. An earlier end of Postgres would be an error in its open clients.
const [server, postgres] = await Promise.all([Program.server().start(), startPostgres()])
Object.assign(process.env, {
  STREAM_URL: `${server.url}/v1/stream`,
  DATABASE: join(scratch, "chats.db"),
  DATABASE_URL: `postgres://postgres@127.0.0.1:${postgres.port}/postgres`,
  PYTHONPATH: join(root, "sdk/python"),
})
const client = new (installed("pg").Client)(process.env.DATABASE_URL)
await client.connect()
const inPostgres = async (statement, ...values) => (await client.query(statement, values)).rows
await inPostgres(blockOf("create table", "postgres"))

function inSqlite(statement, ...values) {
  const db = new (installed("libsql"))(process.env.DATABASE)
  const rows = db.prepare(statement).all(...values)
  db.close()
  return rows
}

/** Copies an example. Each edit is a function from the text of that file to its new text. */
function copy(source, edits = {}) {
  const folder = newFolder(scratch)
  cpSync(source, folder, { recursive: true, filter: (path) => !/\/(node_modules|\.venv)$/.test(path) })
  for (const [file, edit] of Object.entries(edits)) {
    const text = readFileSync(join(folder, file), "utf8")
    assert.notEqual(edit(text), text, `${file} has changed`)
    writeFileSync(join(folder, file), edit(text))
  }
  return folder
}

/** Serves the routes of a file in this process, with a model of model.mjs. */
async function serveRoutes(folder, file = "chat.js", model = "model") {
  writeFileSync(join(folder, "model.js"), modelFile(model))
  const { send, resume, stop, load } = await import(join(folder, file))
  const user = (c) => c.req.header("cookie").split("=")[1]
  const app = new (installed("hono").Hono)()
  app.post("/api/chat", (c) => send(c.req.raw, user(c)))
  app.get("/api/chat/:id", (c) => load(c.req.param("id"), user(c)))
  app.get("/api/chat/:id/stream", (c) => resume(c.req.param("id"), user(c), c.req.raw))
  app.post("/api/chat/:id/stop", (c) => stop(c.req.param("id"), user(c)))
  app.onError((error, c) => c.text(error.message, 500))
  const listener = installed("@hono/node-server").serve({ fetch: app.fetch, hostname: "127.0.0.1", port: 0 })
  await once(listener, "listening")
  return { url: `http://127.0.0.1:${listener.address().port}`, folder }
}

function serveFastApi(folder) {
  const command = [python, join(root, "tests/chats/python/serve.py"), join(folder, "app.py")]
  return new Program(command, { env: { ...process.env, PACE: 1 } }).start()
}

const aiSdk = (edits) => serveRoutes(copy(join(root, "examples/answers-aisdk"), edits), "chat.js", "strictModel")
const fastApi = (edits) => serveFastApi(copy(join(root, "examples/answers-fastapi"), edits))
const started = {
  "AI SDK with SQLite": aiSdk(),
  "AI SDK with Postgres": aiSdk({ "history.js": () => blockOf("// history.js", "postgres") }),
  "AI SDK with Streamkeeper": aiSdk({ "chat.js": (text) => text.replace("{ history, ", "{ ") }),
  "FastAPI with SQLite": fastApi(),
  "FastAPI with Streamkeeper": fastApi({ "app.py": (text) => text.replace("history=history, ", "") }),
}
// A failed start must fail its tests and not this file, whose programs would then be left running.
await Promise.allSettled(Object.values(started))

/** The ids of a chat's rows. */
const ROWS = {
  SQLite: async (chat) => inSqlite("select id from messages where chat = ? order by place", chat),
  Postgres: (chat) => inPostgres("select id from messages where chat = $1 order by place", chat),
}
const idsOf = (messages) => messages.map(({ id }) => id)
const short = (tag) => question(`${tag} 2 0`)

/** Sends a body, and returns how its response has ended, or its status if it was refused. */
async function post(chat, app, body) {
  const reader = chat.post(app, body)
  await reader.done
  return reader.status === 200 ? reader.end : reader.status
}

async function takesTurns(app) {
  const chat = new Chat()
  const [first, second] = [short("a"), short("b")]
  assert.equal(await post(chat, app, { messages: [first], key: "1" }), "finished")
  const outdated = idsOf(await chat.messages(app))
  assert.equal(await post(chat, app, { messages: [second], key: "2", seen: [] }), "finished")
  const regeneration = { messages: [first], trigger: "regenerate-message" }
  assert.equal(await post(chat, app, { ...regeneration, seen: outdated }), 409)
  const stored = await chat.messages(app)
  assert.deepEqual([stored.length, stored[0], stored[2]], [4, first, second])
  assert.deepEqual(await new Chat("bob", chat.id).messages(app), [])
  assert.equal(await post(chat, app, { ...regeneration, seen: idsOf(stored) }), "finished")
  const [kept, answer, ...others] = await chat.messages(app)
  assert.deepEqual([kept, outdated.includes(answer.id), others], [first, false, []])
}

async function takesOneMessageAndRemovals(app, rowsOf) {
  const chat = new Chat()
  const odd = question("b 2 0 '\"\\ \u0000 😀")
  for (const message of [short("a"), odd]) assert.equal(await post(chat, app, { message }), "finished")
  for (const body of [{}, { message: { id: "1" } }, { messages: [null] }, { messages: [] }])
    assert.ok([400, 422].includes(await post(chat, app, body)))
  const before = await chat.messages(app)
  const seen = idsOf(before)
  const removal = { message: short("c"), removed: seen.slice(0, 2) }
  assert.equal(await post(chat, app, { ...removal, seen: seen.slice(0, 2) }), 409)
  assert.equal(await post(chat, app, { ...removal, seen }), "finished")
  const stored = await chat.messages(app)
  assert.deepEqual(stored.slice(0, -1), [odd, before[3], removal.message])
  const edited = { ...short("d"), id: odd.id }
  const edit = { message: edited, trigger: "regenerate-message", seen: idsOf(stored), removed: [odd.id] }
  assert.equal(await post(chat, app, edit), "finished")
  const last = await chat.messages(app)
  assert.deepEqual(last.slice(0, -1), [edited])
  if (rowsOf) assert.deepEqual(idsOf(await rowsOf(chat.id)), idsOf(last))
}

async function dropsReplacedAnswer(app) {
  const chat = new Chat()
  const asked = question("r 9 0 pause=3:600000")
  const old = await chat.post(app, { messages: [asked] }).has(3)
  const newer = await chat.post(app, { messages: [asked], trigger: "regenerate-message" }).has(3)
  await Promise.all([old.done, newer.leave()])
  assert.deepEqual([old.end, await chat.messages(app)], ["replaced", [asked]])
  const reloaded = await chat.resume(app).has(3)
  await chat.stop(app)
  assert.deepEqual(await reloaded.result(), ["stopped", words("r", 3)])
  assert.deepEqual((await chat.history(app)).slice(1), [words("r", 3)])
}

for (const [name, app] of Object.entries(started)) {
  describe(name, () => {
    test("an outdated page removes nothing, and a user sees only their own chat", async () => takesTurns(await app))
    test("a page sends one message, deletes a turn, and edits", async () =>
      takesOneMessageAndRemovals(await app, ROWS[name.split(" ").at(-1)]))
    if (name.startsWith("AI SDK"))
      test("a replaced answer is not saved, and a stopped one is", async () => dropsReplacedAnswer(await app))
  })
}

/** Collects the errors that the routes in this process log. */
function logged(context) {
  const errors = []
  context.mock.method(console, "error", (error) => errors.push(error.message))
  return errors
}

/** Each function makes its database refuse the rows with a text, until the returned function is called. */
const REFUSALS = {
  SQLite(text) {
    inSqlite(`create trigger refusal before insert on messages when new.message like '%${text}%'
      begin select raise(abort, 'refusal'); end`)
    return () => inSqlite("drop trigger refusal")
  },
  async Postgres(text) {
    await inPostgres(`alter table messages add constraint refusal check (message::text not like '%${text}%') not valid`)
    return () => inPostgres("alter table messages drop constraint refusal")
  },
}

for (const [name, refuse] of Object.entries(REFUSALS)) {
  test(`if ${name} fails, the answer can be resumed, and the next question saves it`, async (context) => {
    const errors = logged(context)
    const app = await started[`AI SDK with ${name}`]
    const chat = new Chat()
    const asked = short("lost")
    const accept = await refuse("lost1")
    assert.equal(await post(chat, app, { message: asked }), "finished")
    const retraction = { message: short("lost1"), removed: [asked.id] }
    assert.equal(await post(chat, app, retraction), 500)
    assert.deepEqual([await chat.messages(app), errors.filter((text) => text.includes("refusal")).length], [[asked], 2])
    const [end, text] = await chat.resume(app).result()
    assert.deepEqual([end, text], ["finished", words("lost", 2)])
    await accept()
    await post(chat, app, { messages: [asked, { ...question(text), role: "assistant" }, short("b")] })
    assert.deepEqual(await chat.history(app), ["lost 2 0", text, "b 2 0", words("b", 2)])
  })
}

const historyOf = async (name) => import(join((await started[name]).folder, "history.js"))
const ROUNDS = 20

for (const setup of ["AI SDK with SQLite", "AI SDK with Postgres"]) {
  test(`${setup}: the history refuses a name of another shape`, async () => {
    const { load, update } = await historyOf(setup)
    for (const name of [
      "users/ada/1",
      "abc",
      ["chats", "1"],
      ["acme", "ada", "1"],
      ["orgs", "acme", "users", "ada", "1"],
    ]) {
      await assert.rejects(async () => load(name), /needs names like/)
      await assert.rejects(
        update(name, async () => [short("a")]),
        /needs names like/,
      )
    }
  })
}

test("Postgres loses no simultaneous update, also in a new chat", async () => {
  const { load, update } = await historyOf("AI SDK with Postgres")
  const name = ["users", "ada", "simultaneous"]
  await Promise.all(Array.from({ length: ROUNDS }, () => update(name, async (stored) => [...stored, short("a")])))
  assert.equal((await load(name)).length, ROUNDS)
  await update(name, async () => [])
  assert.deepEqual(await load(name), [])
})

test("a connection to Postgres that breaks during an update fails only that update", async () => {
  const { load, update } = await historyOf("AI SDK with Postgres")
  const name = ["users", "ada", "broken"]
  async function disconnect() {
    await inPostgres(
      "select pg_terminate_backend(pid, 60000) from pg_stat_activity where state = 'idle in transaction'",
    )
    return [short("lost")]
  }
  await assert.rejects(update(name, disconnect), /connection/i)
  const kept = short("kept")
  await update(name, async (stored) => [...stored, kept])
  assert.deepEqual(await load(name), [kept])
})

test("an update that cannot get the lock of Postgres fails", async () => {
  const { update } = await historyOf("AI SDK with Postgres")
  const name = ["users", "ada", "locked"]
  await inPostgres("select pg_advisory_lock(hashtext($1))", "ada/locked")
  await assert.rejects(
    update(name, async () => []),
    /statement timeout/,
  )
})

test("SQLite loses no simultaneous update of both examples", async () => {
  const { load, update } = await historyOf("AI SDK with SQLite")
  const name = ["users", "ada", "simultaneous"]
  const script = `
import history, time
for number in range(${ROUNDS}):
    history.update(${JSON.stringify(name)}, lambda stored: time.sleep(0.01) or [*stored, {"id": str(number)}])`
  const other = promisify(execFile)(python, ["-B", "-c", script], { cwd: join(root, "examples/answers-fastapi") })
  await eventually("the other process", () => load(name).length)
  await Promise.all([
    other,
    ...Array.from({ length: ROUNDS }, () => update(name, async (stored) => [...stored, short("a")])),
  ])
  assert.equal(load(name).length, 2 * ROUNDS)
})

test("routes without `generateMessageId` overwrite no answer, and log the option", async (context) => {
  const errors = logged(context)
  const app = await aiSdk({ "chat.js": (text) => text.replace("generateMessageId: generateId, ", "") })
  const chat = new Chat()
  for (const tag of ["a", "b"]) await post(chat, app, { message: short(tag) })
  assert.deepEqual(await chat.history(app), ["a 2 0", words("a", 2), "b 2 0"])
  assert.match(errors.join(), /generateMessageId/)
})

test("routes without `originalMessages` log the option", async (context) => {
  const errors = logged(context)
  const app = await aiSdk({ "chat.js": (text) => text.replace("originalMessages: messages, ", "") })
  await post(new Chat(), app, { message: short("a") })
  assert.match(errors.join(), /originalMessages/)
})

test("with the three calls of the guide, an existing route survives its client, and stops", async () => {
  const folder = newFolder(scratch)
  for (const file of ["routes.js", "your-route.js"])
    writeFileSync(join(folder, file), blockOf(`// ${file}`, "typescript"))
  writeFileSync(
    join(folder, "your-app.js"),
    `
    export { model } from "./model.js"
    export const saved = new Map()
    export const overLimit = new Set()
    export const isOverLimit = async (user) => overLimit.has(user)
    export const load = async (user) => saved.get(user) ?? []
    export const save = async (user, id, messages) => saved.set(user, messages)`,
  )
  const app = await serveRoutes(folder, "routes.js")
  const { saved, overLimit } = await import(join(folder, "your-app.js"))
  const texts = () => saved.get("ada").map(({ parts }) => parts.at(-1).text)
  const chat = new Chat()
  const asked = "s 9 20 pause=5:600000"
  await (await chat.ask(app, asked).has(1)).leave()
  assert.deepEqual(texts(), [asked])
  const reloaded = await chat.resume(app).has(5)
  assert.deepEqual(await new Chat("bob", chat.id).resume(app).result(), ["none", ""])
  await chat.stop(app)
  assert.deepEqual(await reloaded.result(), ["stopped", words("s", 5)])
  await eventually("the route's own save", () => saved.get("ada").length === 2)

  // A reloaded page would resume the previous answer under a saved question.
  assert.equal(await post(chat, app, { messages: [{ ...short("throws"), role: "unknown" }] }), 500)
  overLimit.add("ada")
  assert.equal(await post(chat, app, { messages: [short("refused")] }), 429)
  assert.deepEqual(texts(), [asked, words("s", 5)])
})
