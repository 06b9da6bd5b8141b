// The usual mistakes with tokens and tenants: what the response, the log and the health checks say.

import assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"
import { BINARY, Program, freePort, newFolder, patiently } from "../../../sdk/js/test/kit/index.mjs"
import { ISSUER, keyFile, loginFlags, publish, send, signingKey } from "./kit.mjs"

const key = signingKey("k")
const jwks = await publish([key.jwk])

const run = (...words) => spawnSync(BINARY, words, { encoding: "utf8", timeout: 60_000 })
const warningsOf = async (server) => (await send(server, "", "GET", "/readyz")).body.warnings.map(({ code }) => code)

/** 404 means that the token is accepted. */
const read = (server, token) => send(server, token, "GET", "users/ada/missing")

test("a validly signed token learns which claim is wrong, and the log names the flag once", async () => {
  const server = await Program.server(...loginFlags(jwks)).start()
  const tokens = []
  for (const [claims, name] of [
    [{ iss: ISSUER.slice(0, -1) }, "iss"],
    [{ aud: "account" }, "aud"],
    [{ aud: undefined, azp: "streams" }, "aud"],
    [{ sub: undefined }, "sub"],
    [{ exp: 1 }, "exp"],
    [{ nbf: 4e9 }, "nbf"],
  ]) {
    tokens.push(key.token(claims))
    for (let count = 0; count < 20; count++) {
      const { status, body } = await read(server, tokens.at(-1))
      assert.equal(status, 401)
      assert.match(body.detail, new RegExp(`\`${name}\``))
    }
  }
  await read(server, key.token({}, { alg: "HS256\nforged line" }))
  await server.says(/(its algorithm is "HS256\\nforged lin")/)
  const warnings = server.log.split("\n").filter((line) => line.includes("refused a token"))
  assert.equal(warnings.length, 4, server.log)
  assert.ok(warnings[0].includes(`"https://login.example", but --jwt-issuer is "${ISSUER}"`), warnings[0])
  assert.ok(warnings[1].includes(`["account"], but --jwt-audience is "streams"`), warnings[1])
  for (const part of tokens.flatMap((token) => token.split("."))) assert.ok(!server.log.includes(part))
})

test("a token without a valid signature learns nothing about its claims", async () => {
  const server = await Program.server(...loginFlags(jwks)).start()
  const forger = signingKey("k")
  const problemOf = async (token) => ({ ...(await read(server, token)).body, request_id: "" })
  const expected = await problemOf("sk_unknown")
  for (const claims of [{}, { iss: "other" }, { aud: "other" }, { exp: 1 }])
    for (const token of [forger.token(claims), key.token(claims, { alg: "HS256" })])
      assert.deepEqual(await problemOf(token), expected)
  assert.doesNotMatch(server.log, /--jwt-issuer is|--jwt-audience is/)
})

test("azp and client_id replace a missing aud only with --jwt-audience-fallback", async () => {
  const strict = await Program.server(...loginFlags(jwks)).start()
  const lenient = await Program.server(...loginFlags(jwks), "--jwt-audience-fallback").start()
  for (const [claims, expected] of [
    [{ aud: undefined, azp: "streams" }, 404],
    [{ aud: undefined, client_id: "streams" }, 404],
    [{ aud: undefined, client_id: "other" }, 401],
    [{ aud: "other", azp: "streams" }, 401],
    [{ aud: undefined }, 401],
  ]) {
    assert.equal((await read(lenient, key.token(claims))).status, expected, JSON.stringify(claims))
    assert.equal((await read(strict, key.token(claims))).status, 401)
  }
  await strict.says(/(--jwt-audience-fallback would)/)
})

test("the health check and doctor warn while the server has no usable key", async () => {
  const absent = await Program.server(...loginFlags(`http://127.0.0.1:${await freePort()}/`)).start()
  const empty = await Program.server(...loginFlags(await publish([{ kty: "oct", k: "AA" }]))).start()
  await empty.says(/WARN.*(--jwks has no usable key)/)
  for (const server of [absent, empty]) {
    assert.ok((await warningsOf(server)).includes("jwks_unavailable"))
    assert.match(run("doctor", server.url).stdout, /warn +jwks_unavailable/)
  }
  const file = join(newFolder(), "jwks.json")
  writeFileSync(file, '{"keys":[]}')
  const server = await Program.server(...loginFlags(file)).start()
  assert.ok((await warningsOf(server)).includes("jwks_unavailable"))
  writeFileSync(file, JSON.stringify({ keys: [key.jwk] }))
  await patiently("the warning ends", async () => !(await warningsOf(server)).includes("jwks_unavailable"))
})

test("an error about the URL of the keys names --jwks, and no password", () => {
  for (const url of ["ftp://localhost/keys", "https://ada:hunter2@localhost/", "https://", "http://localhost:0/"]) {
    const { status, stderr } = run("--storage", "memory", "--listen", "127.0.0.1:0", ...loginFlags(url))
    assert.equal(status, 1, stderr)
    assert.match(stderr, /--jwks: the URL/)
    assert.doesNotMatch(stderr, /webhook|hunter2/)
  }
})

test("a tenant that is empty or lacks its slash is refused", async () => {
  const keys = keyFile()
  const operator = keys.create("admin:*")
  const admin = { url: `http://127.0.0.1:${await freePort()}` }
  const server = await Program.server(
    "--keys",
    keys.path,
    "--admin-listen",
    admin.url.slice(7),
    "--admin-actions",
  ).start()
  const create = (tenant) => send(admin, operator, "POST", "/v1/admin/keys", { grants: ["*:*"], tenant })
  const command = (...flags) => run("key", "create", "--keys", keys.path, "--grant", "*:*", ...flags)
  for (const tenant of [undefined, "acme/"]) {
    assert.equal(command(...(tenant ? ["--tenant", tenant] : [])).status, 0)
    const { body } = await create(tenant)
    assert.equal((await read(server, body.secret)).status, 404)
  }
  const before = run("key", "list", "--keys", keys.path).stdout
  for (const tenant of ["", "org1", "org1*"]) {
    const { status, stderr } = command("--tenant", tenant)
    assert.equal(status, 1)
    assert.match(stderr, /the tenant is invalid/)
    const refused = await create(tenant)
    assert.equal(refused.status, 400)
    assert.match(refused.body.detail, /the tenant is invalid/)
  }
  assert.equal((await create(null)).status, 400)
  assert.equal(run("key", "list", "--keys", keys.path).stdout, before)
})
