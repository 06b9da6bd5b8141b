// Which responses count as the server's own, and where the configured headers go.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { after, test } from "node:test"
import { Reply } from "../dist/core/reply.js"
import { create, find } from "../dist/core/incarnation.js"
import { isFromServer } from "../dist/core/responses.js"
import { data, typed, worker } from "./answers-kit.mjs"
import { Program, proxy } from "./kit/index.mjs"

const server = await Program.server().start()
after(() => Program.endAll())

test("the shared cases of responses hold", () => {
  for (const row of JSON.parse(
    readFileSync(new URL("../../cases/responses.json", import.meta.url)),
  )) {
    const head = { status: row.status, headers: new Headers(row.headers) }
    const reply = new Reply(head, Buffer.from(row.body))
    assert.equal(isFromServer(row, reply), row.isFromServer, JSON.stringify(row))
  }
})

test("a read confirms a bare 404 to a HEAD", async (context) => {
  const front = await proxy(context, server, ({ method }, response) => {
    return method === "HEAD" && response.writeHead(404).end()
  })
  const stream = { url: `${front.url}/v1/stream/found`, headers: {}, retryMs: 0 }
  assert.equal(await find(stream), undefined)
  await data(worker(server).keep("found", typed("data: 1\n\n")))
  await assert.rejects(find(stream), { code: "unavailable" })
})

test("a read confirms a bare 204 to a DELETE, and the server's own needs none", async (context) => {
  const front = await proxy(context, server)
  const stream = { url: `${front.url}/v1/stream/doomed`, headers: {}, retryMs: 0 }
  const incarnation = await create(stream, { contentType: "text/plain" })
  const pretend = ({ method }, response) => method === "DELETE" && response.writeHead(204).end()
  front.intercept = pretend
  await assert.rejects(incarnation.delete(), { code: "unavailable" })
  front.intercept = () => false
  front.requests.length = 0
  await incarnation.delete()
  assert.equal(await find(stream), undefined)
  assert.equal(front.requests.length, 2)
  front.intercept = pretend
  await incarnation.delete()
})

test("a 302 is an outage, and a 307 passes no configured header to another origin", async (context) => {
  const other = await proxy(context, server)
  const front = await proxy(context, server, ({ url }, response) => {
    const status = front.requests.length === 1 ? 302 : 307
    return response.writeHead(status, { location: other.url + url }).end()
  })
  const { load } = worker(front, { headers: { "X-Api-Key": "secret" } })
  assert.deepEqual(await load("redirected"), [])
  const keysAt = ({ requests }) => requests.map(({ headers }) => headers["x-api-key"])
  assert.deepEqual([keysAt(front), keysAt(other)], [["secret", "secret"], [undefined]])
})
