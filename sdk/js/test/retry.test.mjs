// The one rule for retries, and the errors in which failures leave the package.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { after, test } from "node:test"
import { AnswerError } from "streamkeeper/answers"
import { createChats } from "streamkeeper/chats"
import { createResumableStreamContext } from "streamkeeper/resumable-stream"
import { StreamError, follow, openWriter, work } from "streamkeeper/streams"
import { Failure } from "../dist/core/failure.js"
import { ENDLESS, Retries } from "../dist/core/retry.js"
import { ask, never, worker } from "./answers-kit.mjs"
import { Program, eventually, proxy } from "./kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())

const outage = (details) => new Failure("unavailable", "down", details)

test("pauses double up to 4 s, or up to 1 s if the time is limited", (context) => {
  context.mock.method(crypto, "getRandomValues", () => [2 ** 32])
  function pauses(policy) {
    const retries = new Retries(policy)
    return Array.from({ length: 7 }, () => retries.after(outage()))
  }
  assert.deepEqual(pauses(ENDLESS), [100, 200, 400, 800, 1600, 3200, 4000])
  assert.deepEqual(pauses({ retryMs: 60_000 }), [100, 200, 400, 800, 1000, 1000, 1000])
  assert.equal(new Retries(ENDLESS).after(outage({ retryAfterMs: 9000 })), 9100)
  assert.ok(new Retries({ retryMs: 5000 }).after(outage({ retryAfterMs: 9000 })) <= 5000)
  assert.equal(new Retries({ retryMs: 0 }).after(outage()), undefined)
})

test("only the first of the stale connections in a row is repeated at once", () => {
  const retries = new Retries(ENDLESS)
  const isImmediate = () => retries.after(outage({ isStale: true })) === 0
  assert.deepEqual([isImmediate(), isImmediate()], [true, false])
  retries.reset()
  assert.ok(isImmediate())
  assert.equal(new Retries({ retryMs: 0 }).after(outage({ isStale: true })), 0)
})

test("an endless policy outlasts one 401, but not two in a row", () => {
  const refusal = new Failure("unauthorized", "401")
  const retries = new Retries(ENDLESS)
  const isFinal = (failure) => retries.after(failure) === undefined
  const row = [refusal, undefined, refusal, outage(), refusal, refusal]
  assert.deepEqual(row.map(isFinal), [false, false, false, false, false, true])
  assert.equal(new Retries({ retryMs: 60_000 }).after(refusal), undefined)
})

function forbid(_, response) {
  response.writeHead(403, { "content-type": "application/problem+json" })
  return response.end('{"code":"forbidden","detail":"no"}')
}

test("the functions for answers and chats reject with an `AnswerError`", async (context) => {
  const front = await proxy(context, server, forbid)
  const url = `${front.url}/v1/stream`
  const answers = worker(front)
  const chats = createChats({ url })
  const resumable = createResumableStreamContext({ url })
  const calls = [
    () => answers.keep("a", never),
    ...[answers.resume, answers.stop, answers.status, answers.delete, answers.load],
    ...[chats.load, chats.list, chats.stop, chats.delete],
    ...[resumable.hasExistingStream, resumable.resumeExistingStream, resumable.resumableStream],
  ]
  for (const call of calls) {
    const error = await call("a/b").catch((thrown) => thrown)
    assert.ok(error instanceof AnswerError, `${call}: ${error?.stack}`)
    assert.deepEqual([error.name, error.code, error.status], ["AnswerError", "forbidden", 403])
  }
})

test("`save`, `update`, `onError` and `onEnd` have an `AnswerError` too", async (context) => {
  const front = await proxy(context, server)
  const errors = []
  const caught = (error) => errors.push(error)
  async function onEnd({ error, text }) {
    errors.push(error)
    await text().catch(caught)
  }
  const one = worker(front, { onEnd })
  const answer = await ask(one)
  front.intercept = forbid
  await answer.save([]).catch(caught)
  await answer.update(() => []).catch(caught)
  answer.write("data: 1\n\n")
  await eventually("the end", () => errors.length === 4)
  assert.ok(one.errors.includes(errors[2]))
  for (const error of [...errors, ...one.errors]) assert.ok(error instanceof AnswerError, error)
  await answer.client.done
})

test("readers, writers and workers outlast a proxy's 400 page, and throw a `StreamError`", async (context) => {
  const starts = [
    (base, options) => follow(`${base}/${randomUUID()}`, options).next(),
    (base, options) => openWriter(`${base}/${randomUUID()}`, options),
    (base, options) => work(`${base}/__ds/subscriptions/a`, never, options),
  ]
  for (const start of starts) {
    const front = await proxy(context, server, (request, response) => {
      if (front.requests.length > 1) return forbid(request, response)
      return response.writeHead(400, { "content-type": "text/html" }).end("<h1>Bad Request</h1>")
    })
    const errors = []
    const onStatus = ({ error }) => errors.push(error)
    await start(`${front.url}/v1/stream`, { onStatus }).catch((error) => errors.push(error))
    assert.deepEqual(
      errors.map(({ code }) => code),
      ["unavailable", "forbidden"],
    )
    for (const error of errors) {
      assert.ok(error instanceof StreamError && !(error.cause instanceof AnswerError))
      assert.doesNotMatch(error.message, /STREAM_/)
    }
  }
})
