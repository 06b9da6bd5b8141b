// The faults that only our test server has. tests/frameworks compares the rest with the reference.

import assert from "node:assert/strict"
import { test } from "node:test"
import { DurableStreamTestServer } from "streamkeeper"
import { BINARY } from "./kit/index.mjs"

process.env.STREAMKEEPER_BIN = BINARY

const send = (url, method, body) =>
  fetch(url, { method, body, headers: { "content-type": "application/json", connection: "close" } })

async function start(context, options) {
  const server = new DurableStreamTestServer({ port: 0, ...options })
  context.after(() => server.stop())
  const url = `${await server.start()}/v1/stream/a`
  await send(url, "PUT", "1")
  return { server, url }
}

for (const faults of [false, true]) {
  test(`a killed server returns with its URL and its data (faults: ${faults})`, async (context) => {
    const { server, url } = await start(context, { faults })
    const live = await fetch(`${url}?offset=now&live=sse`)
    await server.kill()
    await assert.rejects(live.text(), "a server that stops in order would end the response")
    await assert.rejects(send(url, "GET"))
    await server.start()
    assert.deepEqual(await (await send(url, "GET")).json(), [1])
  })
}

test("a dropped response leaves its append stored", async (context) => {
  const { server, url } = await start(context, { faults: true })
  server.injectFault("/v1/stream/a", { dropResponse: true, method: "POST" })
  await assert.rejects(send(url, "POST", "2"))
  assert.equal((await send(url, "POST", "3")).status, 204)
  assert.deepEqual(await (await send(url, "GET")).json(), [1, 2, 3])
})
