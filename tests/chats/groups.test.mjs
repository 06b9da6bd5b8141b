// Chats of groups of users, each with its own server behind one proxy, and other base paths.

import assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import http from "node:http"
import { join } from "node:path"
import { test } from "node:test"
import { IS_LONG, Program, eventually, newFolder, serveHttp } from "../../sdk/js/test/kit/index.mjs"
import { WORKER, ask, becomes, lines, put, question, withVariables } from "./kit/app.mjs"
import { Relay } from "./kit/relay.mjs"
import { app } from "./kit/shared.mjs"

const ERASED = { chats: 1, notErased: [] }

async function startServer(t, ...flags) {
  const server = await Program.server(...flags).start()
  t.after(() => server.kill())
  return server
}

/** A proxy that sends the paths below `path` to `server`, and all others to the first server. */
const startProxy = (path, server) =>
  new Relay((url) => new URL((url.startsWith(`${path}/`) ? server : app.server).url).origin).start()

/** A worker with a client for a base URL, and its function `call`. */
async function startClient(t, url, variables) {
  const worker = await withVariables(
    {
      STREAM_URL: url,
      MODEL_URL: app.modelUrl,
      PROFILES: JSON.stringify({ chat: { startTimeout: 60 }, queue: { queue: true } }),
      ...variables,
    },
    WORKER,
  ).start()
  t.after(() => worker.kill())
  return { url: worker.url, call: (verb, ...args) => app.call(verb, args, worker) }
}

const stores = (server, text) => spawnSync("grep", ["-raq", text, server.data]).status === 0

/** Calls every method of chats for one user of the group at `url`. */
async function useEveryMethod(t, url, server, user) {
  const { call, url: worker } = await startClient(t, url)
  const secret = `text-of-${user}`
  const { name, path, model } = app.chat(user)
  const owner = name.slice(0, -1)
  const post = async (profile, body) => {
    const headers = { "Content-Type": "application/json" }
    const init = { method: "POST", headers, body: JSON.stringify({ tab: "raw", ...body }) }
    assert.ok((await fetch(`${worker}/${profile}/${path}`, init)).ok)
  }
  const texts = async () => lines(await call("load", name))

  await post("queue", ask("q1", secret))
  await eventually("the job", () => model.jobs.length)
  assert.equal(await call("write", model.jobs[0]), "done")
  await post("chat", ask("q2", "half #wait"))
  await becomes(texts, [secret, secret, "half #wait", "half"])
  assert.equal(await call("stop", name), true)
  await eventually("both runs end", () => model.ends.length >= 2)
  assert.equal(await call("remove", name, "q2"), true)
  assert.equal(await call("rename", name, "Plans"), true)
  assert.equal(await call("touch", name, 7), true)

  // Only the listing shows a run whose worker died during its claim.
  const other = [...owner, "other"]
  assert.equal(await call("add", other, [question("q", secret)]), 1)
  const run = `${url}/${other.join("/")}/runs/${model.jobs[0].run}`
  await put(run, "", { "Content-Type": "text/event-stream", "Stream-TTL": "600" })
  await call("delete", other)
  assert.equal((await fetch(run)).status, 404)
  assert.deepEqual((await call("list", owner)).chats, [{ id: name[2], title: "Plans", at: 7 }])

  assert.ok(stores(server, secret))
  assert.deepEqual(await call("erase", owner), ERASED)
  assert.deepEqual([await texts(), stores(server, secret)], [[], false])
}

test("every method works in a new group, and on the server that existed before", async (t) => {
  const earlier = app.chat("resident")
  await earlier.turn("q", "before")
  const second = await startServer(t, "--base-path", "/b/v1/stream")
  const proxy = await startProxy("/b", second)
  await useEveryMethod(t, `${proxy.url}/v1/stream`, app.server, "first-group")
  await useEveryMethod(t, `${proxy.url}/b/v1/stream`, second, "second-group")
  assert.deepEqual(lines(await earlier.load()), ["before", "before"])
})

for (const [basePath, folder] of [
  ["/v1/stream/b", ""],
  ["/v1/stream", "/app/eu"],
  ...(IS_LONG
    ? [
        ["/api/streams", "/app"],
        ["/", "/v1/stream/app"],
      ]
    : []),
]) {
  test(`every method works with the base path ${basePath} and the folder "${folder}"`, async (t) => {
    const server = await startServer(t, "--base-path", basePath)
    const path = basePath.replace(/\/$/, "")
    const proxy = await startProxy(path, server)
    await useEveryMethod(t, proxy.url + path + folder, server, `user-${path.length}`)
  })
}

test("a key for one owner erases that owner, and is sent only to its folder", async (t) => {
  const keys = ["--keys", join(newFolder(), "keys.json")]
  const grant = "create,append,close,read,delete,list:app/users/keyed/"
  const key = Program.run("key", "create", ...keys, "--grant", grant).trim()
  const server = await startServer(t, "--base-path", "/api/streams", ...keys)
  const proxy = await startProxy("/api/streams", server)
  const { call } = await startClient(t, `${proxy.url}/api/streams/app`, { STREAM_AUTH: key })
  await call("add", ["users", "keyed", "chat"], [question("q", "one")])
  assert.deepEqual(await call("erase", ["users", "keyed"]), ERASED)
  await assert.rejects(call("erase", ["users", "another"]), { code: "forbidden" })
  assert.ok(proxy.requests.every(({ url }) => url.startsWith("/api/streams/app/users/")))
})

test("an account is erased on its own server if its group is a part of its name", async (t) => {
  const second = await startServer(t, "--base-path", "/v1/stream/b")
  const proxy = await startProxy("/v1/stream/b", second)
  const { call } = await startClient(t, `${proxy.url}/v1/stream`)
  const secret = "text-in-a-named-group"
  await call("add", ["b", "ada", "project", "chat"], [question("q", secret)])
  assert.deepEqual(await call("erase", ["b", "ada"]), ERASED)
  assert.ok(!stores(second, secret))
})

test("an account is erased if a proxy sends its folder to a server with the same base path", async (t) => {
  const second = await startServer(t)
  const proxy = await startProxy("/v1/stream/b", second)
  const { call } = await startClient(t, `${proxy.url}/v1/stream`)
  const secret = "text-in-a-routed-folder"
  await call("add", ["b", "bob", "folder", "chat"], [question("q", secret)])
  assert.deepEqual(await call("erase", ["b", "bob"]), ERASED)
  assert.ok(!stores(second, secret))
})

/** A gateway. `route` returns the server's path for a request, or a status for its own response. */
async function startGateway(server, route) {
  const seen = []
  const url = await serveHttp((request, response) => {
    const { method, headers } = request
    const path = route(request)
    seen.push({ method, url: request.url })
    if (typeof path === "number") return response.writeHead(path).end("page not found")
    const forward = (reply) => reply.pipe(response.writeHead(reply.statusCode, reply.headers))
    const sent = http.request(new URL(server.url).origin + path, { method, headers }, forward)
    request.pipe(sent.on("error", () => response.destroy()))
  })
  return { url, seen }
}

test("an erasure through a gateway's folder only reads and erases in that folder", async (t) => {
  const gateway = await startGateway(app.server, ({ url }) =>
    url.replace("/api/streams", "/v1/stream/app1"),
  )
  const { call } = await startClient(t, `${gateway.url}/api/streams`)
  await call("add", ["beside", "chat"], [question("q", "one")])
  gateway.seen.length = 0
  assert.deepEqual(await call("erase", ["beside"]), ERASED)
  assert.deepEqual(await call("erase", ["beside"]), { chats: 0, notErased: [] })
  for (const { method, url } of gateway.seen)
    assert.ok(method !== "PUT" && /^\/api\/streams\/(beside(\/|$)|\.chats)/.test(url), `${method} ${url}`)
})

test("an erasure and a deletion fail behind a proxy that drops the query", async (t) => {
  const gateway = await startGateway(app.server, ({ url }) => url.split("?")[0])
  const { call } = await startClient(t, `${gateway.url}/v1/stream`)
  const name = ["without-query", "chat"]
  await app.call("add", [name, [question("q", "one")]])
  await assert.rejects(call("erase", [name[0]]), { code: "refused" })
  await assert.rejects(call("delete", name), { code: "refused" })
  // The request now reads this stream, which looks like an empty list.
  await put(
    `${app.streams}/${name[0]}/`,
    { prefix: "", streams: [] },
    { "Content-Type": "text/plain" },
  )
  await assert.rejects(call("erase", [name[0]]), { code: "refused" })
  assert.deepEqual(lines(await app.call("load", [name])), ["one"])
})

test("a long list is right behind a proxy that drops the filter", async (t) => {
  const gateway = await startGateway(app.server, ({ url }) => url.replace(/where=[^&]*/, ""))
  const { call } = await startClient(t, `${gateway.url}/v1/stream`)
  const owner = ["without-filter"]
  const rows = Array.from({ length: 300 }, (_, at) => ({
    type: "chat",
    key: `c${at}`,
    value: { title: "Hi", at },
    headers: { operation: "upsert" },
  }))
  await put(`${app.streams}/${owner[0]}/.chats`, rows, { "Stream-Fold": "key" })
  // The first change sorts the list, and the second follows the sorted rows.
  await app.call("add", [[...owner, "c298"], [question("q", "Hi")], { at: 298 }])
  await app.call("rename", [[...owner, "c298"], "Renamed"])
  const page = await call("list", owner, { limit: 3 })
  const listed = page.chats.map(({ id, title }) => `${id} ${title}`)
  assert.deepEqual(listed, ["c299 Hi", "c298 Renamed", "c297 Hi"])
})

for (const [gatewayThat, route] of [
  ["checks the key itself", ({ url, headers }) => (headers.authorization ? url : 401)],
  ["changes the base path", ({ url }) => url.replace("/api/streams", "/v1/stream")],
]) {
  test(`a folder below a base path is erased through a gateway that ${gatewayThat}`, async (t) => {
    const server = await startServer(t, "--base-path", "/api/streams,/v1/stream")
    const gateway = await startGateway(server, route)
    const { call } = await startClient(t, `${gateway.url}/api/streams/app`, { STREAM_AUTH: "key" })
    await call("add", ["ada", "chat"], [question("q", "one")])
    assert.deepEqual(await call("erase", ["ada"]), ERASED)
  })
}

for (const status of [404, 200]) {
  test(`each operation does its work, whichever requests get a proxy's ${status}`, async (t) => {
    let isLost = () => false
    const gateway = await startGateway(app.server, ({ url }) => (isLost() ? status : url))
    const { call, url: worker } = await startClient(t, `${gateway.url}/v1/stream`)
    async function takeTurn(chat) {
      const headers = { "Content-Type": "application/json" }
      const body = JSON.stringify({ tab: "raw", ...ask("q2", "two") })
      const response = await fetch(`${worker}/chat/${chat.path}`, { method: "POST", headers, body })
      assert.equal(response.status, 202)
      await chat.shows([], ["one", "two", "two"])
    }
    async function isGone(chat) {
      const { chats } = await app.call("list", [chat.name.slice(0, -1)])
      assert.deepEqual([await chat.streams(), chats], [[], []])
    }
    const operations = {
      delete: (chat) => call("delete", chat.name).then(() => isGone(chat)),
      erase: (chat) => call("erase", chat.name.slice(0, -1)).then(() => isGone(chat)),
      ask: takeTurn,
    }
    for (const [verb, operate] of Object.entries(operations)) {
      for (let first = 0, count = Infinity; first < count; first++) {
        const chat = app.chat(`outage-${status}-${verb}-${first}`)
        await chat.call("add", [question("q", "one")])
        count = 0
        isLost = () => [first, first + 1].includes(count++)
        await operate(chat)
        assert.ok(first < 50, `${verb} sends ever more requests`)
      }
    }
  })
}

test("a key that may not create streams can erase an account without chats", async (t) => {
  const keys = ["--keys", join(newFolder(), "keys.json")]
  const key = Program.run("key", "create", ...keys, "--grant", "read,delete,list:*").trim()
  const server = await startServer(t, ...keys)
  const { call } = await startClient(t, `${server.url}/v1/stream`, { STREAM_AUTH: key })
  assert.deepEqual(await call("erase", ["nobody"]), { chats: 0, notErased: [] })
})

for (const [flag, other] of [
  ["--confined", /grant|--no-listing/],
  ["--no-listing", /grant|--confined/],
]) {
  test(`under ${flag}, an erasure names only that cause, and a chat can be deleted`, async (t) => {
    const server = await startServer(t, flag)
    const { call } = await startClient(t, `${server.url}/v1/stream`)
    const name = ["ada", "chat"]
    await call("add", name, [question("q", "one")])
    const { code, message } = await call("erase", ["ada"]).catch((error) => error)
    assert.deepEqual([code, message.includes(flag)], ["forbidden", true], message)
    assert.doesNotMatch(message, other)
    await call("delete", name)
    assert.deepEqual(await call("load", name), [])
  })
}
