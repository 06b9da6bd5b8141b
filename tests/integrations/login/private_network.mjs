// A provider at a private address, as in Compose or Kubernetes. mod.rs runs this file in a network namespace
// that has this address and no other machine.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { once } from "node:events"
import { readFileSync } from "node:fs"
import http from "node:http"
import https from "node:https"
import { join } from "node:path"
import { test } from "node:test"
import { BINARY, Program, newFolder } from "../../../sdk/js/test/kit/index.mjs"
import { keyFile, loginFlags, send, signingKey } from "./kit.mjs"

const ADDRESS = "10.9.0.2"

const folder = newFolder()
const request = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem -subj /CN=login`
const extensions = ["-addext", "basicConstraints=CA:FALSE", "-addext", `subjectAltName=IP:${ADDRESS}`]
execFileSync("openssl", [...request.split(" "), ...extensions], { cwd: folder, stdio: "ignore" })
const [key, cert] = ["key.pem", "cert.pem"].map((name) => readFileSync(join(folder, name)))

for (const [scheme, provider] of Object.entries({
  http: http.createServer(),
  https: https.createServer({ key, cert }),
})) {
  test(`its keys are fetched by ${scheme}, and webhooks still cannot reach it`, async (context) => {
    const signer = signingKey()
    provider.on("request", (_, response) => response.end(JSON.stringify({ keys: [signer.jwk] })))
    await once(provider.listen(0, ADDRESS), "listening")
    context.after(() => provider.close())
    const url = `${scheme}://${ADDRESS}:${provider.address().port}/`
    const keys = keyFile()
    const app = keys.create("*:*")
    const flags = ["--storage", "memory", "--keys", keys.path, ...loginFlags(url)]
    const env = { SSL_CERT_FILE: join(folder, "cert.pem") }
    const server = await new Program((address) => [BINARY, "--listen", address, ...flags], { env }).start()

    await send(server, app, "PUT", "users/ada/chat", ["hello"])
    assert.deepEqual((await send(server, signer.token(), "GET", "users/ada/chat")).body, ["hello"])
    assert.equal(/WARN.*--jwks uses plain HTTP/.test(server.log), scheme === "http", server.log)
    const subscription = { type: "webhook", pattern: "users/*", webhook: { url } }
    const { status, body } = await send(server, app, "PUT", "__ds/subscriptions/a", subscription)
    assert.equal(status, 400)
    assert.match(JSON.stringify(body), /webhook\.url (must begin with https|points to 10\.9\.0\.2)/)
  })
}
