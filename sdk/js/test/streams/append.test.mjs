// `append`: one message, stored once.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { randomUUID } from "node:crypto"
import { join } from "node:path"
import { after, test } from "node:test"
import { promisify } from "node:util"
import { append } from "streamkeeper/streams"
import { Program, checkCases, newFolder, proxy } from "../kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())

const urlOf = (name, via = server) => `${via.url}/v1/stream/${name}`
const read = (name) => fetch(urlOf(name))
const messagesOf = async (name) => (await read(name)).json()
const methodsOf = (front) => front.requests.splice(0).map(({ method }) => method)
const onStatus = () => {}

test("concurrent calls store each key once, and each other message, whatever is lost", async (context) => {
  await checkCases("append", 4, async ({ random }) => {
    let faults = 6
    const front = await proxy(context, server, (_, response) => {
      if (random(3) || faults-- <= 0) return false
      return random(2) ? "lose" : response.writeHead(502).end()
    })
    const name = randomUUID()
    const calls = Array.from({ length: 12 }, (_, call) =>
      random(3) ? { key: random(4) } : { call },
    )
    const send = ({ call, ...key }) =>
      append(urlOf(name, front), { call, ...key }, { ...key, onStatus })
    const results = await Promise.all(calls.map(send))
    const textsOf = (messages) => messages.map((message) => JSON.stringify(message)).sort()
    assert.deepEqual(textsOf(await messagesOf(name)), [...new Set(textsOf(calls))])
    const news = textsOf(calls.filter((_, at) => results[at].isNew))
    assert.deepEqual(news, [...new Set(news)])
    for (const [at, { offset }] of results.entries()) {
      const later = await messagesOf(`${name}?offset=${offset}`)
      assert.ok(!textsOf(later).includes(JSON.stringify(calls[at])))
    }
  })
})

test("a known server costs one request, and a repeat says so, even on a closed stream", async (context) => {
  const front = await proxy(context, server)
  const name = randomUUID()
  const url = urlOf(name, front)
  await append(urlOf(randomUUID(), front), 0, { key: 7 })
  assert.deepEqual(methodsOf(front), ["HEAD", "PUT", "POST"])
  assert.ok((await append(url, [1], { key: 7, ttl: 600 })).isNew)
  assert.deepEqual(methodsOf(front), ["POST", "PUT", "POST"])
  const { isNew, offset } = await append(url, 2, { key: "8" })
  assert.deepEqual([isNew, methodsOf(front)], [true, ["POST"]])
  await fetch(url, { method: "POST", headers: { "stream-closed": "true" } })
  for (const key of [7n, "7", 8])
    assert.deepEqual(await append(url, 3, { key }), { isNew: false, offset })
  for (const options of [{ key: 9 }, {}])
    await assert.rejects(append(url, 4, options), { name: "StreamError", code: "closed" })
  assert.deepEqual(await messagesOf(name), [[1], 2])
  assert.equal((await fetch(url, { method: "HEAD" })).headers.get("stream-ttl"), "600")
})

test("after a lost response, only a call with a key is not new", async (context) => {
  for (const options of [{ key: "a" }, {}]) {
    let posts = 0
    const front = await proxy(context, server, ({ body }) => body && !posts++ && "lose")
    const name = randomUUID()
    const text = { contentType: "text/plain", onStatus, ...options }
    const { isNew } = await append(urlOf(name, front), "é", text)
    assert.deepEqual([isNew, posts, await (await read(name)).text()], [!options.key, 2, "é"])
  }
})

test("a stale epoch is replaced only if no attempt can have been stored", async (context) => {
  const refuse = (response) => response.writeHead(403, { "producer-epoch": "1" }).end()
  for (const isLost of [false, true]) {
    const verdicts = isLost ? [() => "lose", refuse] : [refuse]
    const front = await proxy(
      context,
      server,
      ({ body }, response) => body && verdicts.shift()?.(response),
    )
    const name = randomUUID()
    const call = append(urlOf(name, front), 1, { onStatus })
    await (isLost ? assert.rejects(call, /may or may not be stored/) : call)
    assert.deepEqual(await messagesOf(name), [1])
  }
})

test("a server that does not announce keys receives no data, even beside one that does", async (context) => {
  const front = await proxy(context, server, (request) => {
    request.url = request.url.replace(/^\/(new|old)/, "")
  })
  const name = randomUUID()
  const send = (path, options) => append(urlOf(name, { url: front.url + path }), path, options)
  await send("/new", { key: 1 })
  front.hiddenHeaders = ["stream-extensions"]
  const refusal = { code: "refused", message: /`idempotency-key`.*Upgrade the server/ }
  await assert.rejects(send("/old", { key: 2 }), refusal)
  await assert.rejects(send("/new", { key: 3, fetch }), refusal)
  const later = Date.now() + 60_000
  context.mock.method(Date, "now", () => later)
  await assert.rejects(send("/new", { key: 4 }), refusal)
  await send("/old")
  assert.deepEqual(await messagesOf(name), ["/new", "/old"])
})

test("the grant `append` suffices for a stream that exists", async () => {
  const keys = ["--keys", join(newFolder(), "keys.json")]
  const headersWith = (grant) => ({
    authorization: `Bearer ${Program.run("key", "create", ...keys, "--grant", grant).trim()}`,
    "content-type": "application/json",
  })
  const all = headersWith("*:*")
  const headers = headersWith("append:*")
  const guarded = await Program.server(...keys).start()
  await fetch(urlOf("a", guarded), { method: "PUT", headers: all })
  for (const options of [{ key: 1 }, {}]) {
    assert.ok((await append(urlOf("a", guarded), 1, { headers, ...options })).isNew)
    await assert.rejects(append(urlOf("b", guarded), 1, { headers, ...options }), {
      code: "forbidden",
    })
  }
})

test("a wrong argument sends nothing", async (context) => {
  const front = await proxy(context, server)
  const url = urlOf(randomUUID(), front)
  for (const key of [undefined, null, "", " a", "a\n", "é", "a".repeat(257), 1.5, 2 ** 53, NaN, {}])
    await assert.rejects(append(url, 1, { key }), { name: "TypeError", message: /`key`/ })
  await assert.rejects(append(url, undefined), TypeError)
  await assert.rejects(append(url, "", { contentType: "text/plain" }), /empty/)
  await assert.rejects(append(url, 1, { timeout: 5 }), /AbortSignal.timeout/)
  await assert.rejects(append(`${url}#a`, 1), TypeError)
  await assert.rejects(append(url, 1, { signal: AbortSignal.abort() }), { name: "AbortError" })
  assert.deepEqual(front.requests, [])
})

test("a call leaves nothing running, whether it succeeds or meets its time limit", async (context) => {
  const silent = await proxy(context, server, () => true)
  const failing = await proxy(context, server, (_, response) =>
    response.writeHead(503, { "retry-after": "3600" }).end(),
  )
  const program = `import { append } from "streamkeeper/streams"
    for (const key of [{ key: 1 }, {}]) {
      await append("${urlOf(randomUUID())}", 1, key)
      for (const url of ["${urlOf("a", silent)}", "${urlOf("a", failing)}"])
        await append(url, 1, { ...key, signal: AbortSignal.timeout(100), onStatus() {} })
          .catch(({ name }) => process.stdout.write(name + " "))
    }
    process.exitCode = process.getActiveResourcesInfo().includes("Timeout") ? 1 : 0`
  const words = ["--input-type=module", "-e", program]
  const options = { cwd: import.meta.dirname, timeout: 50_000 }
  const { stdout } = await promisify(execFile)(process.execPath, words, options)
  assert.equal(stdout, "TimeoutError ".repeat(4))
})
