// The pages for the clients of streams: `/` and `/streams/NAME`.

import assert from "node:assert/strict"
import { join } from "node:path"
import { after, afterEach, test } from "node:test"
import { Program, newFolder } from "../../../sdk/js/test/kit/index.mjs"
import { networkBefore } from "./faults.mjs"
import { Stream, browser, closePages, endBrowser, everyLook, open, sound, until } from "./kit.mjs"

afterEach(closePages)
after(async () => {
  await endBrowser()
  await Program.endAll()
})

const server = await Program.server().start()

/** What the provoked failures of a connection say. */
const BROKEN = /Failed to load resource|ERR_/

const text = (page) => page.locator("#messages pre.text").textContent()
const status = (page) => page.locator("#status").getAttribute("data-kind")
const live = (page) => until(page, "status", () => status(page), "live")

/** As in a terminal, a return before a line feed leaves no trace. */
const shown = (bytes) => bytes.toString().replaceAll("\r\n", "\n")

async function showsAll(page, stream) {
  await until(page, "the text", () => text(page), shown(await stream.read()))
}

test("the home page says what this is and leads to streams", async () => {
  for (const name of ["chat/1", "orders", "a name with spaces/é"]) {
    await new Stream(server, encodeURI(name)).create("text/plain", "hello")
  }
  // More streams than one listing has, so that the page must skip their folder.
  for (let at = 0; at < 60; at++) await new Stream(server, `logs/${at % 2}/${at}`).create("text/plain")
  await new Stream(server, "chat/1").close()
  const page = await open(server.url)
  const names = () => page.locator("tbody th").allTextContents().then(String)
  assert.equal(await names(), "a name with spaces/é,chat/1 closed,logs/,orders")
  await everyLook(page, "home")
  await page.getByRole("row", { name: /^orders text\/plain 1 5 B \d+ s ago$/ }).waitFor()
  assert.match(await page.locator("#commands").textContent(), new RegExp(`^curl -X PUT ${server.url}/v1/stream/hello `))
  await page.getByRole("link", { name: "logs/" }).click()
  await until(page, "folders", names, "logs/0/,logs/1/")
  await page.getByLabel("Name, or its beginning").fill(" /or ")
  await page.getByRole("button", { name: "Search" }).click()
  await until(page, "streams", () => page.locator("tbody tr").count(), 1)
  await page.getByLabel("Name, or its beginning").fill("a name with spaces/é")
  await page.getByRole("button", { name: "Open" }).click()
  await page.getByRole("heading", { name: "a name with spaces/é" }).waitFor()
  await until(page, "the text", () => text(page), "hello")
  await page.getByRole("link", { name: "Streamkeeper" }).click()
  await page.getByRole("heading", { name: "durable streams" }).waitFor()
  await sound(page)
})

test("JSON is shown as it was sent, live, and appended by the form", async () => {
  const stream = new Stream(server, "orders/eu")
  await stream.create("application/json", '[{"id":12345678901234567890,"lines":[{"sku":"a-1","n":2}],"note":"\\u00e9 <b>"}]')
  const page = await open(stream.page)
  await live(page)
  const messages = page.locator(".message .line")
  assert.equal(
    await messages.first().textContent(),
    '{"id":12345678901234567890,"lines":[{"sku":"a-1","n":2}],"note":"\\u00e9 <b>"}',
  )
  await messages.first().click()
  const opened = await page.locator(".message pre").first().textContent()
  assert.match(opened, /"id": 12345678901234567890,\n {2}"lines": \[\n {4}\{\n/)
  await stream.append('{"id":2}')
  await until(page, "messages", () => messages.count(), 2)

  await page.getByLabel("Append application/json").fill('{"id": 3}')
  await page.keyboard.press("Control+Enter")
  await until(page, "messages", () => messages.count(), 3)
  await everyLook(page, "stream-json")
  await page.getByLabel("Filter").fill('"id":2')
  await until(page, "messages that match", () => page.locator(".message:visible").count(), 1)
  await page.getByLabel("Filter").fill("")

  // Each message has an offset, and its link begins there.
  const offsets = await page.locator(".message .offset").allTextContents()
  await page.locator(".message .offset").nth(1).click()
  await live(page)
  assert.deepEqual(await page.locator(".message .offset").allTextContents(), offsets.slice(1))
  assert.match(page.url(), /offset=\d{16}_\d{16}/)

  page.wrong.length = 0
  await page.getByLabel("Append application/json").fill("{")
  await page.keyboard.press("Control+Enter")
  await page.getByText(/^Not appended: /).waitFor()

  for (const [view, shown] of [["Text", '{"id":2},{"id":3},'], ["Hex", "7b 22 69 64"]]) {
    await page.getByRole("link", { name: view, exact: true }).click()
    await page.getByText(shown).first().waitFor()
  }
  await stream.close()
  await page.getByText("Closed", { exact: true }).waitFor()
})

test("erased messages, filters without a match, offsets and forks explain themselves", async () => {
  const stream = new Stream(server, "people")
  await stream.create("application/json", '[{"user":"ada"},12,null,{"user":"bob"}]')
  await fetch(stream.url, { method: "PATCH", headers: { "stream-erase": "message:0..message:2" } })
  const page = await open(stream.page, { permissions: ["clipboard-read", "clipboard-write"] })
  await until(page, "erased messages", () => page.locator(".message .erased").count(), 2)
  await page.locator(".message button.copy").last().click()
  await page.getByRole("button", { name: "copied" }).waitFor()
  const offset = await page.evaluate(() => navigator.clipboard.readText())
  assert.equal(Program.run("read", stream.url, "--from", offset), '{"user":"bob"}\n')
  await everyLook(page, "stream-erased")
  await page.getByLabel("Filter").fill("eve")
  await page.getByText("No message on this page matches").waitFor()
  await stream.append('{"user":"eve"}')
  await page.getByText("No message on this page matches").waitFor({ state: "hidden" })

  Program.run("fork", stream.url, "people-2", "--url", server.url)
  await page.goto(server.url)
  await page.getByRole("row", { name: /^people-2 application\/json fork / }).waitFor()
})

test("a folded table says that it is folded, and has no offsets", async () => {
  const stream = new Stream(server, "table")
  Program.run("create", stream.url, "--fold")
  stream.type = "application/json"
  const change = (n) => JSON.stringify({ type: "t", key: "k", value: { n }, headers: { operation: "upsert" } })
  for (const n of [1, 2, 3]) await stream.append(change(n))
  const page = await open(stream.page)
  await until(page, "messages", () => page.locator(".message").count(), 1)
  await page.getByText("This is a folded table").waitFor()
  await page.getByText(/^3 messages written, /).waitFor()
  assert.equal(await page.locator(".legend, .offset").count(), 0)
  await everyLook(page, "stream-folded")
})

test("the hex view fits on a phone", async () => {
  const stream = new Stream(server, "bytes")
  await stream.create("application/octet-stream", Buffer.from(Array.from({ length: 70 }, (_, at) => at + 20)))
  const page = await open(stream.page, { viewport: { width: 390, height: 844 } })
  await page.getByText("14 15 16").waitFor()
  assert.ok(await page.locator(".hex").evaluate((hex) => hex.scrollWidth <= hex.clientWidth))
  await everyLook(page, "stream-hex")
})

test("a long name leaves room for the messages on a phone", async () => {
  const stream = new Stream(server, `users/${crypto.randomUUID()}/chats/${crypto.randomUUID()}/events`)
  await stream.create("application/json", "[1,2]")
  const page = await open(stream.page, { viewport: { width: 390, height: 844 } })
  await live(page)
  const { height } = await page.locator(".title").boundingBox()
  assert.ok(height < 844 / 6, `${height} px`)
  await everyLook(page, "stream-long-name")
})

test("text stays whole: split characters, a reload, a second tab, a pause", async () => {
  const stream = new Stream(server, "poem")
  await stream.create("text/plain; charset=utf-8")
  const page = await open(stream.page)
  await live(page)
  const bytes = Buffer.from("Grüße, 世界 👋\r\n\tthe <end> & no more\n".repeat(20))
  for (let at = 0; at < bytes.length; at += 7) {
    await stream.append(bytes.subarray(at, at + 7))
    if (at === 70) await page.reload()
    if (at === 140) await page.getByRole("button", { name: "Pause" }).click()
    if (at === 280) await page.getByRole("button", { name: "Resume" }).click()
  }
  const second = await open(stream.page, { context: page.context() })
  await showsAll(page, stream)
  await showsAll(second, stream)
  assert.equal(await text(page), shown(bytes))
  await everyLook(page, "stream-text")
})

test("the head follows the stream, its end is counted down, and its link is a QR code", async () => {
  const stream = new Stream(server, "brief")
  const ends = new Date(Date.now() + 3_600_000).toISOString()
  const headers = { "content-type": "application/json", "stream-expires-at": ends }
  assert.equal((await fetch(stream.url, { method: "PUT", headers, body: "[1]" })).status, 201)
  stream.type = "application/json"
  const page = await open(stream.page)
  await page.getByText("1 message, 2 B", { exact: true }).waitFor()
  await live(page)
  await stream.append("[22,333]")
  await page.getByText("3 messages, 9 B", { exact: true }).waitFor()
  await page.getByText(/^in (1 h|59 min)/).waitFor()
  await page.getByRole("button", { name: "QR code" }).click()
  const code = page.getByRole("img", { name: /QR code/ })
  await until(page, "the code", () => code.evaluate((image) => image.complete && image.naturalWidth > 0), true)
  assert.match(await code.getAttribute("src"), /qr\.svg\?link=http.*offset%3D/)
  await everyLook(page, "stream-share")
  await page.getByRole("button", { name: "QR code" }).click()
  await code.waitFor({ state: "hidden" })
  assert.equal((await fetch(`${server.url}/assets/qr.svg?link=javascript:1`)).status, 400)
})

test("offline and back, and a server that is killed and started again, lose and repeat nothing", async (t) => {
  const stream = new Stream(server, "steady")
  await stream.create("text/plain", "first\n")
  const network = await networkBefore(t, server)
  const page = await open(`${network.url}/streams/steady`, { expected: BROKEN })
  await live(page)
  await page.context().setOffline(true)
  // That only prevents new requests.
  network.cut()
  await until(page, "status", () => status(page), "down")
  await stream.append("while it was away\n")
  await page.context().setOffline(false)
  await showsAll(page, stream)

  await server.kill()
  await until(page, "status", () => status(page), "down")
  await server.start()
  await stream.append("after the crash\n")
  await showsAll(page, stream)
  await live(page)
  assert.deepEqual(page.wrong, [])
})

test("a large message and a long stream do not stop the page", async () => {
  const large = new Stream(server, "large")
  await large.create("application/json")
  await large.append(`["${"x".repeat(15 << 20)}", 1]`)
  const page = await open(`${large.page}?offset=-1`)
  await page.getByText(/more bytes: open from here/).waitFor()
  await page.locator(".message .line").first().click()
  assert.ok((await page.locator(".message pre").first().textContent()).length <= 20 << 10)
  assert.equal(await page.locator(".message .line").nth(1).textContent(), "1")
  await sound(page)
  // Without an offset the page begins inside the first message, and shows it from its start.
  await page.goto(large.page)
  await until(page, "notices of older messages", () => page.locator("#older:visible").count(), 0)

  const long = new Stream(server, "long")
  await long.create("application/json")
  for (let block = 0; block < 10; block++) {
    await long.append(JSON.stringify(Array.from({ length: 10_000 }, (_, at) => ({ n: block * 10_000 + at }))))
  }
  // Its end, unless the address says otherwise.
  await page.goto(long.page)
  await live(page)
  const last = page.locator(".message .line").last()
  assert.equal(await last.textContent(), '{"n":99999}')
  // From its beginning it is shown in parts.
  await page.getByRole("link", { name: "Beginning", exact: true }).click()
  const more = page.getByRole("button", { name: "Show the next messages" })
  await more.waitFor()
  const shown = page.locator(".message .line")
  const count = await shown.count()
  assert.equal(await shown.last().textContent(), `{"n":${count - 1}}`)
  await more.click()
  await more.waitFor()
  assert.equal(await shown.first().textContent(), `{"n":${count}}`)

  const book = new Stream(server, "book")
  const chapter = "All work and no play makes a long page. ".repeat(1000)
  await book.create("text/plain")
  for (let at = 0; at < 40; at++) await book.append(chapter)
  await page.goto(`${book.page}?offset=-1`)
  const parts = []
  for (;;) {
    await page.waitForFunction(() => document.querySelector("button.more") || document.querySelector("#status").dataset.kind === "live")
    parts.push(await text(page))
    if (!(await more.isVisible())) break
    await more.click()
    await page.waitForFunction(() => !document.querySelector("button.more") || document.querySelector("#messages pre").textContent.length > 0)
  }
  assert.ok(parts.length > 2, `${parts.length} parts`)
  assert.equal(parts.join(""), (await book.read()).toString())
})

test("what is not there is a page too, and --no-pages takes them away", async () => {
  const page = await open(`${server.url}/streams/nothing`, { expected: /404/ })
  await page.getByRole("heading", { name: "No such stream" }).waitFor()
  await everyLook(page, "stream-missing")
  await page.getByLabel("Create it with the content type").selectOption("application/json")
  await page.getByRole("button", { name: "Create" }).click()
  await live(page)
  await page.getByText("0 messages, 0 B").waitFor()
  await sound(page)
  const plain = await Program.server("--storage", "memory", "--no-pages").start()
  assert.equal((await fetch(plain.url)).status, 404)
  await new Stream(plain, "x").create("text/plain")
  // Only the protocol is there.
  const asBrowser = await fetch(`${plain.url}/streams/x`, { headers: { accept: "text/html" } })
  assert.equal(asBrowser.headers.get("content-type"), "text/plain")
})

test("an image is uploaded and shown", async () => {
  const stream = new Stream(server, "picture")
  await stream.create("image/svg+xml")
  const page = await open(stream.page)
  const buffer = Buffer.from('<svg xmlns="http://www.w3.org/2000/svg" width="40" height="30"><rect width="40" height="30"/></svg>')
  await page.getByLabel("Append image/svg+xml").setInputFiles({ name: "a.svg", mimeType: "image/svg+xml", buffer })
  await page.getByRole("button", { name: "Append", exact: true }).click()
  const image = page.getByRole("img", { name: /Content of the stream/ })
  await until(page, "the image", () => image.evaluate((image) => image.naturalWidth), 40)
  assert.deepEqual(await stream.read(), buffer)
  await everyLook(page, "stream-image")
})

test("a visitor with a key signs in", async () => {
  const keys = join(newFolder(), "keys.json")
  const secret = Program.run("key", "create", "--keys", keys, "--grant", "*:*")
  const guarded = await Program.server("--storage", "memory", "--keys", keys).start()
  const headers = { authorization: `Bearer ${secret.trim()}`, "content-type": "text/plain" }
  const created = await fetch(`${guarded.url}/v1/stream/secret`, { method: "PUT", headers, body: "for members" })
  assert.equal(created.status, 201)
  const home = await fetch(guarded.url, { headers: { accept: "text/html" } })
  assert.match(await home.text(), /Bearer \$KEY/)
  // The signature is invalid, so it must not return with the rest of the address.
  const shared = `${guarded.url}/streams/secret?view=text&offset=-1`
  const page = await open(shared, { expected: /401/ })
  await page.getByText("read:secret").waitFor()
  await page.goto(`${shared}&ds-key=a&ds-expires=1&ds-signature=b#filter=z`)
  await page.getByLabel("API key or token").waitFor()
  assert.match(await page.getByRole("alert").textContent(), /This link has expired/)
  await page.getByLabel("API key or token").fill("sk_wrong")
  await page.getByRole("button", { name: "Sign in" }).click()
  await page.getByText("The server has refused your key or token").waitFor()
  await page.getByLabel("API key or token").fill(secret.trim())
  await everyLook(page, "sign-in")
  await page.getByRole("button", { name: "Sign in" }).click()
  await until(page, "the text", () => text(page), "for members")
  assert.equal(page.url(), `${shared}#filter=z`)
  assert.deepEqual(page.wrong, [])

  // The browser sends the key over https only, unless the server has just http.
  const cookie = async (url, headers = {}) => {
    const body = new URLSearchParams({ credential: secret.trim() })
    const response = await fetch(`${url}/sign-in`, { method: "POST", body, headers, redirect: "manual" })
    return response.headers.get("set-cookie")
  }
  const flags = ["--storage", "memory", "--keys", keys, "--public-url", "https://streams.example"]
  const behindProxy = await Program.server(...flags).start()
  assert.doesNotMatch(await cookie(guarded.url), /Secure/)
  assert.match(await cookie(guarded.url, { "x-forwarded-proto": "https" }), /; Secure$/)
  assert.match(await cookie(behindProxy.url), /; Secure$/)
})

test("a visitor without a script is told where the stream is", async () => {
  const stream = new Stream(server, "plain")
  await stream.create("text/plain", "größe ✓")
  const context = await (await browser()).newContext({ javaScriptEnabled: false })
  const page = await context.newPage()
  await page.goto(stream.page)
  assert.match(await page.locator("noscript").innerHTML(), /needs JavaScript/)
  await page.getByRole("link", { name: "Raw" }).click()
  await page.getByText("größe ✓").waitFor()
  assert.equal((await fetch(stream.url)).headers.get("content-type"), "text/plain")
})
