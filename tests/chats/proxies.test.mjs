// Each kind of response that a proxy sends in place of the server, at each request of each
// operation of chats and answers. Such a response is a short outage, so the operation must have the
// same result, make the same erasures and leave the same streams as without it. kit/traffic.mjs
// selects the cases.

import assert from "node:assert/strict"
import { buffer } from "node:stream/consumers"
import { test } from "node:test"
import { Program, SEED, eventually, failuresOf } from "../../sdk/js/test/kit/index.mjs"
import { becomes } from "./kit/app.mjs"
import { answered, keep, resume, running, words } from "./kit/kept.mjs"
import { OPERATIONS, call, seed } from "./kit/operations.mjs"
import { ONLY, WatchedApp, sampleOf } from "./kit/traffic.mjs"

/** Time for a worker to finish its work. Only a failing case waits that long. */
const TIMEOUT_MS = 20_000

/** Requests that an outage affects. The second one may be meant to check the first response. */
const OUTAGE = 3

const page = (status, type, text, headers) => (_, response) =>
  response.writeHead(status, { ...(type && { "Content-Type": type }), ...headers }).end(text)
const html = (status, headers) => page(status, "text/html", "<h1>Welcome</h1>", headers)

const RESPONSES = {
  "200 with a page": html(200),
  "200 with JSON": page(200, "application/json", "[]"),
  "201 without a body": page(201),
  "204 without a body": page(204),
  "302 to a login": html(302, { Location: "/login" }),
  "303 to a login": html(303, { Location: "/login" }),
  "404 with text": page(404, "text/plain", "404 page not found"),
  "404 with JSON": page(404, "application/json", '{"code":"NoRoute"}'),
  "404 with a problem": page(404, "application/problem+json", '{"title":"Not Found"}'),
  "408 with a page": html(408),
  "409 with a page": html(409),
  "410 with a page": html(410),
  "429 with a page": html(429),
  "500 with a page": html(500),
  "502 with a page": html(502),
  "503 without a body": page(503),
}

async function timeOut(request, response) {
  // A live read has no end.
  if (request.method !== "GET") await buffer(await request.forward())
  html(504)(request, response)
}

function outageOf(respond) {
  let count = 1
  return { once: respond, then: (_, worker) => worker === 0 && count++ < OUTAGE && respond }
}

/** With `isApplied`, a count may differ: a repetition cannot know what the first attempt found. */
const FAULTS = [
  ...Object.entries(RESPONSES).flatMap(([name, respond]) => [
    [name, () => ({ once: respond })],
    [`${name}, ${OUTAGE} times`, () => outageOf(respond)],
  ]),
  ["504 after the request was applied", () => ({ once: timeOut, isApplied: true })],
]

const asks = (options) => (chat) => keep(chat, 0, { body: words("new"), ...options }).done
const withHistory = (chat) => answered(chat, { saves: "first" })

/** Lets the model continue when the reader has its first word. */
async function resumeLive(chat) {
  const reader = resume(chat, 0)
  await reader.sees("data: old")
  await chat.release()
  return reader.done
}

/** A question behind its marker, whose model has not responded. */
async function waiting(chat) {
  await answered(chat)
  chat.waiter = keep(chat, 1, { body: words(null, "new") })
  await eventually("the model waits", () => chat.model.waiting.length)
}

const ANSWERS = {
  "first answer": { run: asks() },
  "first answer with a key": { run: asks({ key: "k" }) },
  "first answer with a history": { run: asks({ saves: "first" }) },
  "first answer with a hook": { run: asks({ hook: true }) },
  "refused first question": { run: asks({ body: { status: 429 } }) },
  "follow-up": { prepare: withHistory, run: asks({ saves: "second" }) },
  "follow-up with a key": { prepare: answered, run: asks({ key: "k" }) },
  "refused follow-up": { prepare: answered, run: asks({ body: { status: 429 } }) },
  "replacement of a running answer": { prepare: running, run: asks() },
  "replacement of a waiting question": { prepare: waiting, run: asks() },
  "repeated question": { prepare: (chat) => answered(chat, { key: "k" }), run: asks({ key: "k" }) },
  "resume of a finished answer": { prepare: answered, run: (chat) => resume(chat, 0).done },
  "resume of a running answer": { prepare: running, run: resumeLive },
  "resume without an answer": { run: (chat) => resume(chat, 0).done },
  "stop of an answer": { prepare: running, run: call("answers.stop") },
  "stop of an answer with a hook": {
    prepare: (chat) => running(chat, { hook: true }),
    run: call("answers.stop"),
  },
  "stop of a waiting question": {
    prepare: waiting,
    run: call("answers.stop"),
    settle: (chat) => chat.waiter.done,
  },
  "status of an answer": { prepare: answered, run: call("answers.status") },
  "status of a waiting question": { prepare: waiting, run: call("answers.status") },
  "load of a history": { prepare: withHistory, run: call("answers.load") },
  "deletion of an answer": { prepare: withHistory, run: call("answers.delete") },
}

const app = await new WatchedApp().start({ startTimeout: 60, heartbeat: 100, deadAfter: 600 })

/**
 * Removes what differs between two runs: names, ids, offsets, times, comments, and the positions in
 * a list, which is sorted twice after a lost response.
 */
const normalized = (text) =>
  text
    .replace(/^: (streamkeeper( note .*)?|heartbeat)\n\n/gm, "")
    .replace(/owner\d+|\w{13,}|"first":\d+,"chats":\d+,"end":\d+/g, "*")

async function streamsOf(chat) {
  const prefix = `users/${chat.name[1]}/`
  const { streams } = await (await fetch(`${app.streams}/?prefix=${prefix}`)).json()
  const contents = streams.map(async ({ name }) => {
    const response = await fetch(`${app.streams}/${name}`)
    const state = response.headers.has("stream-closed") ? "closed" : "open"
    return `${normalized(name)}, ${state}: ${normalized(await response.text())}`
  })
  return (await Promise.all(contents)).sort()
}

/** All effects of an operation. An erasure of deleted data shows only in the requests. */
const effectsOf = async (chat, traffic) => ({
  streams: await streamsOf(chat),
  erasures: [...traffic.passed]
    .filter((kind) => kind.startsWith("ERASE"))
    .map(normalized)
    .sort(),
  calls: chat.model.calls.length,
  jobs: chat.model.jobs.length,
  endings: [...new Set(chat.model.ends.map(({ ending }) => ending))].sort(),
})

async function begin(operation, key, fault) {
  const chat = app.ownChat()
  if (operation.seed) await seed(chat, operation.seed)
  await operation.prepare?.(chat)
  const traffic = app.watch(chat, key, fault)
  const reply = await operation.run(chat, 0)
  if (reply.run && !chat.model.jobs.length)
    await eventually("the run ends", () => chat.model.ends.some(({ run }) => run === reply.run))
  const result = normalized(JSON.stringify({ reply, error: reply.error?.code }))
  return { chat, traffic, reply, result, hasFailed: Boolean(reply.error || reply.status >= 400) }
}

/** Ends the models that still wait, so that their workers become idle. */
const finish = ({ model }) => model.waiting.splice(0).forEach((resolve) => resolve())

let misses = 0

async function check({ operation, key, newFault, expected }) {
  const fault = newFault()
  const { chat, traffic, reply, result, hasFailed } = await begin(operation, key, fault)
  try {
    assert.ok(!hasFailed, `it has failed: ${result}`)
    if (!fault.isApplied || typeof reply === "string") assert.equal(result, expected.result)
    await becomes(() => effectsOf(chat, traffic), expected.effects, TIMEOUT_MS)
    if (!traffic.isHit) misses++
  } finally {
    finish(chat)
  }
}

async function casesOf([title, operation]) {
  const { chat, traffic, result, hasFailed } = await begin(operation)
  assert.ok(!hasFailed, `${title} fails without a fault: ${result}`)
  await operation.settle?.(chat)
  await traffic.quiet(300)
  const expected = { result, effects: await effectsOf(chat, traffic) }
  finish(chat)
  return traffic.keys.flatMap((key) =>
    FAULTS.map(([kind, newFault]) => {
      return { name: `${title}: ${kind} at ${key}`, operation, key, newFault, expected }
    }),
  )
}

const all = (await Promise.all(Object.entries({ ...OPERATIONS, ...ANSWERS }).map(casesOf))).flat()
const cases = sampleOf(all, 150)
const failures = await failuresOf(cases, 16, check)
await Program.endAll()

test(`${cases.length} of ${all.length} responses of a proxy change no outcome (seed ${SEED})`, (t) => {
  t.diagnostic(`${misses} cases have not met their fault`)
  assert.equal(failures.length, 0, `${failures.length} break:\n${failures.sort().join("\n")}`)
  assert.ok(all.length > 5000, "too few requests were recorded")
  assert.ok(cases.length > 0, "no case is selected")
  assert.ok(ONLY || misses < cases.length / 2, "too few faults were injected")
})
