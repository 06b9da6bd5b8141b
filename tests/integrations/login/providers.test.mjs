// The recipe of docs/operations/login.md as it is written, with Better Auth and with oidc-provider.

import assert from "node:assert/strict"
import { generateKeyPairSync } from "node:crypto"
import { after, test } from "node:test"
import Provider from "oidc-provider"
import { ROOT, patiently, serveHttp } from "../../../sdk/js/test/kit/index.mjs"
import { send } from "./kit.mjs"
import { browserAt, load, page, startBetterAuth, startServer } from "./recipe.mjs"

test("users of two organizations read only their own streams, also across a rotation of keys", async () => {
  const { origin, database, signUp } = await startBetterAuth()
  const server = await startServer(origin)
  const users = [await signUp("ada"), await signUp("bob")]
  for (const user of users) {
    const { id } = await user.call("organization/create", { name: user.id, slug: user.id })
    Object.assign(user, { news: `orgs/${id}/news`, chat: `users/${user.id}/chat`, shown: [] })
    for (const name of [user.news, user.chat]) await send(server, server.key, "PUT", name, [`first of ${user.id}`])
    // Every third request for a token fails, as during a deploy.
    let count = 0
    const fetch = async (path) => (++count % 3 ? user.browser(path) : new Response("Bad gateway", { status: 502 }))
    const code = page.replace("https://streams.example", server.url)
    const { showNews } = await load(code.replace("streamkeeper/streams", `${ROOT}sdk/js/src/streams/index.ts`), { fetch })
    const show = (message) => user.shown.push(message)
    user.reading = showNews(id, show, () => {})
  }
  async function checkAccess() {
    for (const user of users) {
      const token = await user.token()
      for (const owner of users)
        for (const name of [owner.news, owner.chat])
          assert.equal((await send(server, token, "GET", name)).status, owner === user ? 200 : 403, name)
      assert.equal((await send(server, token, "POST", user.news, "forged")).status, 403)
    }
  }
  await patiently("both pages show the history", () => users.every(({ shown }) => shown.length === 1))
  await checkAccess()

  const oldToken = await users[0].token()
  database.jwks[0].expiresAt = new Date(Date.now() - 1000)
  const newToken = await users[0].token()
  assert.equal(database.jwks.length, 2, "the provider signs with a new key")
  await patiently("the new key is accepted", async () => {
    assert.equal((await send(server, oldToken, "GET", users[0].news)).status, 200)
    const responses = await Promise.all(Array.from({ length: 5 }, () => send(server, newToken, "GET", users[0].news)))
    for (const { status, headers } of responses)
      assert.ok(status === 200 || (status === 503 && headers.has("retry-after")), `${status}`)
    return responses.every(({ status }) => status === 200)
  })
  await checkAccess()
  for (const { news } of users) {
    await send(server, server.key, "POST", news, "second")
    const headers = { Authorization: `Bearer ${server.key}`, "Stream-Closed": "true" }
    await fetch(`${server.url}/v1/stream/${news}`, { method: "POST", headers })
  }
  for (const { id, reading, shown } of users) {
    await reading
    assert.deepEqual(shown, [`first of ${id}`, "second"])
  }
})

test("a user keeps their own streams, but not those of an organization that has removed them", async () => {
  const { origin, auth, signUp } = await startBetterAuth()
  const server = await startServer(origin)
  const owner = await signUp("ada")
  const user = await signUp("eve")
  const { id: organizationId } = await owner.call("organization/create", { name: "Acme", slug: "acme" })
  const names = [`users/${user.id}/chat`, `orgs/${organizationId}/news`]
  for (const name of names) await send(server, server.key, "PUT", name, [])
  async function statuses() {
    const token = await user.token()
    return Promise.all(names.map(async (name) => (await send(server, token, "GET", name)).status))
  }
  assert.deepEqual(await statuses(), [200, 403])
  await auth.api.addMember({ body: { userId: user.id, organizationId, role: "member" } })
  await user.call("organization/set-active", { organizationId })
  assert.deepEqual(await statuses(), [200, 200])
  await owner.call("organization/remove-member", { memberIdOrEmail: "eve@example.com", organizationId })
  assert.deepEqual(await statuses(), [200, 403])
})

/** Starts a provider that defines these scopes, and signs Ada in with all of them. */
async function signInWithScope(scope) {
  const origin = await serveHttp((request, response) => provider.callback()(request, response), { after })
  const client = { client_id: "page", client_secret: "secret", redirect_uris: [`${origin}/done`] }
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 })
  const resourceIndicators = {
    defaultResource: () => origin,
    useGrantedResource: () => true,
    getResourceServerInfo: () => ({ scope, audience: origin, accessTokenFormat: "jwt" }),
  }
  const provider = new Provider(origin, {
    clients: [{ ...client, token_endpoint_auth_method: "client_secret_post" }],
    jwks: { keys: [privateKey.export({ format: "jwk" })] },
    features: { resourceIndicators, devInteractions: { enabled: false } },
  })
  // The application's login page, at which Ada agrees to all that is asked.
  provider.use(async (context, next) => {
    if (!context.path.startsWith("/interaction/")) return next()
    const grant = new provider.Grant({ accountId: "ada", clientId: "page" })
    grant.addOIDCScope("openid")
    grant.addResourceScope(origin, scope)
    const result = { login: { accountId: "ada" }, consent: { grantId: await grant.save() } }
    context.redirect(await provider.interactionResult(context.req, context.res, result))
  })
  const browser = browserAt(origin)
  const common = { client_id: "page", redirect_uri: client.redirect_uris[0] }
  let url = `/auth?${new URLSearchParams({ ...common, response_type: "code", scope: `openid ${scope}` })}`
  for (let step = 0; step < 3; step++) url = (await browser(url)).headers.get("location")
  const code = new URL(url).searchParams.get("code")
  const body = new URLSearchParams({ ...common, client_secret: "secret", grant_type: "authorization_code", code })
  const { access_token: token } = await (await fetch(`${origin}/token`, { method: "POST", body })).json()
  return { origin, token }
}

test("a scope that the login page asks for opens other streams only with --jwt-token-grants", async () => {
  const { origin, token } = await signInWithScope("read:*")
  for (const [added, expected] of [
    ["", 403],
    [" --jwt-token-grants", 200],
  ]) {
    const server = await startServer(origin, (text) => text.replace("/api/auth/jwks", `/jwks${added}`))
    for (const user of ["ada", "bob"]) await send(server, server.key, "PUT", `users/${user}/chat`, [user])
    assert.deepEqual((await send(server, token, "GET", "users/ada/chat")).body, ["ada"])
    assert.equal((await send(server, token, "GET", "users/bob/chat")).status, expected)
  }
})
