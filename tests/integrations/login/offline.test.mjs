// The page of docs/operations/login.md in a browser, with Better Auth. `.ci/long browsers` runs it in three engines.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { after, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { IS_LONG, ROOT, proxy } from "../../../sdk/js/test/kit/index.mjs"
import { ENGINE, startTab } from "../browser/engines.mjs"
import { send } from "./kit.mjs"
import { page, startBetterAuth, startServer } from "./recipe.mjs"

/** The server accepts a token for a minute after its expiry. The quick test skips most of that. */
const LIFETIME = IS_LONG ? "5 seconds" : "55 seconds ago"

const html = (streams) => `<script type="module">
  ${page.replace("streamkeeper/streams", "/streams.js").replace("https://streams.example", streams)}
  const state = (window.state = { shown: [], connected: false, end: null })
  window.call = (path, json) =>
    fetch("/api/auth/" + path, { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(json) })
  await call("sign-up/email", { name: "Ada", email: "ada@example.com", password: "a long password" })
  const { id } = await (await call("organization/create", { name: "Acme", slug: "acme" })).json()
  await fetch("/created/" + id)
  showNews(id, (message) => state.shown.push(message), ({ connected }) => (state.connected = connected))
    .catch((error) => (state.end = error.code))
</script>`

test(`${ENGINE}: the page continues after an outage that outlasts its token, until a sign-out`, async (context) => {
  let isOffline = false
  let news
  function intercept({ url }, response) {
    if (isOffline) return response.destroy()
    if (url === "/") return response.setHeader("content-type", "text/html").end(html(network.url))
    if (url.startsWith("/created/")) {
      news = `orgs/${url.split("/")[2]}/news`
      return send(server, server.key, "PUT", news, ["first"]).then(() => response.end())
    }
    if (url !== "/streams.js") return false
    response.setHeader("content-type", "text/javascript")
    return response.end(readFileSync(join(ROOT, "sdk/python/streamkeeper/static/streams.js")))
  }
  const edit = (code) => code.replace("{ definePayload }", `{ definePayload, expirationTime: "${LIFETIME}" }`)
  const { origin } = await startBetterAuth({ edit, intercept })
  const server = await startServer(origin)
  const network = await proxy(context, server, (_, response) => isOffline && response.destroy())
  const tab = await startTab()
  after(() => tab.end())
  const shows = (shown, connected, end = null) => tab.shows(() => window.state ?? null, { shown, connected, end })

  await tab.open(origin)
  await shows(["first"], true)
  isOffline = true
  await tab.setOffline(true)
  await shows(["first"], false)
  await send(server, server.key, "POST", news, "while offline")
  const token = network.requests.findLast(({ headers }) => headers.authorization).headers.authorization.split(" ")[1]
  const { exp } = JSON.parse(Buffer.from(token.split(".")[1], "base64url"))
  await sleep(1000 * (exp + 62) - Date.now())
  assert.equal((await send(server, token, "GET", news)).status, 401)

  isOffline = false
  await tab.setOffline(false)
  await shows(["first", "while offline"], true)
  await send(server, server.key, "POST", news, "live")
  await shows(["first", "while offline", "live"], true)

  await tab.run(() => void window.call("sign-out", {}))
  await tab.shows(() => window.state.end, "unauthorized")
})
