// Many streams on one `EventSource`, which continues after a restart of the server, and the page of examples/jobs.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { after, test } from "node:test"
import { Program, ROOT, serveHttp } from "../../../sdk/js/test/kit/index.mjs"
import { Stream, closePages, endBrowser, everyLook, open, until } from "./kit.mjs"

after(async () => {
  await endBrowser()
  await Program.endAll()
})

const server = await Program.server().start()

/** A page that follows all chats and continues after a reload. */
function follow() {
  window.said = []
  const offset = sessionStorage.offset ?? "now"
  const events = new EventSource(`/v1/stream/?live=sse&prefix=chat/&offset=${offset}`)
  events.onmessage = (event) => {
    for (const { stream, messages = [] } of JSON.parse(event.data).updates)
      for (const { say } of messages) window.said.push(`${stream}: ${say}`)
    sessionStorage.offset = event.lastEventId
  }
  return new Promise((resolve) => events.addEventListener("open", resolve, { once: true }))
}

test("a page has more streams than connections, and misses and repeats nothing", async () => {
  const chats = Array.from({ length: 10 }, (_, number) => new Stream(server, `chat/${number}`))
  for (const chat of chats) await chat.create("application/json", '[{"say":"before"}]')
  // The server is gone for a while, which the browser reports.
  const page = await open(server.url, { expected: /Failed to load resource|ERR_/ })
  const said = () => page.evaluate(() => window.said.toSorted().join())
  const expected = (...words) =>
    chats.flatMap((_, number) => words.map((word) => `chat/${number}: ${word}`)).toSorted().join()

  await page.evaluate(follow)
  for (const chat of chats) await chat.append('{"say":"one"}')
  await until(page, "the messages", said, expected("one"))

  await server.kill()
  await server.start()
  for (const chat of chats) await chat.append('{"say":"two"}')
  await until(page, "the messages after a restart", said, expected("one", "two"))

  await page.reload()
  for (const chat of chats) await chat.append('{"say":"three"}')
  await page.evaluate(follow)
  await until(page, "the messages after a reload", said, expected("three"))
  assert.deepEqual(page.wrong, [])
})

/** The page of examples/jobs, with a server of its own. */
async function openJobs(context, prepare = () => {}) {
  const own = await Program.server().start()
  context.after(() => closePages().then(() => own.kill()))
  const origin = await serveHttp(({ url }, response) => {
    const [file, type] = url === "/" ? ["index.html", "text/html"] : ["streams.js", "text/javascript"]
    const text = readFileSync(join(ROOT, "examples/jobs", file), "utf8")
    response.writeHead(200, { "content-type": type }).end(text.replace("http://localhost:4437", own.url))
  }, context)
  async function create(name, messages) {
    const stream = new Stream(own, `jobs/${name}`)
    await stream.create("application/json", JSON.stringify(messages))
    return stream
  }
  const prepared = await prepare(create)
  const page = await open(origin, { expected: new RegExp(`another host: ${own.url}/`) })
  return { page, create, ...prepared }
}

const step = (done, time = Date.now() / 1000) => ({ done, of: 4, time })
const lines = (count) => Array.from({ length: count }, (_, index) => ({ n: index + 1, text: `line ${index + 1}` }))

test("the page of the job example shows each job's progress, and the log of one", async (context) => {
  const { page, create, progress, log } = await openJobs(context, async (create) => ({
    progress: await create("progress/a", [step(1), step(2)]),
    log: await create("log/a", lines(1)),
  }))
  const bars = () => page.$$eval("progress", (all) => all.map(({ ariaLabel, value }) => ariaLabel + value).join())
  await until(page, "the stored progress", bars, "a0.5")
  await progress.append(JSON.stringify(step(4)))
  const other = await create("progress/b", step(1))
  await until(page, "the new progress", bars, "a1,b0.25")
  await page.getByRole("button", { name: "a" }).click()
  await log.append('{"n":2,"text":"line 2"}')
  await until(page, "the log", () => page.textContent("#log"), "line 1\nline 2\n")
  await fetch(other.url, { method: "DELETE" })
  await until(page, "the deletion", bars, "a1")
  assert.deepEqual(page.wrong, [])
})

test("the page of the job example names an empty list, a silent job and a log that it cuts", async (context) => {
  const { page, create } = await openJobs(context)
  await page.getByText("No jobs yet").waitFor()

  const long = "0123456789abcdef".repeat(6)
  const began = Date.now()
  await page.clock.setFixedTime(began)
  await create("log/killed", lines(1500))
  await create(`log/${long}`, lines(2))
  await create("progress/killed", step(1, began / 1000))
  await create(`progress/${long}`, step(4, began / 1000))
  const stateOf = (job) => () => page.locator("li", { hasText: job }).locator("span").textContent()
  await until(page, "a recent step", stateOf("killed"), "running")
  assert.ok(await page.getByText("No jobs yet").isHidden())
  await page.clock.setFixedTime(began + 11_000)
  await page.getByText(/^no progress since /).waitFor()
  await until(page, "the last step", stateOf(long), "finished")

  await page.getByRole("button", { name: "killed" }).click()
  await page.getByRole("heading", { name: "Log of killed" }).waitFor()
  await page.getByText("The lines before line 501 are not shown.").waitFor()
  assert.match(await page.textContent("#log"), /^line 501\n/)
  await page.getByRole("button", { name: long }).click()
  await page.getByRole("heading", { name: `Log of ${long}` }).waitFor()
  await until(page, "the whole log", () => page.textContent("#log"), "line 1\nline 2\n")
  assert.equal(await page.getByText("not shown").count(), 0)

  await everyLook(page, "jobs")
  const { height } = await page.getByRole("button", { name: "killed" }).boundingBox()
  assert.ok(height >= 44, `a button is ${height} px high`)
})
