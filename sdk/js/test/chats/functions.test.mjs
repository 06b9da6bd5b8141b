// The JavaScript interface of chats. tests/chats has the behaviour that both languages share.

import assert from "node:assert/strict"
import { join } from "node:path"
import { after, test } from "node:test"
import { connectChat } from "../../dist/chats/client.js"
import { aiSdk, createChats, plainText, shutdown } from "../../dist/chats/index.js"
import { Cache } from "../../dist/chats/server/cache.js"
import { Program, eventually, newFolder } from "../kit/index.mjs"

const server = await Program.server("--max-body", "1MiB").start()
after(() => Program.endAll())
const url = `${new URL(server.url).origin}/v1/stream`
const never = () => new Promise(() => {})
let count = 0

/** A chat whose client calls `handle` directly. */
function open(t, answer, options) {
  const [name, errors] = [`ada/${count++}`, []]
  const chats = createChats({
    url,
    format: plainText,
    onError: (error) => errors.push(error),
    ...options,
  })
  async function fetch(target, { signal, ...init }) {
    const response = await chats.handle(name, new Request(target, init), answer)
    return new Response(response.body.pipeThrough(new TransformStream(), { signal }), response)
  }
  const client = connectChat("http://localhost/chat", { format: plainText, fetch })
  t.after(client.subscribe(() => {}))
  async function end() {
    await eventually("the end", () => client.getState().ending)
    return [client.getState().ending, (await chats.load(name))[1]?.content]
  }
  return { ...client, chats, name, errors, end }
}

async function* pieces(error) {
  yield* ["a", "b"]
  if (error) throw error
}

const events = (text) => new Response(text, { headers: { "Content-Type": "text/event-stream" } })

for (const [title, answer, expected, code] of [
  ["a generator", () => pieces(), ["done", "ab"]],
  ["a stream", async () => ReadableStream.from(pieces()), ["done", "ab"]],
  [
    "events with ids, comments and CRLF",
    () =>
      events(
        '\ufeffid: 1\r\ndata:"a"\r\n\r\n: streamkeeper stopped\n\nevent: x\ndata:\ndata: "b"\n\n',
      ),
    ["done", "ab"],
  ],
  ["events that are not JSON", () => events("data: a\n\n"), ["done", "a"]],
  ["a generator that throws", () => pieces({ code: "mine" }), ["failed", "ab"], "mine"],
  ["a function that throws", () => Promise.reject({ code: "mine" }), ["failed", undefined], "mine"],
  ["a function without a result", () => {}, ["failed", undefined], "not_event_stream"],
  [
    "events of another format",
    () => events("data: {}\n\n"),
    ["failed", undefined],
    "not_event_stream",
  ],
]) {
  test(`the answer of ${title} ends as ${expected[0]}`, async (t) => {
    const chat = open(t, answer)
    await chat.ask({ content: "Hi" })
    assert.deepEqual([await chat.end(), chat.errors[0]?.code], [expected, code])
  })
}

test("`admit`, `answer` and `onError` learn the ids of a run", async (t) => {
  const seen = []
  const note = ({ name, run, reply }) => void seen.push({ name, run, reply })
  const answer = (run) => (note(run), pieces(new Error("overloaded")))
  const chat = open(t, { admit: note, answer }, { onError: (_, context) => note(context) })
  await chat.ask({ content: "Hi" })
  await chat.end()
  const reply = (await chat.chats.load(chat.name))[1].id
  assert.deepEqual(seen, Array(3).fill({ name: chat.name.split("/"), run: seen[0].run, reply }))
})

test("the cache drops its oldest histories at its limit, and old ones", () => {
  const cache = new Cache(5000)
  const sizes = { a: 1000, b: 1000, c: 1000, large: 5000 }
  for (const [url, bytes] of Object.entries(sizes))
    cache.set(url, { bytes, readAt: performance.now() })
  assert.deepEqual(
    Object.keys(sizes).filter((url) => cache.get(url)),
    ["b", "c"],
  )
  cache.set("b", { bytes: 10, readAt: performance.now() - 601_000 })
  assert.equal(cache.get("b"), undefined)
})

test("a stop cancels a stream that ignores the signal", async (t) => {
  let isCancelled = false
  const chat = open(
    t,
    () =>
      new ReadableStream({ start: (to) => to.enqueue("a"), cancel: () => (isCancelled = true) }),
  )
  await chat.ask({ content: "Hi" })
  await eventually("the text", () => chat.getState().status === "streaming")
  assert.deepEqual([await chat.stop(), await chat.end()], [true, ["stopped", "a"]])
  await eventually("the cancellation", () => isCancelled)
})

test("a shutdown counts a run once, and `waitUntil` gets its end", async (t) => {
  const [calls, promises] = [[], []]
  const chat = open(t, (run) => (calls.push(run), never()), {
    waitUntil: (promise) => promises.push(promise),
  })
  await shutdown()
  await chat.ask({ content: "Hi" })
  await eventually("the call", () => calls.length)
  assert.deepEqual(await shutdown({ timeout: 0.01 }), { interrupted: 1 })
  assert.deepEqual([await Promise.all(promises), calls[0].signal.aborted], [["interrupted"], true])
})

/** The reader of a GET, after its first frame. */
async function follow(handle, name) {
  const reader = (await handle(name, new Request(url), never)).body
    .pipeThrough(new TextDecoderStream())
    .getReader()
  await reader.read()
  return reader
}

test("a shutdown breaks the connections of idle tabs", async () => {
  const tab = await follow(createChats({ url, heartbeat: 100, deadAfter: 400 }).handle, "idle")
  await Promise.all([shutdown(), assert.rejects(tab.read(), { name: "AbortError" })])
})

test("tabs of new chats share a rate of polls, and a first question wakes its own", async (t) => {
  const [pauses, { setTimeout }] = [[], globalThis]
  // No poll ever comes.
  t.mock.method(globalThis, "setTimeout", (call, ms, ...rest) => {
    const isPoll = new Error().stack.includes("untilNextPoll")
    if (isPoll) pauses.push(ms)
    return setTimeout(isPoll ? () => {} : call, ms, ...rest)
  })
  const { handle } = createChats({ url, heartbeat: 100, deadAfter: 400 })
  const tabs = []
  while (tabs.length < 110) tabs.push(await follow(handle, `new/${tabs.length}`))
  await handle("new/0", question("q"), { enqueue() {} })
  assert.match((await tabs[0].read()).value, /"ask q"/)
  assert.deepEqual([pauses[0], pauses[109] >= 1100], [1000, true])
  await Promise.all(tabs.map((tab) => tab.cancel()))
})

test("`load` ends a run that has been silent for a long time, without a follower", async (t) => {
  const { handle, load } = createChats({ url, format: plainText })
  const headers = { "Content-Type": "text/event-stream" }
  const enqueue = ({ run }) =>
    fetch(`${url}/old/runs/${run}`, { method: "POST", headers, body: 'data: "a"\n\n' })
  // Express and Fastify have parsed the body.
  await handle("old", question("q"), { enqueue })
  const ending = async () => (await (await fetch(`${url}/old/history`)).json()).at(-1).how
  assert.deepEqual([(await load("old"))[1].content, await ending()], ["a", undefined])
  const now = Date.now
  t.mock.method(Date, "now", () => now() + 200_000)
  assert.deepEqual([(await load("old"))[1].content, await ending()], ["a", "interrupted"])
})

function question(id, text = "Hi") {
  const message = { id, role: "user", content: text, parts: [{ type: "text", text }] }
  return {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: { kind: "ask", tab: "t", message },
  }
}

test("turns repair an earlier message once, and give `admit` and `answer` copies of it", async () => {
  const repaired = []
  const prompts = []
  const writes = []
  const format = {
    ...aiSdk,
    repair: (message) => (repaired.push(message.id), aiSdk.repair(message)),
  }
  const { add, handle } = createChats({ url, format, waitUntil: (write) => writes.push(write) })
  const parts = [JSON.parse('{ "type": "data-x", "data": { "__proto__": { "list": [1] } } }')]
  const old = { id: "old", role: "assistant", parts }
  function change({ messages }) {
    prompts.push(structuredClone(messages[0]))
    messages[0].parts[0].data.__proto__.list.push(2)
  }
  const answer = (turn) => (change(turn), ReadableStream.from([]))
  await add("copies", [old, question("first").body.message])
  repaired.length = 0
  for (const id of ["q1", "q2", "q3"]) {
    await handle("copies", question(id), { admit: change, answer })
    await Promise.all(writes)
  }
  assert.deepEqual(prompts, Array(6).fill(old))
  assert.equal(repaired.filter((id) => id === "old").length, 1)
})

const throwing = {
  ...plainText,
  draft: (...given) => ({ ...plainText.draft(...given), push: () => assert.fail("mine") }),
}

for (const [title, options, event] of [
  ["the server", {}, { type: "data-deep", data: JSON.parse("[".repeat(150) + "]".repeat(150)) }],
  ["the format", { format: throwing }, "a"],
]) {
  test(`an answer that ${title} cannot take fails, and the chat goes on`, async () => {
    const [name, jobs, errors] = [`ada/${count++}`, [], []]
    const { handle, write, load } = createChats({
      url,
      onError: (error) => errors.push(error),
      ...options,
    })
    const enqueue = (job) => jobs.push(job)
    await handle(name, question("q"), { enqueue })
    assert.equal(await write(jobs[0], () => ReadableStream.from([event])), "failed")
    assert.deepEqual([(await load(name)).length, errors.length], [1, 1])
    assert.equal((await handle(name, question("next"), { enqueue })).status, 202)
  })
}

test("`admit` returns a response or nothing", async () => {
  const { handle, load } = createChats({ url })
  const ask = (result) =>
    handle("admitted", question("q"), { enqueue() {}, admit: async () => result })
  for (const result of [false, true, 0, "no", { status: 429 }])
    await assert.rejects(ask(result), { code: "invalid_option" })
  assert.deepEqual(
    [(await ask(new Response("", { status: 429 }))).status, await load("admitted")],
    [429, []],
  )
  assert.equal((await ask(null)).status, 202)
})

test("a question that the server refuses neither adds a chat to the list nor removes one", async () => {
  const { handle, list, stop } = createChats({ url, onError() {} })
  const ask = async (id, text) =>
    (await handle("bob/a", question(id, text), { enqueue() {} })).status
  const titles = async () => (await list("bob")).chats.map(({ title }) => title)
  const large = "x".repeat(1_050_000)
  assert.deepEqual([await ask("1", large), await titles()], [413, []])
  assert.deepEqual([await ask("2"), await stop("bob/a")], [202, true])
  assert.deepEqual([await ask("3", large), await titles()], [413, ["Hi"]])
})

for (const handler of ["answer", "enqueue"]) {
  test(`a page learns that the storage is full if \`${handler}\` passes on that error`, async (t) => {
    const headers = { "Content-Type": "application/problem+json" }
    const fetch = async () => Response.json({ code: "disk_full" }, { status: 507, headers })
    const { ask, end, getState } = open(t, {
      [handler]: () => createChats({ url, fetch }).load("a"),
    })
    await ask({ id: "q", content: "Hi" })
    await end()
    assert.match(getState().error.message, /storage is full/)
  })
}

test("a page learns of a gap if `admit` passes on that error", async (t) => {
  const body = JSON.stringify([{ from: 3, messages: [{ id: "a", role: "user", content: "Hi" }] }])
  const headers = { "Content-Type": "application/json" }
  await fetch(`${url}/eve/gap/history`, { method: "PUT", headers, body })
  const { ask, chats } = open(t, { admit: () => chats.load("eve/gap"), answer: never })
  await assert.rejects(ask({ id: "q", content: "Hi" }), { code: "storage_refused", reason: "gap" })
})

test("an `onError` that throws is logged with the error that it has received", async (t) => {
  const { mock } = t.mock.method(console, "error", () => {})
  const onError = (error) => Promise.reject(error)
  const { handle } = createChats({ url: `${server.url}/wrong`, onError })
  await handle("a", new Request(url), never)
  await eventually("the log", () => mock.callCount())
  const [, thrown, , received] = mock.calls[0].arguments
  assert.equal(received, thrown)
})

test("a wrong URL reaches `onError`, and the page gets no detail", async (t) => {
  const chat = open(t, never, { url: url.replace("/v1/stream", "/wrong") })
  await assert.rejects(
    chat.ask({ content: "Hi" }),
    ({ code, message }) => code === "storage_refused" && !message.includes("wrong"),
  )
  assert.equal(chat.getState().connection, "refused")
  assert.match(chat.errors[0].message, /wrong/)
})

test("the documented grants on the owner's prefix are enough", async (t) => {
  const folder = newFolder()
  const keys = ["--keys", join(folder, "keys.json")]
  const auth = Program.run(
    "key",
    "create",
    ...keys,
    "--grant",
    "create,append,close,read,delete:ada/",
  ).trim()
  const guarded = await Program.server(...keys).start()
  const { chats, name, ask, end, errors } = open(t, () => pieces(), {
    url: `${new URL(guarded.url).origin}/v1/stream`,
    auth,
  })
  await ask({ id: "q", content: "Hi" })
  assert.deepEqual([await end(), (await chats.list("ada")).chats[0].title], [["done", "ab"], "Hi"])
  assert.equal(await chats.remove(name, "q"), true)
  await chats.delete(name)
  await assert.rejects(chats.load("eve/0"), { code: "forbidden" })
  assert.deepEqual(errors, [])
})

test("wrong options and arguments are named", async () => {
  for (const options of [
    { ttl: 1 },
    { format: "ai-sdk" },
    { maxBody: "1MB" },
    { followFor: 0 },
    { queueTimeout: Infinity },
  ]) {
    assert.throws(() => createChats(options), {
      code: "invalid_option",
      message: new RegExp(Object.keys(options)[0]),
    })
  }
  const { handle, write, remove, touch } = createChats({ url })
  const used = new Request(url, { method: "POST", body: "{}" })
  await used.text()
  const handlers = [undefined, { answer: never, enqueue: never }, { answer: never, admitt: never }]
  const calls = [
    ...handlers.map((given) => handle("a", new Request(url), given)),
    handle("a", used, never),
    handle("a", "GET", never),
  ]
  calls.push(write({ name: ["a"], run: ".." }, never), remove("a"), touch("a", new Date()))
  await Promise.all(calls.map((call) => assert.rejects(call, { code: "invalid_option" })))
})
