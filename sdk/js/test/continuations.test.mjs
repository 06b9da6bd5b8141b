// The application's side of `resumableFetch`. tests/frameworks/network tests both sides together.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { after, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { ask, worker } from "./answers-kit.mjs"
import { Program, eventually } from "./kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())

const naming = (position) => ({ headers: { "streamkeeper-answer": position } })

/** Creates a stream that has no writer. */
const put = (url, body) =>
  fetch(url, { method: "PUT", headers: { "Content-Type": "text/event-stream" }, body })

test("a dead writer is noticed although each client leaves at once", async () => {
  const reader = worker(server, { heartbeat: 0.1, deadAfter: 0.5 })
  for (const hasEventId of [false, true]) {
    const name = randomUUID()
    const id = (await put(reader.url(name), "data: 1\n\n")).headers.get("stream-incarnation")
    const request = hasEventId ? { headers: { "last-event-id": `${id}:1` } } : naming(`${id}:0:0`)
    await (await reader.resume(name, request)).body.cancel()
    await eventually("the end", async () => (await reader.status(name)) === "interrupted")
  }
  assert.deepEqual(reader.errors, [])
})

test("a reader whose client has left ends at the writer's next sign of life", async () => {
  const reader = worker(server, { heartbeat: 1, deadAfter: 3 })
  const answer = await ask(worker(server, { heartbeat: 600, deadAfter: 900 }))
  await (await reader.resume(answer.name, naming("new"))).body.cancel()
  await answer.say("1")
  await sleep(4500)
  assert.equal(await reader.status(answer.name), "running")
  await answer.finish()
})

test("a writer that dies before its response is noticed during the wait for the type", async () => {
  const reader = worker(server, { exact: true, format: "plain", heartbeat: 0.9, deadAfter: 1 })
  await put(reader.url("untyped"), ": streamkeeper\n\n")
  const response = await reader.resume("untyped")
  assert.equal(await reader.status("untyped"), "interrupted")
  assert.match(await response.text(), /interrupted/)
})

test("a missing answer is replaced while a question takes its name, and lost otherwise", async () => {
  const reader = worker(server)
  await put(`${reader.url("taken")}/.next`)
  for (const [name, code] of Object.entries({ taken: "replaced", deleted: "lost" })) {
    const { status, headers } = await reader.resume(name, naming("a:0:0"))
    assert.deepEqual([status, headers.get("streamkeeper-answer")], [410, code])
  }
})
