// The way of requests to the server: idle connections, and replacements of `fetch`.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { connect, createServer } from "node:net"
import { after, test } from "node:test"
import { promisify } from "node:util"
import { createChats, plainText } from "streamkeeper/chats"
import { request } from "../dist/core/request.js"
import { ask, data, worker } from "./answers-kit.mjs"
import { Program, eventually, proxy } from "./kit/index.mjs"
import { Network } from "./streams/network.mjs"

const server = await Program.server().start()
after(() => Program.endAll())

const asNext = (inner) => Object.assign((url, init) => inner(url, init), { __nextPatched: true })

/** Replaces the global `fetch` until the test ends. */
function replaceFetch(context, replacement) {
  const original = fetch
  globalThis.fetch = replacement
  context.after(() => void (globalThis.fetch = original))
}

/** The delays of the timers that are set until the test ends. */
function recordTimers(context) {
  const { mock } = context.mock.method(globalThis, "setTimeout")
  return () => mock.calls.map((call) => call.arguments[1])
}

for (const fault of ["close", "reset", "lose"]) {
  test(`a used connection that fails by "${fault}" costs one immediate repetition`, async (context) => {
    const failed = []
    let fails = () => false
    const front = await proxy(context, server, (request, { socket }) => {
      if (!fails(request)) return false
      fails = () => false
      failed.push(request.method)
      if (fault === "lose") return fault
      return fault === "close" ? socket.destroy() : socket.resetAndDestroy()
    })
    const one = worker(front)
    await (await ask(one)).finish()
    const delays = recordTimers(context)
    fails = () => true
    const answer = await ask(one)
    fails = ({ body }) => body.includes("once")
    await answer.say("once")
    await answer.finish()
    assert.deepEqual(await data(worker(server).resume(answer.name)), ["once"])
    assert.deepEqual([failed.length, one.errors], [2, []])
    const isFirstPause = (ms) => ms > 50 && ms < 100 && !Number.isInteger(ms)
    assert.ok(!delays().some(isFirstPause) && delays().includes(0), `${delays()}`)
  })
}

test("only the first repetition is immediate", async (context) => {
  const front = await proxy(context, server, (_, { socket }) => socket.destroy())
  const { resume } = worker(front, { startTimeout: 0.3 })
  await resume("name").catch(() => {})
  assert.ok(front.requests.length >= 2 && front.requests.length <= 10, `${front.requests.length}`)
})

for (const way of ["Node.js", "Next.js"]) {
  test(`after a silence, ${way} tries no other idle connection`, async (context) => {
    const network = await new Network().start(server)
    const stream = { url: `${network.url}/v1/stream/silent`, headers: {}, retryMs: 60_000 }
    const look = (limitMs) => request(stream, { method: "GET", accept: [404], limitMs })
    await fetch(server.url).then((response) => response.text())
    if (way === "Next.js") replaceFetch(context, asNext(fetch))
    await Promise.all(Array.from({ length: 6 }, () => look()))
    // A connection is idle only a moment after its response.
    await new Promise((resolve) => setTimeout(resolve, 200))
    network.silence()
    network.requests = []
    assert.equal((await look(1500)).status, 404)
    assert.ok(network.requests.length <= 2, `${network.requests.length} requests`)
    network.cut()
  })
}

test("a program exits although its connections are idle", async () => {
  const program = `
    const { keep } = require("streamkeeper/answers").createAnswers({ url: "${server.url}/v1/stream" })
    const headers = { "Content-Type": "text/event-stream" }
    keep("exit", () => new Response("data: 1\\n\\n", { headers })).then((it) => it.text()).then(console.log)`
  const options = { cwd: new URL("..", import.meta.url), timeout: 40_000 }
  const { stdout } = await promisify(execFile)(process.execPath, ["-e", program], options)
  assert.match(stdout, /data: 1/)
})

/** Takes the first turn of a chat to its end. Returns a function that loads the chat. */
async function takeTurn(origin, options) {
  let hasEnded = false
  const onEnd = () => (hasEnded = true)
  const chats = createChats({ url: `${origin}/v1/stream`, format: plainText, onEnd, ...options })
  const name = [randomUUID(), "chat"]
  const message = { id: "q", role: "user", content: "Why?" }
  const request = new Request("http://localhost/", {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ kind: "ask", tab: "t", message }),
  })
  assert.equal((await chats.handle(name, request, () => ReadableStream.from(["So."]))).status, 202)
  await eventually("the end", () => hasEnded)
  return () => chats.load(name)
}

test("a chat's turns close no connection", async (context) => {
  const sockets = []
  let heads = 0
  // An HTTP proxy would add its own headers about the connection.
  const relay = createServer((socket) => {
    const upstream = connect(server.port, "127.0.0.1")
    sockets.push(socket, upstream)
    socket.on("data", (data) => (heads += `${data}`.startsWith("HEAD ")))
    socket.pipe(upstream).pipe(socket)
  })
  await once(relay.listen(0, "127.0.0.1"), "listening")
  context.after(() => [relay.close(), sockets.map((socket) => socket.destroy())])
  for (let turn = 0; turn < 3; turn++) await takeTurn(`http://127.0.0.1:${relay.address().port}`)
  assert.ok(heads > 0)
  assert.equal(sockets.filter((socket) => socket.readableEnded).length, 0)
})

/**
 * Takes a turn and loads the chat. Returns the numbers of requests of both that were fetched.
 * `install` receives the counting `fetch`, and returns options for the chats.
 */
async function fetchedBy(context, install) {
  const front = await proxy(context, server)
  const original = fetch
  let fetched = 0
  const options = install((...given) => (fetched++, original(...given)))

  const load = await takeTurn(front.url, options)
  const turn = fetched
  const all = front.requests.length
  assert.equal((await load()).length, 2)
  return { turn, all, load: fetched - turn }
}

test("a chat's route bypasses the `fetch` of Next.js, but a page's `load` does not", async (context) => {
  const { turn, load } = await fetchedBy(context, (own) => replaceFetch(context, asNext(own)))
  assert.deepEqual({ turn, load }, { turn: 0, load: 1 })
})

for (const way of ["Node.js", "Next.js"]) {
  test(`in ${way}, the option \`fetch\` receives every request of a chat`, async (context) => {
    if (way === "Next.js") replaceFetch(context, asNext(fetch))
    const { turn, all, load } = await fetchedBy(context, (own) => ({ fetch: own }))
    assert.deepEqual({ turn, load }, { turn: all, load: 1 })
  })
}
