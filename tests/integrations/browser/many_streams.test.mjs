// Many streams on one `EventSource`, which continues after a restart of the server, and the page of examples/jobs.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { after, test } from "node:test"
import { Program, ROOT, serveHttp } from "../../../sdk/js/test/kit/index.mjs"
import { Stream, endBrowser, open, until } from "./kit.mjs"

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

test("the page of the job example shows each job's progress, and the log of one", async (context) => {
  const origin = await serveHttp(({ url }, response) => {
    const [file, type] = url === "/" ? ["index.html", "text/html"] : ["streams.js", "text/javascript"]
    const text = readFileSync(join(ROOT, "examples/jobs", file), "utf8")
    response.writeHead(200, { "content-type": type }).end(text.replace("http://localhost:4437", server.url))
  }, context)
  const [progress, log, other] = ["progress/a", "log/a", "progress/b"].map((name) => new Stream(server, `jobs/${name}`))
  await progress.create("application/json", '[{"done":1,"of":4},{"done":2,"of":4}]')
  await log.create("application/json", '{"text":"one"}')
  const page = await open(origin, { expected: new RegExp(`another host: ${server.url}/`) })
  const bars = () => page.$$eval("progress", (all) => all.map(({ ariaLabel, value }) => ariaLabel + value).join())
  await until(page, "the stored progress", bars, "a0.5")
  await progress.append('{"done":4,"of":4}')
  await other.create("application/json", '{"done":1,"of":4}')
  await until(page, "the new progress", bars, "a1,b0.25")
  await page.getByRole("button", { name: "a" }).click()
  await log.append('{"text":"two"}')
  await until(page, "the log", () => page.textContent("#log"), "one\ntwo\n")
  await fetch(other.url, { method: "DELETE" })
  await until(page, "the deletion", bars, "a1")
  assert.deepEqual(page.wrong, [])
})
