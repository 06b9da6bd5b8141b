// One browser and several users: its cache serves a page only to the credential that has fetched it.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { Program } from "../../../sdk/js/test/kit/index.mjs"
import { endBrowser, open } from "../browser/kit.mjs"
import { keyFile, loginFlags, publish, send, signingKey } from "./kit.mjs"

after(endBrowser)

/** A long-poll, and a page before the tail. Browsers may reuse both without asking the server. */
const QUERIES = ["offset=-1&live=long-poll", "offset=-1&page-size=1024"]

/** Two messages that do not fit into one page. They have the same size for each word. */
const messagesOf = (word) => [word, word].map((text) => text.padEnd(700))

const keys = keyFile()
const app = keys.create("*:*")
const [acme, beta] = ["acme/", "beta/"].map((tenant) => keys.create("*:*", "--tenant", tenant))
const key = signingKey()
const [ada, bob] = ["ada", "bob"].map((sub) => key.token({ sub }))
const flags = ["--keys", keys.path, ...loginFlags(await publish([key.jwk]))]

/** Opens a page of the server. Returns a function that reads there, and returns the first word or the status. */
async function readerAt(server) {
  const page = await open(`${server.url}/healthz`)
  return (path, { header, cookie, cache } = {}) =>
    page.evaluate(
      async ({ path, header, cookie, cache }) => {
        document.cookie = `streamkeeper_token=${cookie ?? ""}; path=/`
        const headers = header ? { Authorization: `Bearer ${header}` } : {}
        const response = await fetch(`/v1/stream/${path}`, { headers, cache })
        return response.ok ? /"(\w+) /.exec(await response.text())[1] : response.status
      },
      { path, header, cookie, cache },
    )
}

for (const carrier of ["header", "cookie"]) {
  test(`the next user does not see the page of the last, with the credential in a ${carrier}`, async () => {
    const server = await Program.server(...flags).start()
    await send(server, acme, "PUT", "inbox", messagesOf("acme"))
    await send(server, beta, "PUT", "inbox", messagesOf("beta"))
    await send(server, app, "PUT", "users/ada/chat", messagesOf("ada"))
    const read = await readerAt(server)
    for (const query of QUERIES) {
      const readAs = (token, name) => read(`${name}?${query}`, { [carrier]: token })
      assert.equal(await readAs(acme, "inbox"), "acme", query)
      assert.equal(await readAs(beta, "inbox"), "beta", query)
      assert.equal(await readAs(ada, "users/ada/chat"), "ada", query)
      assert.equal(await readAs(undefined, "users/ada/chat"), 401, query)
      assert.equal(await readAs(ada, "users/ada/chat"), "ada", query)
      assert.equal(await readAs(bob, "users/ada/chat"), 403, query)
    }
  })

  test(`the same user's reload comes from the cache, with the credential in a ${carrier}`, async () => {
    const server = await Program.server(...flags).start()
    await send(server, app, "PUT", "users/ada/chat", messagesOf("ada"))
    const read = await readerAt(server)
    const readAll = () => Promise.all(QUERIES.map((query) => read(`users/ada/chat?${query}`, { [carrier]: ada })))
    assert.deepEqual(await readAll(), ["ada", "ada"])
    await server.kill()
    assert.deepEqual(await readAll(), ["ada", "ada"])
  })
}

test("a page that insists on the cache does not receive another user's events", async () => {
  const server = await Program.server(...flags).start()
  const headers = { Authorization: `Bearer ${app}`, "Content-Type": "application/json", "Stream-Closed": "true" }
  await fetch(`${server.url}/v1/stream/users/ada/chat`, { method: "PUT", headers, body: '"ada "' })
  const read = await readerAt(server)
  const readAs = (header) => read("users/ada/chat?offset=-1&live=sse", { header, cache: "force-cache" })
  assert.equal(await readAs(ada), "ada")
  assert.equal(await readAs(bob), 403)
})

test("without a login, the cache ignores credentials for public pages", async () => {
  // A rate limit makes requests pass the authorizer.
  const server = await Program.server("--max-request-rate", "1000", "--cache", "public").start()
  await send(server, undefined, "PUT", "news", messagesOf("news"))
  const read = await readerAt(server)
  for (const query of QUERIES) assert.equal(await read(`news?${query}`), "news")
  await server.kill()
  for (const query of QUERIES) assert.equal(await read(`news?${query}`, { cookie: "other" }), "news")
})
