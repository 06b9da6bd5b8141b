// FastAPI and Django with a login from PostgreSQL, under gunicorn. Only the long form runs this.
// Chats run beside 50 idle tabs, after a restart of the database, and in recycled workers.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { join } from "node:path"
import { after, test } from "node:test"
import { IS_LONG, Program, ROOT, freePort, patiently } from "../../js/test/kit/index.mjs"
import { PYTHON_ENV, installPython } from "../kit/install.js"
import { startPostgres } from "../kit/postgres.js"
import { startServer } from "../kit/servers.js"

const PACKAGES = [
  "django==5.2.20",
  "fastapi==0.172.0",
  "gunicorn==27.0.1",
  "psycopg[binary,pool]==3.3.11",
  "sqlalchemy[asyncio]==2.1.11",
  "uvicorn==0.59.1",
  "uvicorn-worker==0.4.0",
]
const TABS = 50
const MAX_REQUESTS = 20
/** gunicorn kills a silent worker after this time. The shutdown of an answer takes longer. */
const WORKER_SECONDS = 15
const headers = { Token: "secret", "Content-Type": "application/json" }

class Chat {
  /** @param {Program} worker */
  constructor(worker) {
    this.url = `${worker.url}/chats/${randomUUID()}`
  }

  /** Follows the chat. `ended` resolves if the worker ends the response in order. */
  async openTab() {
    const response = await fetch(this.url, { headers })
    assert.equal(response.status, 200)
    const tab = { isOpen: true, ended: response.text() }
    tab.ended.catch(() => {}).then(() => (tab.isOpen = false))
    return tab
  }

  /** @param {string} content */
  async ask(content) {
    const message = { id: randomUUID(), role: "user", content }
    const body = JSON.stringify({ kind: "ask", tab: "t", message })
    const response = await fetch(this.url, { method: "POST", headers, body })
    assert.equal(response.status, 202, await response.text())
  }

  /** The ending and the text of the answer. */
  async result() {
    /** @type {any} */
    let last
    await patiently("the end of the answer", async () => {
      const text = await (await fetch(`${this.url}?live=false`, { headers })).text()
      last = JSON.parse(text.split("\n")[0].slice("data: ".length)).records.at(-1)
      return last.how
    })
    return [last.how, last.messages.at(-1).content]
  }
}

async function defineTests() {
  const python = installPython("database", PACKAGES)
  after(Program.endAll)
  const server = await startServer()
  const postgres = await startPostgres()

  /**
   * @param {import("node:test").TestContext} t
   * @param {string} app
   * @param {string} [flags]
   */
  async function startGunicorn(t, app, flags = "") {
    const port = await freePort()
    const common = `--bind 127.0.0.1:${port} --no-control-socket -k uvicorn_worker.UvicornWorker`
    const command = [python, ...`-m gunicorn ${common} ${app}:app ${flags}`.trim().split(" ")]
    const env = {
      ...PYTHON_ENV,
      STREAM_URL: `${server.url}/v1/stream`,
      DATABASE_PORT: `${postgres.port}`,
      ANSWER_OPTIONS: "{}",
      DRAIN_SECONDS: `${WORKER_SECONDS + 3}`,
    }
    const cwd = join(ROOT, "sdk/suite/apps/python")
    const isReady = (/** @type {string} */ log) => log.includes("startup complete")
    const worker = new Program(command, { port, env, cwd, isReady, hasChildren: true })
    t.after(() => worker.kill())
    return worker.start()
  }

  for (const app of ["fastapi_database", "django_database"]) {
    test(`${app}: answers work beside ${TABS} tabs, also after a restart of the database`, async (t) => {
      const worker = await startGunicorn(t, app)
      const tabs = await Promise.all(Array.from({ length: TABS }, () => new Chat(worker).openTab()))
      for (let number = 0; number < 20; number++) {
        if (number === 10) await postgres.restart()
        const chat = new Chat(worker)
        await chat.ask("Hi")
        assert.deepEqual(await chat.result(), ["done", "1 session"], worker.log)
      }
      assert.ok(tabs.every(({ isOpen }) => isOpen))
    })

    test(`${app}: a recycled worker ends its tab and its answer in order`, async (t) => {
      const flags = `--max-requests ${MAX_REQUESTS} --timeout ${WORKER_SECONDS}`
      const worker = await startGunicorn(t, app, flags)
      const tab = await new Chat(worker).openTab()
      const chat = new Chat(worker)
      await chat.ask("endless")
      for (let count = 1; count < MAX_REQUESTS; count++) await (await fetch(worker.url)).text()
      await tab.ended
      await patiently("the next worker", () => worker.log.split("startup complete").length > 2)
      assert.doesNotMatch(worker.log, /WORKER TIMEOUT/)
      assert.match(worker.log, /interrupted by a shutdown/)
      assert.deepEqual(await chat.result(), ["interrupted", "1 session"])
    })
  }
}

if (IS_LONG) await defineTests()
