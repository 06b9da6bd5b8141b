// `streamkeeper/streams`: the shared trials, and what only this package has.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { randomUUID } from "node:crypto"
import { getEventListeners } from "node:events"
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { after, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { promisify } from "node:util"
import { StreamError, follow, followMany, openWriter } from "streamkeeper/streams"
import {
  Program,
  ROOT,
  eventually,
  forwarding,
  newFolder,
  proxy,
  serveHttp,
} from "../kit/index.mjs"

const server = await Program.server("--sse-lifetime", "1s").start()
after(() => Program.endAll())

async function newStream(type = "application/json", body = undefined, name = randomUUID()) {
  const path = `/v1/stream/${name}`
  const url = server.url + path
  async function send(method, body, more) {
    const response = await fetch(url, { method, body, headers: { "content-type": type, ...more } })
    assert.ok(response.ok, await response.text())
    return response.headers.get("stream-next-offset")
  }
  await send("PUT", body)
  const close = () => send("POST", undefined, { "stream-closed": "true" })
  return { path, url, send, close, append: (body) => send("POST", body) }
}

async function all(batches) {
  const found = []
  for await (const batch of batches) found.push(batch)
  return found
}

const next = async (batches) => (await batches.next()).value
const textOf = async (batches) => (await all(batches)).map(({ text }) => text).join("")

test("the shared trials pass, with the package installed outside the checkout", async () => {
  const cwd = newFolder()
  const run = (program, ...words) => promisify(execFile)(program, words, { cwd })
  writeFileSync(join(cwd, "package.json"), "{}")
  writeFileSync(join(cwd, "streams.mjs"), 'export * from "streamkeeper/streams"')
  await run("npm", "pack", "--silent", join(ROOT, "sdk/js"))
  await run("npm", "install", "--offline", "--no-audit", "./streamkeeper-0.0.0.tgz")
  const reader = join(import.meta.dirname, "reader.mjs")
  const { stderr } = await run(process.execPath, reader, join(cwd, "streams.mjs"))
  assert.match(stderr, /^(\d+) of \1 trials pass$/m)
})

test("an idle reader is told once that it is connected and up to date", async (context) => {
  const stream = await newStream("application/json", "1")
  const front = await proxy(context, server)
  const statuses = []
  const onStatus = (status) => statuses.push(status)
  const reading = all(follow(front.url + stream.path, { offset: "now", onStatus }))
  await eventually("new connections", () => front.requests.length >= 4)
  const offset = await stream.close()
  const empty = { kind: "messages", messages: [], json: "[]" }
  assert.deepEqual(await reading, [{ ...empty, offset, upToDate: true }])
  assert.deepEqual(statuses, [{ connected: true }])
})

test("leaving the loop and the signal close the connection", async (context) => {
  for (const leaves of [true, false]) {
    const stream = await newStream()
    let open = 0
    const front = await proxy(context, server, ({ url }, response) => {
      if (!url.includes("sse")) return false
      open++
      response.on("close", () => open--).writeHead(200, { "content-type": "text/event-stream" })
      const control = 'event: control\r\ndata: {"streamNextOffset":"a"}\r\n\r\n'
      return response.write(`event: data\r\ndata: [1]\r\n\r\n${control}`.repeat(2)) || true
    })
    const aborter = new AbortController()
    const batches = follow(front.url + stream.path, { signal: aborter.signal })
    await next(batches)
    assert.deepEqual((await next(batches)).messages, [1])
    if (leaves) await batches.return()
    else aborter.abort(new Error("enough"))
    await eventually("the close", () => open === 0)
    if (!leaves) await assert.rejects(batches.next(), /enough/)
    assert.deepEqual(getEventListeners(aborter.signal, "abort"), [])
  }
})

test("the signal ends a pause, and a function that hangs", async (context) => {
  const busy = (_, response) => response.writeHead(503, { "retry-after": "9999999999" }).end()
  const url = await serveHttp(busy, context)
  const aborter = new AbortController()
  const options = { signal: aborter.signal, onStatus: () => setTimeout(() => aborter.abort(), 50) }
  const readers = [follow(url, options), follow(() => new Promise(() => {}), options)]
  await Promise.all(readers.map((reader) => assert.rejects(all(reader), { name: "AbortError" })))
})

test("a browser that comes online ends a pause, and replaces a silent connection", async (context) => {
  const window = new EventTarget()
  for (const name of ["addEventListener", "removeEventListener"]) {
    globalThis[name] = window[name].bind(window)
    context.after(() => delete globalThis[name])
  }
  const stream = await newStream("text/plain", "back")
  await stream.close()
  const front = await proxy(context, server, (_, response) => {
    if (front.requests.length === 1) response.writeHead(503, { "retry-after": "3000" }).end()
    return front.requests.length <= 2
  })
  const comeOnline = () => window.dispatchEvent(new Event("online"))
  const onStatus = ({ error }) => error && setTimeout(comeOnline, 50)
  const reading = textOf(follow(front.url + stream.path, { onStatus, idleTimeout: Infinity }))
  await eventually("the second request", () => front.requests.length === 2)
  comeOnline()
  assert.equal(await reading, "back")
  assert.deepEqual(getEventListeners(window, "online"), [])
})

test("a slow loop stops the download, and is not taken for silence", async (context) => {
  const stream = await newStream("application/octet-stream")
  for (let count = 0; count < 8; count++) await stream.append(Buffer.alloc(1 << 20))
  const front = await proxy(context, server)
  const batches = follow(front.url + stream.path, { idleTimeout: 2000 })
  const first = await next(batches)
  await sleep(2200)
  assert.deepEqual([front.requests.length, first.upToDate], [1, false])
  await stream.close()
  const sizes = [first, ...(await all(batches))].map(({ bytes }) => bytes.length >> 20)
  assert.deepEqual(sizes, [1, 2, 4, 1])
})

test("a wrong URL is reported without its query, even if `onStatus` throws", async (context) => {
  const logged = context.mock.method(console, "error", () => {})
  const aborter = new AbortController()
  function onStatus({ error }) {
    aborter.abort(error)
    throw new Error("a bug in the page")
  }
  const batches = follow(`${server.url}/wrong/news?secret`, { onStatus, signal: aborter.signal })
  await assert.rejects(all(batches), (error) => {
    assert.ok(error instanceof StreamError)
    assert.deepEqual([error.code, error.status], ["unavailable", 404])
    return error.message.startsWith(`Cannot read ${server.url}/wrong/news: 404 not_found`)
  })
  assert.equal(logged.mock.callCount(), 1)
})

test("invalid arguments fail at once", () => {
  const { url } = server
  for (const wrong of [undefined, "news", "localhost:4437/news", "http://ada:secret@localhost/"])
    assert.throws(() => follow(wrong), TypeError)
  for (const options of [{ offset: -1 }, { idleTimeout: 0 }, { headers: { "a b": "c" } }])
    assert.throws(() => follow(url, options), TypeError)
  assert.throws(() => followMany(url, { streams: "news" }), TypeError)
})

test("a URL with a fragment is refused, because it would name another stream", async () => {
  for (const fragment of ["#1", "#"]) {
    const url = `${server.url}/v1/stream/build${fragment}`
    for (const open of [follow, followMany, openWriter])
      await assert.rejects(async () => open(url), { name: "TypeError", message: /%23/ })
  }
})

test("a URL with a dot segment is refused, because it would name another stream", async () => {
  const base = `${server.url}/v1/stream/dots`
  for (const name of ["../a", "./a", "a/..", "a/.?b=c", "%2e%2E/a", ".%2e/a"]) {
    for (const open of [follow, followMany, openWriter])
      await assert.rejects(async () => open(`${base}/${name}`), /TypeError.*no segment/)
  }
  for (const name of [".../a", "..a/a..", ".a/a.", "a?b=/../"])
    await (await openWriter(`${base}/${name}`)).detach()
})

test("a relative URL of a page may begin with dot segments", async (context) => {
  globalThis.location = { href: `${server.url}/a/b/page` }
  context.after(() => delete globalThis.location)
  await (await openWriter("../../v1/stream/dots/relative")).detach()
  assert.equal((await fetch(`${server.url}/v1/stream/dots/relative`)).status, 200)
  await assert.rejects(async () => openWriter("../../v1/stream/dots/../a"), /no segment/)
})

test("a writer refuses a question mark that begins no parameter", async () => {
  const { url } = await newStream()
  for (const name of ["?", "?1", "? And how?"])
    await assert.rejects(async () => openWriter(url + name), { name: "TypeError", message: /%3F/ })
  await (await openWriter(`${url}?gateway&key=1`)).detach()
})

test("a trimmed reader can continue at the error's offset", async () => {
  const stream = await newStream()
  const offset = await stream.append("1")
  await stream.send("PATCH", undefined, { "stream-earliest-offset": await stream.append("2") })
  await stream.append("3")
  const error = await all(follow(`${stream.url}?offset=${offset}`)).catch((error) => error)
  const batch = await next(follow(stream.url, { offset: error.earliestOffset }))
  assert.deepEqual([error.code, batch.messages], ["trimmed", [3]])
})

test("a table arrives folded, and then with each change", async () => {
  const change = (value) =>
    JSON.stringify({ type: "t", key: "k", value, headers: { operation: "upsert" } })
  const stream = await newStream("application/json", `[${change({ n: 1 })},${change({ n: 2 })}]`)
  const batches = follow(`${stream.url}?fold=key`)
  const first = await next(batches)
  await stream.append(change({ n: 3 }))
  await stream.close()
  const messages = [first, ...(await all(batches))].flatMap(({ messages }) => messages)
  assert.deepEqual(
    messages.map(({ value }) => value.n),
    [2, 3],
  )
})

test("text has its charset, and an incomplete last character is not dropped", async () => {
  for (const [type, bytes, text] of [
    ["text/plain; charset=ISO-8859-1", [0x63, 0xe9, 0x80], "cé€"],
    ['text/plain; charset="windows-1251"', [0xe4, 0xe0], "да"],
    ["text/plain; charset=us-ascii", [0x63, 0xc3, 0xa9], "cé"],
    ["text/plain", [0x63, 0xc3], "c\ufffd"],
  ]) {
    const stream = await newStream(type)
    const reading = textOf(follow(stream.url))
    for (const byte of bytes) await stream.append(Buffer.of(byte))
    await stream.close()
    assert.equal(await reading, text, type)
    assert.equal(await textOf(follow(stream.url)), text, type)
  }
})

test("`json` has the numbers that `messages` has rounded", async () => {
  const id = "1234567890123456789"
  const name = randomUUID()
  const stream = await newStream("application/json", id, name)
  const batches = follow(stream.url)
  assert.equal((await next(batches)).json, `[${id}]`)
  await stream.append(`[1,${id}]`)
  assert.equal((await next(batches)).json, `[1,${id}]`)
  await Promise.all([batches.return(), stream.close()])
  const [{ json }] = await all(followMany(`${server.url}/v1/stream`, { streams: [name] }))
  assert.ok(json.includes(`[${id},1,${id}]`), json)
})

test("the server's pages receive the bytes of every type, with blanks", async () => {
  const stream = await newStream("application/json", '["secret"]')
  await stream.send("PATCH", undefined, { "stream-erase": "now-1..now" })
  const batches = follow(stream.url, { raw: true })
  const nextText = async () => Buffer.from((await next(batches)).bytes).toString()
  assert.equal(await nextText(), "[null    ]")
  await stream.append('["ü",2]')
  assert.equal(await nextText(), '["ü",2]')
  await batches.return()
  const text = await newStream("text/plain", Buffer.of(0xc3))
  assert.deepEqual([...(await next(follow(text.url, { raw: true }))).bytes], [0xc3])
})

test("a proxy that drops the query causes an error, and no repetition", async (context) => {
  const stream = await newStream("application/json", "[1,2]")
  const front = await proxy(context, server, forwarding())
  const batches = follow(front.url + stream.path, { onStatus() {} })
  assert.deepEqual((await next(batches)).messages, [1, 2])
  const refusal = { code: "refused", message: /forwards the query/ }
  await assert.rejects(batches.next(), refusal)
  const offset = await stream.append("3")
  await stream.append("4")
  for (const start of [offset, "now"])
    await assert.rejects(follow(front.url + stream.path, { offset: start }).next(), refusal)
})

test("a proxy that drops only the filter causes an error", async (context) => {
  const stream = await newStream("application/json", '[{"n":1},{"n":2}]')
  const path = `${stream.path}?where=n=2`
  const careless = await proxy(context, server, forwarding("offset", "live"))
  const refusal = { code: "refused", message: /not filtered.*forwards the query/ }
  for (const offset of ["-1", "now"])
    await assert.rejects(follow(careless.url + path, { offset }).next(), refusal)
  const careful = await proxy(context, server, forwarding("offset", "live", "where"))
  const batches = follow(careful.url + path)
  assert.deepEqual((await next(batches)).messages, [{ n: 2 }])
  await stream.append('[{"n":1},{"n":2,"isLive":true}]')
  assert.deepEqual((await next(batches)).messages, [{ n: 2, isLive: true }])
  await batches.return()
})

test("a proxy that drops the filter only from live reads causes an error", async (context) => {
  const stream = await newStream("application/json", '{"n":2}')
  const front = await proxy(context, server, (request) => {
    if (request.url.includes("live=")) forwarding("offset", "live", "timeout")(request)
  })
  const options = { idleTimeout: 2000, onStatus() {} }
  const batches = follow(`${front.url}${stream.path}?where=n=2`, options)
  assert.deepEqual((await next(batches)).messages, [{ n: 2 }])
  await stream.append('{"n":1}')
  await assert.rejects(batches.next(), { code: "refused", message: /not filtered/ })
})

test("a `fetch` without `body` and a signal without methods work", async () => {
  const stream = await newStream("application/json", "[1,2]")
  async function withoutBody(...given) {
    const response = await fetch(...given)
    const whole = await response.arrayBuffer()
    const { ok, status, headers } = response
    return { ok, status, headers, text() {}, arrayBuffer: async () => whole }
  }
  const signal = Object.assign(new EventTarget(), { aborted: false })
  const batches = follow(stream.url, {
    signal,
    fetch: withoutBody,
    idleTimeout: 500,
    onStatus() {},
  })
  assert.deepEqual((await next(batches)).messages, [1, 2])
  const later = next(batches)
  await stream.append("3")
  assert.deepEqual((await later).messages, [3])
  signal.aborted = true
  await assert.rejects(batches.next(), { name: "AbortError" })
})

test("an exception with which Next.js controls a page is passed on", async (context) => {
  const control = Object.assign(new Error("Dynamic server usage"), { digest: "DYNAMIC" })
  const fail = () => Promise.reject(control)
  const original = fetch
  globalThis.fetch = Object.assign(fail, { __nextPatched: true })
  context.after(() => void (globalThis.fetch = original))
  for (const options of [{}, { headers: fail }])
    await assert.rejects(follow(server.url, options).next(), (error) => error === control)
})

test("a request that is too long is refused", async () => {
  const streams = Array.from({ length: 1000 }, () => `${randomUUID()}/${randomUUID()}`)
  const batches = followMany(`${server.url}/v1/stream`, { streams })
  await assert.rejects(batches.next(), { code: "refused", message: /too long/ })
})

test("a proxy's 204 does not end the read of a prefix", async (context) => {
  const prefix = randomUUID()
  await newStream("application/json", "1", prefix)
  const front = await proxy(context, server, (_, response) => {
    return front.requests.length === 1 && response.writeHead(204).end()
  })
  const batches = followMany(`${front.url}/v1/stream`, { prefix, onStatus() {} })
  assert.deepEqual((await next(batches)).updates[0].messages, [1])
  await batches.return()
})

test("only 307 and 308 are followed, and `headers` reach no other origin", async (context) => {
  const stream = await newStream("text/plain", "a")
  await stream.close()
  const other = await proxy(context, server)
  const headers = { "x-api-key": "secret" }
  async function read(status, origin) {
    const front = await proxy(context, server, ({ url }, response) => {
      const location = (origin ?? "") + url
      return front.requests.length === 1 && response.writeHead(status, { location }).end()
    })
    assert.equal(await textOf(follow(front.url + stream.path, { headers, onStatus() {} })), "a")
    return front.requests.map(({ headers }) => headers["x-api-key"])
  }
  assert.deepEqual(await read(308), ["secret", "secret"])
  assert.deepEqual(await read(302, other.url), ["secret", "secret"])
  await assert.rejects(read(301, other.url), {
    code: "refused",
    message: new RegExp(`301 moved to ${other.url}${stream.path}\\. `),
  })
  assert.deepEqual(other.requests, [])
  assert.deepEqual(await read(307, other.url), ["secret"])
  assert.equal(other.requests[0].headers["x-api-key"], undefined)
})

test("a browser follows a hidden redirect only without `headers`", async () => {
  const stream = await newStream("text/plain", "a")
  await stream.close()
  const hiding = async (url, init) =>
    init.redirect === "manual" ? { type: "opaqueredirect" } : fetch(url, init)
  assert.equal(await textOf(follow(stream.url, { fetch: hiding })), "a")
  const aborter = new AbortController()
  const onStatus = ({ error }) => aborter.abort(error)
  const options = { headers: { "x-api-key": "secret" }, onStatus, signal: aborter.signal }
  await assert.rejects(all(follow(stream.url, { ...options, fetch: hiding })), /Use the final URL/)
})

test("signed URLs work for pages, events and long-polls", async (context) => {
  const keys = join(newFolder(), "keys.json")
  const key = Program.run("key", "create", "--keys", keys, "--grant", "*:*", "--sign").trim()
  const locked = await Program.server(
    "--keys",
    keys,
    "--anonymous",
    "create,append,close:*",
  ).start()
  const front = await proxy(context, locked, ({ url }, response) => {
    const isFirstLive = url.includes("sse") && front.requests.length === 2
    return isFirstLive && response.writeHead(400).end()
  })
  const url = `${front.url}/v1/stream/a%20b`
  const direct = url.replace(front.url, locked.url)
  const headers = { "content-type": "application/json" }
  await fetch(direct, { method: "PUT", headers })
  const signed = (url) => Program.run("sign", "--key", key, url).trim()
  const readers = [
    follow(() => signed(`${url}?where=say=a+b`)),
    follow(signed(`${direct}?live=sse`)),
    followMany(signed(`${locked.url}/v1/stream/?live=sse&stream=a%20b`), { streams: ["a b"] }),
  ].map(all)
  await eventually("a long-poll", () => front.requests.some(({ url }) => url.includes("long-poll")))
  const body = '{"say":"a b"}'
  await fetch(direct, { method: "POST", body, headers: { ...headers, "stream-closed": "true" } })
  for (const batches of await Promise.all(readers)) {
    const parts = batches.flatMap((batch) => batch.updates ?? batch)
    assert.deepEqual(
      parts.flatMap(({ messages }) => messages),
      [{ say: "a b" }],
    )
  }
})

test("many streams report a deletion between two connections", async (context) => {
  const prefix = `${randomUUID()}/`
  const gone = await newStream("text/plain", "a", `${prefix}gone`)
  await newStream("text/plain", "b", `${prefix}kept`)
  let connections = 0
  const front = await proxy(context, server, async () => {
    if (++connections === 2) await gone.send("DELETE")
  })
  for await (const batch of followMany(`${front.url}/v1/stream`, { prefix })) {
    if (!batch.deletedExcept) continue
    const updates = batch.updates.map(({ stream, status }) => [stream, status])
    assert.deepEqual(updates, [[`${prefix}gone`, "deleted"]])
    assert.deepEqual(batch.deletedExcept, [`${prefix}kept`])
    break
  }
})

test("`followMany` delivers no other streams behind a proxy that filters the query", async (context) => {
  const prefix = `${randomUUID()}/`
  await newStream("text/plain", "a", `${prefix}wanted`)
  await newStream("text/plain", "b", `${prefix}other`)
  const front = await proxy(context, server, forwarding("offset", "live"))
  for (const options of [{ prefix: `${prefix}w` }, { streams: [`${prefix}wanted`] }]) {
    const batches = followMany(`${front.url}/v1/stream`, options)
    await assert.rejects(batches.next(), { code: "refused", message: /forwards the query/ })
  }
})

test("an empty list of streams is not taken for all streams", async () => {
  await newStream("text/plain", "a")
  for (const streams of [[], new Set()])
    assert.equal(await next(followMany(`${server.url}/v1/stream`, { streams })), undefined)
})

test("`followMany` reports the URL of a single stream", async () => {
  const { url } = await newStream("application/json", "1")
  const aborter = new AbortController()
  const onStatus = ({ error }) => error && aborter.abort(error)
  const batches = followMany(url, { onStatus, signal: aborter.signal })
  await assert.rejects(all(batches), /not the base URL/)
})

test("the guide's script prints the messages, and ends at the close", async () => {
  const guide = readFileSync(join(ROOT, "docs/guides/reading.md"), "utf8")
  const code = /```js\n(.*?)```/s.exec(guide)[1].replace("http://localhost:4437", server.url)
  const stream = await newStream("application/json", '{"say":"hello"}', "reading/chat")
  await stream.close()
  const words = ["--input-type=module", "-e", code]
  const { stdout } = await promisify(execFile)(process.execPath, words, {
    cwd: import.meta.dirname,
  })
  assert.equal(stdout, "hello\n")
})
