// The routes' side of a chat on several devices: `update`, and the checks of `watch`.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { after, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { fingerprint } from "../dist/answers/fingerprint.js"
import { deferred } from "../dist/core/time.js"
import { ask, typed, worker } from "./answers-kit.mjs"
import { Program, proxy } from "./kit/index.mjs"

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

test("an update is applied once after a lost request or response", async (context) => {
  const front = await proxy(context, server)
  const answers = worker(front)
  const added = { "\ud83d": "\\ud83d \ude00 😀" }
  const stored = { "\ufffd": "\\ud83d \ufffd 😀" }
  for (const [isStored, expected] of [
    [true, ["a", stored, "other"]],
    [false, ["a", "other", stored]],
  ]) {
    const answer = await ask(answers)
    await answer.save(["a"])
    front.intercept = async (request, response) => {
      if (request.method !== "POST" || !request.url.includes("/history")) return
      front.intercept = () => false
      if (isStored) (await request.forward()).resume()
      const body = JSON.stringify({ from: isStored ? 2 : 1, messages: ["other"] })
      const headers = { "Content-Type": "application/json" }
      await fetch(server.url + request.url, { method: "POST", headers, body })
      return response.destroy()
    }
    await answer.update((messages) => [...messages, added])
    assert.deepEqual(await answers.load(answer.name), expected)
    await answer.finish()
  }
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

/** A question that has called its handler. `respond` resolves with the checksum. */
async function waiting({ keep }, name, id) {
  const [called, allowed] = [deferred(), deferred()]
  const answer = async ({ update }) => {
    called.resolve(() => update((stored) => [...stored, { id }]))
    return allowed.promise.then(() => typed("data: [DONE]\n\n"))
  }
  const responded = keep(name, answer, { request: { headers: { "streamkeeper-answer": "new" } } })
  async function respond() {
    allowed.resolve()
    const response = await responded
    await response.text()
    return response.headers.get("streamkeeper-history")
  }
  return { store: await called.promise, respond }
}

for (const place of ["has the name", "waits behind an ended answer"]) {
  test(`a question has no checksum if an older one that ${place} may store later`, async () => {
    const [answers, name] = [worker(server), randomUUID()]
    if (place !== "has the name") await (await ask(answers, { name })).finish()
    const older = await waiting(answers, name, "older")
    const newer = await waiting(answers, name, "newer")
    await newer.store()
    await older.store()
    assert.equal(await newer.respond(), null)
    await older.respond()

    const next = await waiting(answers, name, "next")
    await next.store()
    assert.equal(
      await next.respond(),
      fingerprint([{ id: "newer" }, { id: "older" }, { id: "next" }]),
    )
  })
}

/** Like a response of the AI SDK, it learns of its cancellation only through pipes. */
function piped(cancel) {
  let body = new ReadableStream({ cancel })
  for (let count = 0; count < 20; count++) body = body.pipeThrough(new TransformStream())
  return typed(body)
}

for (const moment of ["during its answer", "before it has the name", "during its first update"]) {
  test(`a question that is stopped ${moment} saves before its stream is closed`, async () => {
    const [name, other] = [randomUUID(), worker(server)]
    let stored = []
    let stopped
    const stop = () => (stopped = other.stop(name))
    let aborted
    const history = {
      load: () => stored,
      async update(_, change) {
        if (moment === "during its first update" && !stopped) await (stop(), aborted)
        // The database is slow, so that a stream which closes too early does so before the save.
        await sleep(300)
        stored = (await change(stored)) ?? stored
      },
    }
    const answers = worker(server, { history, onEnd() {} })
    if (moment === "before it has the name") await (await ask(answers, { name })).finish()
    const response = await answers.keep(name, async ({ signal, update }) => {
      aborted = new Promise((resolve) => signal.addEventListener("abort", resolve))
      await update(() => [{ id: "question" }])
      if (moment === "before it has the name") await stop()
      return piped(() => void update((messages) => [...messages, { id: "answer" }]))
    })
    await (stopped ?? stop())
    await response.text()
    assert.deepEqual([stored, answers.errors], [[{ id: "question" }, { id: "answer" }], []])
  })
}
