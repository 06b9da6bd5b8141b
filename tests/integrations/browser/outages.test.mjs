// The pages tell the truth while the server, the network or a credential fails, and repeat nothing.

import assert from "node:assert/strict"
import { join } from "node:path"
import { after, afterEach, test } from "node:test"
import { Program, newFolder, proxy } from "../../../sdk/js/test/kit/index.mjs"
import { Stream, browser, closePages, endBrowser, everyLook, open, until, withObserver } from "./kit.mjs"

afterEach(closePages)
after(async () => {
  await endBrowser()
  await Program.endAll()
})

const server = await Program.server().start()
const BROKEN = { expected: /Failed to load resource|ERR_/ }

const hasStatus = (page, status) => until(page, "the status", () => page.locator("#status").textContent(), status)
const hasRows = (page, rows) => until(page, "the rows", () => page.locator(".line").allTextContents().then(String), rows)

async function numbers(name) {
  const stream = new Stream(server, name)
  await stream.create("application/json", "0")
  return stream
}

test("a quiet stream is live soon after a restart, and Pause and Resume in between repeat nothing", async () => {
  const stream = await numbers("paused")
  const page = await open(stream.page, BROKEN)
  await hasStatus(page, "Live")
  await server.kill()
  await hasStatus(page, "Disconnected, trying again: the server does not answer")
  await page.getByText(/^Last update: /).waitFor()
  await page.getByRole("button", { name: "Pause" }).click()
  await page.getByRole("button", { name: "Resume" }).click()
  await server.start()
  // Well before a long-poll would end.
  await page.getByText("Live", { exact: true }).waitFor({ timeout: 20_000 })
  await page.getByRole("button", { name: "Pause" }).click()
  await page.getByRole("button", { name: "Resume" }).click()
  assert.equal(await page.locator("#status").textContent(), "Live")
  for (const number of "1234") await stream.append(number)
  await stream.close()
  await hasStatus(page, "Closed")
  await hasRows(page, "0,1,2,3,4")
})

test("a silent connection is replaced", async (t) => {
  const stream = await numbers("silent")
  const front = await proxy(t, server)
  const context = await (await browser()).newContext()
  await context.clock.install()
  const page = await open(`${front.url}/streams/silent`, { context, ...BROKEN })
  const liveRead = () => front.requests.find(({ url, bytes }) => url.includes("live=") && bytes > 0)
  await until(page, "a live read", async () => Boolean(liveRead()), true)
  liveRead().isMuted = true
  await stream.append("1")
  await context.clock.fastForward(46_000)
  await hasRows(page, "0,1")
})

test("a page is not live while its form finds that the server does not answer", async () => {
  const stream = await numbers("hanging")
  const page = await open(stream.page, BROKEN)
  await hasStatus(page, "Live")
  // The open read remains silent, and new requests fail as after their time limit.
  await page.route("**/v1/stream/**", (route) => (route.request().method() === "GET" ? route.continue() : route.abort("timedout")))
  await page.getByLabel("Append application/json").fill("1")
  await page.getByRole("button", { name: "Append", exact: true }).click()
  await hasStatus(page, "Disconnected, trying again: the server does not answer")
  await everyLook(page, "stream-silent")
  await page.unrouteAll()
  await hasStatus(page, "Live")
})

test("a page that waits for its stream says that its link was revoked, and leads to the sign-in", async () => {
  const keys = join(newFolder(), "keys.json")
  const create = () => Program.run("key", "create", "--keys", keys, "--sign", "--grant", "read:*").trim()
  const [secret, other] = [create(), create()]
  const guarded = await Program.server("--storage", "memory", "--keys", keys).start()
  const page = await open(Program.run("sign", "--key", secret, new Stream(guarded, "later").page).trim(), BROKEN)
  await page.getByRole("heading", { name: "No such stream" }).waitFor()
  Program.run("key", "revoke", "--keys", keys, secret.split("_")[1])
  await page.getByText("Your key or link is no longer valid.").waitFor()
  await everyLook(page, "missing-revoked")
  await page.getByRole("link", { name: "Sign in" }).click()
  await page.getByRole("alert").getByText("This link has expired, was revoked").waitFor()
  await everyLook(page, "link-revoked")
  await page.getByLabel("API key or token").fill(other)
  await page.getByRole("button", { name: "Sign in" }).click()
  await page.getByRole("heading", { name: "No such stream" }).waitFor()
})

test("a proxy's 404 is an outage, and the server's is a deletion", async (t) => {
  const stream = await numbers("routed")
  let hasRoute = false
  const front = await proxy(t, server, ({ url }, response) => {
    return !hasRoute && url.startsWith("/v1/") && response.writeHead(404).end("no route")
  })
  const page = await open(`${front.url}/streams/routed`, BROKEN)
  await hasStatus(page, "Disconnected, trying again: status 404")
  hasRoute = true
  await hasRows(page, "0")
  await fetch(stream.url, { method: "DELETE" })
  await hasStatus(page, "Deleted")
  await stream.create("application/json", "7")
  await hasRows(page, "7")
})

test("a page continues after messages that were trimmed before it read them", async () => {
  const stream = await numbers("trimmed")
  const unread = (await stream.append("1")).headers.get("stream-next-offset")
  const earliest = (await stream.append("2")).headers.get("stream-next-offset")
  await stream.append("3")
  await fetch(stream.url, { method: "PATCH", headers: { "stream-earliest-offset": earliest } })
  const page = await open(`${stream.page}?offset=${unread}`, BROKEN)
  await page.getByText(`The messages before ${earliest} were deleted`).waitFor()
  await hasRows(page, "3")
})

test("a double click on Append stores one message on a distant server", async (t) => {
  const stream = await numbers("form")
  let release
  const clicked = new Promise((resolve) => (release = resolve))
  const front = await proxy(t, server, ({ method }) => method === "POST" && clicked)
  const page = await open(`${front.url}/streams/form`)
  await hasStatus(page, "Live")
  for (const number of "78") {
    await page.getByLabel("Append application/json").fill(number)
    await page.getByRole("button", { name: "Append", exact: true }).dblclick()
    release()
    await page.getByText(/^Appended: /).waitFor()
  }
  assert.equal(String(await stream.read()), "[0,7,8]")
})

function isOutdated(page, cause) {
  const sentence = new RegExp(`^This page is out of date: ${cause}\\. Last update: [\\d-]{10} [\\d:]{8} UTC\\.$`)
  return page.getByRole("alert").getByText(sentence).waitFor()
}

test("the observer says why it is out of date, until it is current again", async (t) => {
  const observed = await withObserver("--storage", "memory")
  let isDown = false
  const front = await proxy(t, { url: new URL(observed.admin).origin }, (_, response) => isDown && response.writeHead(502).end())
  const page = await open(`${front.url}/observer/`, BROKEN)
  await page.getByText("Healthy").waitFor()
  isDown = true
  await isOutdated(page, "a proxy responds in place of the server, with status 502")
  await everyLook(page, "observer-outdated")
  isDown = false
  await page.getByText("out of date").waitFor({ state: "hidden" })

  const stream = new Stream(observed, "brief")
  await stream.create("text/plain")
  const details = await open(`${observed.admin}streams/brief`, BROKEN)
  await fetch(stream.url, { method: "DELETE" })
  await isOutdated(details, "what it shows was deleted")

  // As at the end of the demo. Selected text stops the updates, but not the warning.
  await page.evaluate(() => getSelection().selectAllChildren(document.querySelector("#live h1")))
  await observed.kill()
  await isOutdated(page, "the server does not answer")
})

test("the observer keeps its search across a sign-in, and reports a revoked key", async () => {
  const keys = join(newFolder(), "keys.json")
  const create = () => Program.run("key", "create", "--keys", keys, "--grant", "admin:*").trim()
  const [secret] = [create(), create()]
  const observed = await withObserver("--storage", "memory", "--keys", keys)
  const page = await open(`${observed.admin}streams?q=a%2F%2Fb`, BROKEN)
  await page.getByLabel("API key or token").fill(secret)
  await page.getByRole("button", { name: "Sign in" }).click()
  assert.equal(await page.getByLabel("Names that contain").inputValue(), "a//b")
  Program.run("key", "revoke", "--keys", keys, secret.split("_")[1])
  await isOutdated(page, "the server no longer accepts your credentials. Reload to sign in")
})
