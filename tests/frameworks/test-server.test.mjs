// The class `DurableStreamTestServer` of the package `streamkeeper` behaves as that of `@durable-streams/server`: the
// same tests run with both.

import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { mkdtempSync, rmSync } from "node:fs"
import { createServer, request } from "node:http"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { describe, test } from "node:test"
import { DurableStream, stream } from "@durable-streams/client"
import * as reference from "@durable-streams/server"
import * as streamkeeper from "streamkeeper"

const text = { "content-type": "text/plain" }

/** Calls `use` with the URL of a server, which ends afterwards. */
async function running(Server, options, use) {
  const server = new Server({ port: 0, ...options })
  try {
    return await use(await server.start(), server)
  } finally {
    await server.stop()
  }
}

for (const [name, { DurableStreamTestServer: Server }] of Object.entries({ reference, streamkeeper })) {
  describe(name, () => {
    test("it starts, stops, and has a URL in between", async () => {
      const server = new Server({ port: 0 })
      assert.throws(() => server.url, /not started/)
      const url = await server.start()
      assert.match(url, /^http:\/\/127\.0\.0\.1:\d+$/)
      assert.equal(server.url, url)
      await assert.rejects(server.start(), /already started/)
      await server.stop()
      await server.stop()
      assert.throws(() => server.url, /not started/)
      await assert.rejects(fetch(url))
    })

    test("a port that is taken is reported as by Node.js", async () => {
      await running(Server, {}, async (url) => {
        for (const options of [{}, { onStreamCreated() {} }]) {
          const second = new Server({ port: Number(new URL(url).port), ...options })
          await assert.rejects(second.start(), { code: "EADDRINUSE" })
        }
      })
    })

    test("streams in memory are there again after a restart", async () => {
      const server = new Server({ port: 0 })
      const first = await server.start()
      const created = await fetch(`${first}/v1/stream/kept`, { method: "PUT", headers: text, body: "all" })
      const end = created.headers.get("stream-next-offset")
      await server.stop()
      const second = await server.start()
      const response = await fetch(`${second}/v1/stream/kept?offset=-1`)
      assert.equal(await response.text(), "all")
      assert.equal(response.headers.get("stream-next-offset"), end)
      await server.stop()
    })

    test("a folder keeps streams for another server", async () => {
      const dataDir = mkdtempSync(join(tmpdir(), "streamkeeper-test-"))
      const put = { method: "PUT", headers: text, body: "all" }
      await running(Server, { dataDir }, (url) => fetch(`${url}/v1/stream/kept`, put))
      const read = async (url) => (await fetch(`${url}/v1/stream/kept?offset=-1`)).text()
      assert.equal(await running(Server, { dataDir }, read), "all")
      rmSync(dataDir, { recursive: true })
    })

    test("a hook has ended when the request is answered", async () => {
      const events = []
      const hook = async (event) => {
        await new Promise((resolve) => setTimeout(resolve, 20))
        events.push(event)
      }
      await running(Server, { onStreamCreated: hook, onStreamDeleted: hook }, async (url) => {
        const address = `${url}/v1/stream/a%20b`
        const handle = await DurableStream.create({ url: address, contentType: "text/plain" })
        assert.deepEqual(
          events.map(({ type, path, contentType }) => [type, path, contentType]),
          [["created", "/v1/stream/a%20b", "text/plain"]],
        )
        assert.ok(Math.abs(events[0].timestamp - Date.now()) < 60_000)
        await DurableStream.create({ url: address, contentType: "text/plain" })
        assert.equal(events.length, 1, "it exists already")
        await handle.append("x".repeat(100_000))
        assert.equal(await (await stream({ url: address, live: false })).text(), "x".repeat(100_000))
        await handle.delete()
        assert.equal(events[1].type, "deleted")
        assert.equal(events[1].path, "/v1/stream/a%20b")
        assert.equal(events.length, 2)
      })
    })

    test("live data and the end of a reader pass where hooks are called", async () => {
      await running(Server, { onStreamCreated() {} }, async (url) => {
        const handle = await DurableStream.create({ url: `${url}/v1/stream/live`, contentType: "text/plain" })
        const reader = await stream({ url: handle.url, live: "sse" })
        const pieces = reader.textStream()[Symbol.asyncIterator]()
        for (const piece of ["one", "two"]) {
          await handle.append(piece)
          assert.equal((await pieces.next()).value, piece)
        }
        reader.cancel()
      })
    })

    test("faults are injected into the next requests to a path", async () => {
      await running(Server, { onStreamCreated() {} }, async (url, server) => {
        const path = "/v1/stream/faulty"
        const get = () => fetch(`${url}${path}?offset=-1`)
        const body = JSON.stringify(["x".repeat(500)])
        await fetch(url + path, { method: "PUT", headers: { "content-type": "application/json" }, body })
        server.injectError(path, 503, 2, 7)
        for (const status of [503, 503, 200]) {
          const response = await get()
          assert.equal(response.status, status)
          if (status === 503) assert.equal(response.headers.get("retry-after"), "7")
          await response.text()
        }
        server.injectFault(path, { dropConnection: true, method: "GET" })
        assert.equal((await fetch(url + path, { method: "HEAD" })).status, 200)
        await assert.rejects(get())
        server.injectFault(path, { truncateBodyBytes: 10 })
        assert.equal(await (await get()).text(), body.slice(0, 10))
        server.injectFault(path, { corruptBody: true })
        await assert.rejects((await get()).json(), SyntaxError)
        server.injectFault(path, { status: 500 })
        server.clearInjectedFaults()
        assert.equal(await (await get()).text(), body)
        const fault = { method: "POST", body: JSON.stringify({ path, status: 418 }) }
        await fetch(`${url}/_test/inject-error`, fault)
        assert.equal((await get()).status, 418)
        server.injectFault(path, { injectSseEvent: { eventType: "odd", data: "thing" } })
        const live = await fetch(`${url}${path}?offset=-1&live=sse`)
        const { value } = await live.body.getReader().read()
        assert.match(new TextDecoder().decode(value), /^event: odd\ndata: thing\n\n/)
      })
    })

    test("clear() deletes all streams before it returns", async () => {
      await running(Server, { host: "0.0.0.0" }, async (url, server) => {
        const put = (body) => fetch(`${url}/v1/stream/a%2Fb`, { method: "PUT", headers: text, body })
        assert.equal((await put("old")).status, 201)
        server.clear()
        assert.equal((await put("new")).status, 201)
        assert.equal(await (await fetch(`${url}/v1/stream/a%2Fb?offset=-1`)).text(), "new")
      })
    })

    test("options reach the server", async () => {
      await running(Server, { longPollTimeout: 50, compression: false }, async (url) => {
        const body = "x".repeat(5000)
        await fetch(`${url}/v1/stream/a`, { method: "PUT", headers: text, body })
        const response = await fetch(`${url}/v1/stream/a?offset=-1`)
        assert.equal(response.headers.get("content-encoding"), null)
        const offset = response.headers.get("stream-next-offset")
        assert.equal((await fetch(`${url}/v1/stream/a?offset=${offset}&live=long-poll`)).status, 204)
      })
    })

    test("every name and every origin may use it", async () => {
      await running(Server, {}, async (url) => {
        const headers = { ...text, host: "streams.example", origin: "https://app.example" }
        const sent = request(`${url}/v1/stream/a`, { method: "PUT", headers }).end()
        const [response] = await once(sent, "response")
        response.resume()
        assert.equal(response.statusCode, 201)
        assert.equal(response.headers["access-control-allow-origin"], "*")
      })
    })

    test("every path is a stream", async () => {
      await running(Server, {}, async (url) => {
        for (const path of ["/db/a", "/a", "/v1/stream/b"]) {
          const created = await fetch(url + path, { method: "PUT", headers: text, body: path })
          assert.equal(created.headers.get("location"), url + path)
          assert.equal(await (await fetch(`${url}${path}?offset=-1`)).text(), path)
        }
      })
    })

    test("webhooks call servers of this machine", async () => {
      const called = Promise.withResolvers?.() ?? {}
      called.promise ??= new Promise((resolve) => (called.resolve = resolve))
      const application = createServer((incoming, outgoing) => {
        outgoing.end('{"done":true}')
        called.resolve(incoming.method)
      }).listen(0, "127.0.0.1")
      await once(application, "listening")
      await running(Server, { webhooks: true }, async (url) => {
        const webhook = { url: `http://localhost:${application.address().port}/hook` }
        const created = await fetch(`${url}/v1/stream/__ds/subscriptions/all`, {
          method: "PUT",
          headers: { "content-type": "application/json" },
          body: JSON.stringify({ type: "webhook", pattern: "jobs/*", webhook }),
        })
        assert.equal(created.status, 201, await created.text())
        await fetch(`${url}/v1/stream/jobs/1`, { method: "PUT", headers: text, body: "new" })
        assert.equal(await called.promise, "POST")
      })
      application.close()
    })
  })
}

test("the server and its data end with a parent that is killed", async () => {
  const program = `
    const { DurableStreamTestServer } = require("streamkeeper")
    new DurableStreamTestServer({ port: 0 }).start().then(console.log)
  `
  const parent = spawn(process.execPath, ["-e", program], {
    cwd: import.meta.dirname,
    stdio: ["ignore", "pipe", "inherit"],
  })
  const url = String((await once(parent.stdout, "data"))[0]).trim()
  assert.equal((await fetch(`${url}/healthz`)).status, 200)
  parent.kill("SIGKILL")
  const gone = () =>
    fetch(`${url}/healthz`).then(
      () => false,
      () => true,
    )
  while (!(await gone())) await new Promise((resolve) => setTimeout(resolve, 10))
})

test("errors say what is not possible, and what to do", async () => {
  const { DurableStreamTestServer: Server } = streamkeeper
  assert.throws(() => new Server({ cursorEpoch: new Date(0) }), /cursorEpoch cannot be set/)
  await running(Server, {}, (url, server) => {
    assert.throws(() => server.store, /another process/)
    assert.throws(() => server.injectError("/v1/stream/a", 500), /\{ faults: true \}/)
  })
  const server = new Server({ port: 0 })
  server.injectError("/v1/stream/a", 500)
  assert.equal((await fetch(`${await server.start()}/v1/stream/a`)).status, 500)
  await server.stop()
})

test("the server starts where the input of a child process is no socket, as in Bun", async () => {
  const program = `
    const children = require("node:child_process")
    const { spawn } = children
    children.spawn = (...all) => {
      const child = spawn(...all)
      child.stdin?.unref()
      if (child.stdin) child.stdin.unref = undefined
      return child
    }
    const server = new (require("streamkeeper").DurableStreamTestServer)({ port: 0 })
    server.start().then(() => server.stop())
  `
  const parent = spawn(process.execPath, ["-e", program], { cwd: import.meta.dirname, stdio: "inherit" })
  assert.deepEqual(await once(parent, "exit"), [0, null])
})
