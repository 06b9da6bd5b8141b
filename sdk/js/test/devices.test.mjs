// The routes' side of a chat on several devices: `update`, and the checks of `watch`.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { fingerprint } from "../answers/fingerprint.js"
import { ask, proxy, typed, worker } from "./answers-kit.mjs"
import { Program } from "./kit.mjs"

const server = await Program.server().start()
after(() => Program.endAll())

test("a check is one HEAD, and names the answer and its state", async (context) => {
  const front = await proxy(context, server)
  const { resume } = worker(front)
  async function check() {
    const response = await resume("checked", { headers: { "streamkeeper-answer": "which" } })
    assert.deepEqual([response.status, response.headers.get("cache-control")], [204, "no-store"])
    return response.headers.get("streamkeeper-answer")
  }
  assert.equal(await check(), "none ended")
  const answer = await ask(worker(server), { name: "checked" })
  await answer.say("a")
  const [, id] = /^id: (\w+)/m.exec(answer.client.text)
  assert.equal(await check(), `${id} running`)
  await answer.finish()
  assert.equal(await check(), `${id} ended`)
  assert.deepEqual(
    front.requests.map(({ method }) => method),
    ["HEAD", "HEAD", "HEAD"],
  )
})

test("an update keeps what another request has written meanwhile", async (context) => {
  const front = await proxy(context, server)
  const answers = worker(front)
  const answer = await ask(answers)
  await answer.save(["a"])
  front.intercept = async ({ method, url }) => {
    if (method !== "POST" || !url.includes("/history")) return
    front.intercept = () => false
    const headers = { "Content-Type": "application/json" }
    await fetch(server.url + url, { method, headers, body: '{"from":1,"messages":["b"]}' })
  }
  assert.deepEqual(await answer.update((stored) => (stored.push("c"), stored)), ["a", "b", "c"])
  assert.deepEqual(await answers.load(answer.name), ["a", "b", "c"])
  await answer.finish()
})

test("an update stores nothing if it declines, is wrong, or its answer is replaced", async () => {
  const answers = worker(server)
  const { name, update } = await ask(answers)
  assert.deepEqual([await update(() => ["a"]), await update(() => null)], [["a"], null])
  for (const change of [[], () => {}, async () => []])
    await assert.rejects(update(change), { code: "invalid_option" })
  await (await ask(answers, { name })).finish()
  assert.deepEqual([await update(() => []), await answers.load(name)], [null, ["a"]])
})

test("only the response to `resumableFetch` has the checksum of the updated history", async () => {
  const { keep } = worker(server)
  const messages = [{ id: "1" }]
  async function checksum(headers, change) {
    const answer = async ({ update }) => (await update(change), typed("data: [DONE]\n\n"))
    const response = await keep("checksum", answer, { request: { headers } })
    await response.text()
    return response.headers.get("streamkeeper-history")
  }
  const resumable = { "streamkeeper-answer": "new" }
  assert.equal(await checksum(resumable, () => messages), fingerprint(messages))
  assert.equal(await checksum(resumable, () => null), null)
  assert.equal(await checksum({}, () => messages), null)
})
