// Many streams on one `EventSource`, which continues after a restart of the server.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { Program } from "../../../sdk/js/test/kit/index.mjs"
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
