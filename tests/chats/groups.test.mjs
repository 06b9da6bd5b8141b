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

test("a key for one owner finds the base path, and is sent to no shorter one", async (t) => {
  const keys = ["--keys", join(newFolder(), "keys.json")]
  const grant = "create,append,close,read,delete,list:app/users/keyed/"
  const key = Program.run("key", "create", ...keys, "--grant", grant).trim()
  const server = await startServer(t, "--base-path", "/api/streams", ...keys)
  const proxy = await startProxy("/api/streams", server)
  const { call } = await startClient(t, `${proxy.url}/api/streams/app`, { STREAM_AUTH: key })
  await call("add", ["users", "keyed", "chat"], [question("q", "one")])
  assert.deepEqual(await call("erase", ["users", "keyed"]), ERASED)
  await assert.rejects(call("erase", ["users", "another"]), { code: "forbidden" })
  assert.ok(proxy.requests.every(({ url }) => url.startsWith("/api/streams/")))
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

test("an erasure fails if the listing comes from another server", async (t) => {
  const second = await startServer(t)
  const proxy = await startProxy("/v1/stream/b", second)
  const { call } = await startClient(t, `${proxy.url}/v1/stream`)
  for (const chat of [
    ["b", "ada", "chat"],
    ["b", "bob", "folder", "chat"],
  ]) {
    await call("add", chat, [question("q", "one")])
    await assert.rejects(call("erase", chat.slice(0, 2)), { code: "refused" })
  }
  assert.deepEqual(await call("erase", ["nobody"]), { chats: 0, notErased: [] })
  for (const server of [app.server, second]) {
    const listing = await fetch(`${server.url}/v1/stream/?limit=1000`)
    assert.doesNotMatch(await listing.text(), /probe/)
  }
})

/** A gateway. `route` returns the server's path for a request, or a status for its own response. */
async function startGateway(server, route) {
  const seen = []
  const url = await serveHttp((request, response) => {
    const { method, headers } = request
    const path = route(request)
    seen.push({ method, url: request.url, hasKey: "authorization" in headers })
    if (typeof path === "number") return response.writeHead(path).end("page not found")
    const forward = (reply) => reply.pipe(response.writeHead(reply.statusCode, reply.headers))
    const sent = http.request(new URL(server.url).origin + path, { method, headers }, forward)
    request.pipe(sent.on("error", () => response.destroy()))
  })
  return { url, seen }
}

test("the application beside a gateway's folder receives no key", async (t) => {
  let status
  const gateway = await startGateway(app.server, ({ url }) =>
    url.startsWith("/api/streams/") ? url.replace("/api/streams", "/v1/stream/app1") : status,
  )
  const { call } = await startClient(t, `${gateway.url}/api/streams`, { STREAM_AUTH: "key" })
  for (status of [200, 401, 404, 502]) {
    await call("add", ["beside", "chat"], [question("q", "one")])
    await call("delete", ["beside", "chat"])
    assert.deepEqual(await call("load", ["beside", "chat"]), [])
    await assert.rejects(call("erase", ["beside"]))
  }
  assert.ok(gateway.seen.every(({ url, hasKey }) => url.startsWith("/api/streams/") || !hasKey))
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

test("an erasure creates no stream if the listing comes from the owner's server", async (t) => {
  const gateway = await startGateway(app.server, ({ url }) => url)
  const { call } = await startClient(t, `${gateway.url}/v1/stream`)
  assert.deepEqual(await call("erase", ["users", "without-chats"]), { chats: 0, notErased: [] })
  assert.ok(gateway.seen.every(({ method }) => method !== "PUT"))
})

test("a deletion or an erasure is complete or fails, whichever requests get a proxy's 404", async (t) => {
  let isLost = () => false
  const gateway = await startGateway(app.server, ({ url }) => (isLost() ? 404 : url))
  const { call } = await startClient(t, `${gateway.url}/v1/stream`)
  for (const verb of ["delete", "erase"]) {
    for (let first = 0, count = Infinity; first < count; first++) {
      const name = [`outage-${verb}-${first}`, "chat"]
      await app.call("add", [name, [question("q", "one")]])
      count = 0
      isLost = () => [first, first + 1].includes(count++)
      const failure = await call(verb, verb === "erase" ? [name[0]] : name).then(() => {}, String)
      if (!failure) assert.deepEqual(await app.call("load", [name]), [], `${verb}, ${first}`)
      else count = Infinity
      assert.ok(first < 50, failure)
    }
  }
})

test("a key that may not create streams can erase an account without chats", async (t) => {
  const keys = ["--keys", join(newFolder(), "keys.json")]
  const key = Program.run("key", "create", ...keys, "--grant", "read,delete,list:*").trim()
  const server = await startServer(t, ...keys)
  const { call } = await startClient(t, `${server.url}/v1/stream`, { STREAM_AUTH: key })
  assert.deepEqual(await call("erase", ["nobody"]), { chats: 0, notErased: [] })
})
