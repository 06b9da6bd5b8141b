// What carries a request: `node:http` with the settings of the program, or a `fetch`.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { randomUUID } from "node:crypto"
import { readFileSync } from "node:fs"
import http from "node:http"
import https from "node:https"
import { after, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { promisify } from "node:util"
import { brotliCompressSync, gzipSync } from "node:zlib"
import { createResumableStreamContext } from "streamkeeper/resumable-stream"
import { follow, followMany, openWriter, work } from "streamkeeper/streams"
import { request } from "../dist/core/request.js"
import { data, typed, worker } from "./answers-kit.mjs"
import { Program, eventually, listen, newCertificate, proxy, serveHttp } from "./kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())

const newPath = () => `/v1/stream/${randomUUID()}`

/** Makes a reader throw its first failure. */
function impatient() {
  const aborter = new AbortController()
  return { signal: aborter.signal, onStatus: ({ error }) => error && aborter.abort(error) }
}

async function firstBatch(batches) {
  for await (const batch of batches) return batch
}

async function write(url, message, options) {
  const writer = await openWriter(url, options)
  await writer.append(message)
  await writer.detach()
}

/** Runs a program that has `follow` and `openWriter`, and returns its output. */
async function run(code, { env, before = "" } = {}) {
  const start = `${before}\nconst { follow, openWriter } = await import("streamkeeper/streams")`
  const words = ["--input-type=module", "-e", `${start}\n${code}`]
  const options = { cwd: import.meta.dirname, env: { ...process.env, ...env }, timeout: 40_000 }
  return (await promisify(execFile)(process.execPath, words, options)).stdout
}

/** Replaces the global agent of a module until the test ends. */
function setGlobalAgent(context, module, agent) {
  const original = module.globalAgent
  module.globalAgent = agent
  context.after(() => void (module.globalAgent = original))
}

test("behind a forward proxy, a writer continues after a silence", async (context) => {
  const path = newPath()
  const targets = new Set()
  let isSilent = true
  const front = await proxy(context, server, (received) => {
    targets.add(received.url)
    received.url = new URL(received.url).pathname
    if (received.body !== "[1]" || !isSilent) return false
    isSilent = false
    return true
  })
  const env = { NODE_USE_ENV_PROXY: "1", http_proxy: front.url, no_proxy: "", NO_PROXY: "" }
  const program = `
    const writer = await openWriter("${server.url + path}", { requestTimeout: 1500, onStatus() {} })
    await writer.append(1)
    await writer.close()`
  await run(program, { env })
  assert.deepEqual([...targets, isSilent], [server.url + path, false])
  assert.deepEqual(await (await fetch(server.url + path)).json(), [1])
})

test("the certificates of the current global agent apply", async (context) => {
  const files = newCertificate()
  const cert = readFileSync(files.cert)
  const secure = https.createServer({ cert, key: readFileSync(files.key) }, (_, response) =>
    response.writeHead(200, { "content-type": "text/plain", "stream-next-offset": "1" }).end("a"),
  )
  context.after(() => secure.close().closeAllConnections())
  const url = `https://127.0.0.1:${await listen(secure)}/`
  await assert.rejects(firstBatch(follow(url, impatient())), /self-signed certificate/)
  setGlobalAgent(context, https, new https.Agent({ ca: cert }))
  assert.equal((await firstBatch(follow(url, impatient()))).text, "a")
})

test("a limit of the global agent does not let a reader block a writer", async (context) => {
  setGlobalAgent(context, http, new http.Agent({ maxSockets: 1, maxTotalSockets: 1 }))
  const url = server.url + newPath()
  await write(url, 1)
  const batches = follow(url)
  await batches.next()
  const [{ value }] = await Promise.all([batches.next(), sleep(100).then(() => write(url, 2))])
  assert.deepEqual(value.messages, [2])
  await batches.return()
})

test("a global agent of a library is used as it is", async (context) => {
  const agent = new (class extends http.Agent {})()
  const { mock } = context.mock.method(agent, "createConnection")
  setGlobalAgent(context, http, agent)
  await write(server.url + newPath(), 1)
  assert.ok(mock.callCount() > 0)
})

test("a library's limit of connections does not let readers block a writer", async (context) => {
  const agent = new (class extends http.Agent {})({ maxSockets: 1 })
  const { mock } = context.mock.method(agent, "createConnection")
  setGlobalAgent(context, http, agent)
  await write(server.url + newPath(), 1)
  assert.equal(mock.callCount(), 0)
})

test("the time limit of a library's agent does not end a request", async (context) => {
  // The rule of the package `agentkeepalive`.
  class Impatient extends http.Agent {
    addRequest(request, options) {
      super.addRequest(request, options)
      setTimeout(() => request.listenerCount("timeout") || request.destroy(), 20)
    }
  }
  setGlobalAgent(context, http, new Impatient())
  const url = await serveHttp(async (_, response) => {
    await sleep(100)
    response.writeHead(200, { "stream-next-offset": "1" }).end()
  }, context)
  assert.ok((await request({ url, headers: {}, retryMs: 0 }, { method: "GET" })).ok)
})

test("a reader may ask for compression", async (context) => {
  for (const [encoding, compress] of [
    ["gzip", gzipSync],
    ["br", brotliCompressSync],
  ]) {
    const url = await serveHttp(({ headers }, response) => {
      const own = { "content-type": "text/plain", "stream-next-offset": "1" }
      response.writeHead(200, { ...own, "content-encoding": headers["accept-encoding"] })
      response.end(compress("a".repeat(200_000)))
    }, context)
    const batches = follow(url, { headers: { "Accept-Encoding": encoding }, ...impatient() })
    assert.equal((await firstBatch(batches)).text, "a".repeat(200_000))
  }
})

test("a response without a body needs no decompression, whatever it declares", async (context) => {
  const headers = { "stream-next-offset": "1", "content-encoding": "gzip" }
  const url = await serveHttp(
    ({ method }, response) => response.writeHead(method === "HEAD" ? 200 : 204, headers).end(),
    context,
  )
  for (const method of ["HEAD", "POST"])
    assert.ok((await request({ url, headers: {}, retryMs: 0 }, { method })).ok)
})

test("the length of another request's body is not sent", async (context) => {
  let seen
  const url = await serveHttp((request, response) => {
    seen = request.headers
    request.resume().on("end", () => response.writeHead(204, { "stream-next-offset": "1" }).end())
  }, context)
  const headers = { host: "app.example", "content-length": "1", "x-user": "ada" }
  for (const more of [{}, { "transfer-encoding": "chunked" }]) {
    const stream = { url, headers: { ...headers, ...more }, retryMs: 0 }
    await request(stream, { method: "POST", body: "whole" })
    assert.deepEqual(
      [seen.host, seen["content-length"], seen["x-user"]],
      ["app.example", "5", "ada"],
    )
  }
})

test("a response that breaks off is not called aborted", async (context) => {
  const url = await serveHttp((_, response) => {
    response.writeHead(200, { "stream-next-offset": "1" }).write("a", () => response.destroy())
  }, context)
  const reading = request({ url, headers: {}, retryMs: 0 }, { method: "GET" })
  await assert.rejects(reading, /closed the connection/)
})

test("events that the loop does not take stop the download", async (context) => {
  const event = `event: data\ndata: ["${"a".repeat(1 << 16)}"]\n\nevent: control\ndata: {"streamNextOffset":"2"}\n\n`
  const page = { "content-type": "application/json", "stream-up-to-date": "true" }
  let sent = 0
  const url = await serveHttp(({ url }, response) => {
    if (!url.includes("live=sse"))
      return response.writeHead(200, { ...page, "stream-next-offset": "1" }).end("[]")
    response.writeHead(200, { "content-type": "text/event-stream" })
    const send = () => sent++ < 2000 && response.write(event, send)
    return send()
  }, context)
  const batches = follow(url)
  await batches.next()
  await batches.next()
  await eventually("a pause", async () => sent === (await sleep(300).then(() => sent)))
  assert.ok(sent < 1000, `${sent} events`)
  await batches.return()
})

test("a program exits although it has left a reader connected", async () => {
  const program = `
    const url = "${server.url + newPath()}"
    const writer = await openWriter(url)
    const batches = follow(url)
    await batches.next()
    setTimeout(() => writer.append(1), 200)
    console.log((await batches.next()).value.json)`
  assert.equal(await run(program), "[1]\n")
})

test("workerd receives no option `cache`, which older versions refuse", async () => {
  const before = `
    Object.defineProperty(globalThis, "navigator", { value: { userAgent: "Cloudflare-Workers" } })
    const original = fetch
    globalThis.fetch = (url, init) => (console.log("cache" in init), original(url, init))`
  const url = server.url + newPath()
  await write(url, 1)
  assert.equal(await run(`await follow("${url}").next()`, { before }), "false\n")
})

const USERS = {
  openWriter: (base, options) => write(`${base}/${randomUUID()}`, 1, options),
  follow: (base, options) => firstBatch(follow(`${base}/missing`, options)).catch(() => {}),
  followMany: (base, options) => firstBatch(followMany(base, { ...options, streams: ["missing"] })),
  work: (base, options) =>
    work(`${base}/__ds/subscriptions/missing`, () => {}, options).catch(() => {}),
  keep: (url, options) => data(worker(server, { url, ...options }).keep("a", typed("data: 1\n\n"))),
  createResumableStreamContext: (url, options) =>
    createResumableStreamContext({ url, ...options }).hasExistingStream("missing"),
}

for (const [name, use] of Object.entries(USERS)) {
  test(`the option \`fetch\` receives every request of ${name}`, async (context) => {
    const front = await proxy(context, server)
    const own = context.mock.fn(fetch)
    await use(`${front.url}/v1/stream`, { fetch: own })
    assert.ok(front.requests.length > 0)
    assert.equal(own.mock.callCount(), front.requests.length)
    await assert.rejects(async () => use(front.url, { fetch: "no" }), /`fetch` must be a function/)
  })
}

test("writers with different functions `fetch` share no request", async (context) => {
  const front = await proxy(context, server)
  const as = (user) => (url, init) => fetch(url, { ...init, headers: { ...init.headers, user } })
  const fetches = { a: as("a"), b: as("b") }
  const users = ["a", "b", "a", "b"]
  const writers = await Promise.all(
    users.map((user) => openWriter(front.url + newPath(), { fetch: fetches[user] })),
  )
  await Promise.all(writers.map((writer, n) => writer.append(users[n])))
  await Promise.all(writers.map((writer) => writer.detach()))
  const sent = front.requests
    .filter(({ isBatch }) => isBatch)
    .map(({ headers, body }) => [headers.user, ...JSON.parse(body).entries.map(({ text }) => text)])
  assert.deepEqual(sent.sort(), [
    ["a", '["a"]', '["a"]'],
    ["b", '["b"]', '["b"]'],
  ])
})

test("Next.js sees the first request of a reader, even behind a wrapper of its `fetch`", async () => {
  const url = server.url + newPath()
  const before = `
    const original = fetch
    globalThis.fetch = (url, init) => (console.log(init.cache), original(url, init))`
  await write(url, 1)
  const program = `
    const batches = follow("${url}")
    await batches.next()
    await original("${url}", { method: "POST", headers: { "stream-closed": "true" } })
    for await (const batch of batches);`
  assert.equal(await run(program, { before, env: { NEXT_RUNTIME: "nodejs" } }), "no-store\n")
  await write(url + 2, 1)
  assert.equal(await run(program.replaceAll(url, url + 2), { before }), "")
})
