// Runs the files of docs/guides/service.md.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { once } from "node:events"
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import { after, test } from "node:test"
import { pathToFileURL } from "node:url"
import { promisify } from "node:util"
import { append } from "streamkeeper/streams"
import { BINARY, Program, ROOT, eventually, newFolder } from "../kit/index.mjs"

const cwd = newFolder()
const guide = readFileSync(join(ROOT, "docs/guides/service.md"), "utf8")
for (const [, code] of guide.matchAll(/^```js\n(.*?)^```$/gms))
  writeFileSync(join(cwd, /^\/\/ (\S+)\n/.exec(code)[1]), code)
mkdirSync(join(cwd, "node_modules"))
symlinkSync(join(ROOT, "sdk/js"), join(cwd, "node_modules/streamkeeper"))

const server = await Program.server().start()
after(() => Program.endAll())
process.env.STREAM_URL = `${server.url}/v1/stream`
delete process.env.STREAM_AUTH

const load = (name) => import(pathToFileURL(join(cwd, `${name}.mjs`)).href)
const { folderOf, urlOf } = await load("streams")
const { store } = await load("webhook")
const { runAgent } = await load("agent")
const { runDeadlines } = await load("deadlines")
const { showAnswers } = await load("page")

const IDLE = { untilIdle: true, retryPause: 1, onEvent() {} }
const read = async (name) => (await fetch(urlOf(name))).json()
const mailOf = (id, tenant, customer = "ada") => ({ id, type: "mail", tenant, customer })

function node(file) {
  const env = { ...process.env, STREAMKEEPER_BIN: BINARY, NODE_TEST_CONTEXT: undefined }
  return promisify(execFile)(process.execPath, [file], { cwd, env, timeout: 120_000 })
}

/** Repeats a run until it has waited out the pause of a failed stream. */
const runUntil = (run, isDone) => eventually("the retry", () => run().then(isDone))

test("the guide's own test passes", () => node("service.test.mjs"))

test("no id leads to the streams of another tenant", () => {
  // Grants and erasures name a stream with the plain id.
  for (const id of ["a.b@c", "...", "a%2Fb", "?#", "é"]) {
    const { pathname } = new URL(urlOf(folderOf({ tenant: id, customer: id })))
    assert.deepEqual(pathname.split("/").slice(3).map(decodeURIComponent), [
      "t",
      id,
      "customers",
      id,
    ])
  }
  for (const customer of ["..", ".", "", "a/b", "a*", undefined])
    assert.throws(() => folderOf({ tenant: "a", customer }), TypeError)
})

test("the page shows one answer after a rate limit, a failure and a newer mail", async () => {
  const traceparent = `00-${"1".repeat(32)}-${"2".repeat(16)}-01`
  const folder = folderOf(mailOf("first", "a.b%2F"))
  let calls = 0
  async function* model(_, { id }, { signal }) {
    yield `${id} `
    if (++calls === 1) throw Object.assign(new Error("busy"), { status: 429 })
    if (calls === 2) throw new Error("down")
    if (id === "second") return yield "answer"
    await Promise.all([once(signal, "abort"), store(mailOf("second", "a.b%2F"), traceparent)])
  }
  await store(mailOf("first", "a.b%2F"))
  await runAgent(model, IDLE)
  const [{ path, deferred, acked_offset }] = (await read("__ds/subscriptions/agent/backlog"))
    .streams
  assert.deepEqual([calls, deferred], [1, true])
  const body = JSON.stringify({ stream: path, from: acked_offset, to: acked_offset })
  await fetch(urlOf("__ds/subscriptions/agent/seek"), { method: "POST", body })
  await assert.rejects(runAgent(model, IDLE), /down/)
  await runUntil(
    () => runAgent(model, IDLE),
    () => calls === 4,
  )

  const output = urlOf(`${folder}/output`)
  await fetch(output, { method: "POST", headers: { "stream-closed": "true" } })
  const elements = {}
  await showAnswers(output, (mail) => (elements[mail] ??= { textContent: "", dataset: {} }))
  assert.deepEqual(elements, {
    first: { textContent: "", dataset: {} },
    second: { textContent: "second answer", dataset: { traceparent } },
  })
  const deadlines = await read(`${folder}/deadlines`)
  assert.deepEqual(
    deadlines.map(({ mail }) => mail),
    ["first", "second"],
  )
  await runDeadlines(IDLE)
  assert.equal((await read(`${folder}/inbox`)).length, 2)
})

test("the table counts each event once after a crash, and a rebuild equals it", async () => {
  const { runCustomers, TABLE } = await load("customers")
  const database = new DatabaseSync(":memory:")
  const rowsOf = (table) =>
    database.prepare(`SELECT * FROM ${table} WHERE stream LIKE 't/b/%' ORDER BY stream`).all()
  for (const customer of ["late", "served"]) {
    await store(mailOf(1, "b", customer))
    await append(urlOf(`t/b/customers/${customer}/deadlines`), { mail: 1, due: Date.now() })
  }
  // The worker stops after it has changed a row, so that it does not acknowledge the batch.
  const stop = new AbortController()
  database.function("crash", () => (stop.abort(), null))
  const crashing = runCustomers(database, { signal: stop.signal })
  database.exec(`CREATE TRIGGER crash AFTER UPDATE ON ${TABLE} WHEN new.stream LIKE 't/b/%'
    BEGIN SELECT crash(); END`)
  await crashing
  for (const customer of ["late", "served"]) await store(mailOf(2, "b", customer))
  await store({ ...mailOf(3, "b", "served"), type: "resolved" })
  await runDeadlines(IDLE)
  await runCustomers(database, { ...IDLE, pageSize: 1 })
  assert.deepEqual(
    rowsOf(TABLE).map(({ mails, open, overdue }) => [mails, open, overdue]),
    [
      [2, "1", 1],
      [2, null, 0],
    ],
  )

  const code = readFileSync(join(cwd, "customers.mjs"), "utf8")
  writeFileSync(join(cwd, "rebuilt.mjs"), code.replace("VERSION = 1", "VERSION = 2"))
  const rebuilt = await load("rebuilt")
  await rebuilt.runCustomers(database, IDLE)
  assert.deepEqual(rowsOf(rebuilt.TABLE), rowsOf(TABLE))
})

test("the main program finishes its answer when it is stopped", async () => {
  const model = `export async function* model(stream) {
    if (stream.startsWith("t/c/")) process.kill(process.pid, "SIGTERM")
    yield "Hello"
  }`
  writeFileSync(join(cwd, "model.mjs"), model)
  await store(mailOf("last", "c"))
  await node("main.mjs")
  assert.deepEqual(await read("t/c/customers/ada/output"), [{ text: "Hello", mail: "last" }])
})
