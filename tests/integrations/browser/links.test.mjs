// The links on the page of a stream: "Raw" returns all of the stream, and a copied link shows what its sender saw.

import assert from "node:assert/strict"
import { join } from "node:path"
import { after, afterEach, test } from "node:test"
import { Program, newFolder } from "../../../sdk/js/test/kit/index.mjs"
import { Stream, closePages, endBrowser, open, until } from "./kit.mjs"

afterEach(closePages)
after(async () => {
  await endBrowser()
  await Program.endAll()
})

const SMALL_PAGES = ["--storage", "memory", "--page-size", "16KiB"]
const server = await Program.server(...SMALL_PAGES).start()
const CLIPBOARD = { permissions: ["clipboard-read", "clipboard-write"] }

const numbers = (from, to) => Array.from({ length: to - from }, (_, index) => from + index)
const lines = (from, to) => numbers(from, to).map((number) => `line ${number} ${"é".repeat(40)}\n`).join("")
const shown = (page) => page.locator("#messages").textContent()
const hasStatus = (page, status) => until(page, "the status", () => page.locator("#status").textContent(), status)

/** Returns the link in the clipboard, which must also be that of the QR code. */
async function copyLink(page) {
  await page.getByRole("button", { name: "Copy link" }).click()
  await page.getByRole("button", { name: "Copied" }).waitFor()
  const link = await page.evaluate(() => navigator.clipboard.readText())
  await page.getByRole("button", { name: "QR code" }).click()
  assert.equal(new URL(await page.locator("#code-image").getAttribute("src")).searchParams.get("link"), link)
  return link
}

async function assertSameThroughLink(page, status) {
  await hasStatus(page, status)
  const seen = await shown(page)
  assert.notEqual(seen, "")
  await page.goto(await copyLink(page))
  await hasStatus(page, status)
  assert.ok((await shown(page)) === seen, `${page.url()} shows something else`)
}

test("a link to a finished stream shows the same data in each view", async () => {
  const change = (n) => ({ type: "t", key: `${n}`, value: n, headers: { operation: "insert" } })
  const page = await open(server.url, CLIPBOARD)
  for (const [name, type, body] of [
    ["short", "text/plain", "compiling\nfailed\n"],
    // The page keeps only the end of these messages.
    ["long", "text/plain", lines(0, 11_000)],
    ["table", "application/json", JSON.stringify(numbers(0, 600).map(change))],
    ["events", "text/event-stream", numbers(0, 600).map((number) => `data: ${number}\n\n`).join("")],
    ["bytes", "application/octet-stream", Buffer.from(numbers(0, 200))],
  ]) {
    const stream = new Stream(server, `finished/${name}`)
    await stream.create(type, body)
    await stream.close()
    await page.goto(name === "events" ? `${stream.page}?view=events` : stream.page)
    await assertSameThroughLink(page, "Closed")
  }
  assert.deepEqual(page.wrong, [])
})

test("a link to an open stream leads to the same lines after the stream has grown", async () => {
  const stream = new Stream(server, "growing")
  await stream.create("text/plain", lines(0, 300))
  const page = await open(stream.page, CLIPBOARD)
  await hasStatus(page, "Live")
  const link = await copyLink(page)
  await stream.append(lines(300, 1500))
  await page.goto(link)
  await until(page, "the text", () => shown(page), lines(0, 1500))
  const lastLineOnScreen = await page.locator("pre.text").evaluate((text) => {
    const { top, height } = text.getBoundingClientRect()
    return ((innerHeight - top) / height) * 1500
  })
  assert.ok(lastLineOnScreen >= 300 && lastLineOnScreen < 320, `line ${lastLineOnScreen}`)
})

test("a link to a later part of a stream shows that part, with its filter", async () => {
  const stream = new Stream(server, "parts")
  await stream.create("application/json", JSON.stringify(numbers(0, 520)))
  const page = await open(`${stream.page}?offset=-1`, CLIPBOARD)
  await page.getByRole("button", { name: "Show the next messages" }).click()
  await page.getByLabel("Filter").fill("7")
  await assertSameThroughLink(page, "Live")
  assert.deepEqual(await page.locator(".message:visible .line").allTextContents(), ["507", "517"])
  // The second click leads to the address that the page already has.
  for (let click = 0; click < 2; click++) {
    await Promise.all([page.waitForEvent("load"), page.getByRole("link", { name: "Beginning", exact: true }).click()])
    await hasStatus(page, "More messages")
    assert.equal(await page.locator(".message:visible .line").first().textContent(), "7")
  }
})

test("a link keeps the order of the messages, and scrolls to the newest that its sender saw", async () => {
  const stream = new Stream(server, "ordered")
  await stream.create("application/json", "[0,1,2]")
  const page = await open(stream.page, CLIPBOARD)
  await hasStatus(page, "Live")
  const link = await copyLink(page)
  await stream.append(JSON.stringify(numbers(3, 200)))
  await page.goto(link)
  await hasStatus(page, "Live")
  const top = async (number) => (await page.locator(".message").nth(number).boundingBox()).y
  assert.ok((await top(2)) < (await top(1)))
  await until(page, "the message in sight", () => top(2).then((y) => y > 0 && y < 800), true)
})

test("both links work with a signed URL, and keep its filter", async () => {
  const keys = join(newFolder(), "keys.json")
  const secret = Program.run("key", "create", "--keys", keys, "--grant", "*:*", "--sign").trim()
  const guarded = await Program.server(...SMALL_PAGES, "--keys", keys).start()
  const stream = new Stream(guarded, "signed")
  const messages = numbers(0, 1000).map((n) => ({ n, level: n % 100 === 99 ? "error" : "info", text: "x".repeat(100) }))
  const headers = { authorization: `Bearer ${secret}`, "content-type": "application/json" }
  assert.equal((await fetch(stream.url, { method: "PUT", headers, body: JSON.stringify(messages) })).status, 201)
  const signed = Program.run("sign", "--key", secret, `${stream.url}?where=level=error`).trim()
  const page = await open(stream.page + new URL(signed).search, CLIPBOARD)
  await assertSameThroughLink(page, "Live")
  const raw = await page.getByRole("link", { name: "Raw" }).evaluate((link) => link.href)
  assert.deepEqual(await (await fetch(raw)).json(), messages.filter(({ level }) => level === "error"))
})

test("an open stream of several pages is shown whole as an image, and through Raw", async () => {
  const stream = new Stream(server, "drawing")
  await stream.create("image/svg+xml", '<svg xmlns="http://www.w3.org/2000/svg" width="40" height="30">')
  for (const part of [" ".repeat(20_000), " ".repeat(20_000), "</svg>"]) await stream.append(part)
  const page = await open(stream.page)
  await until(page, "the image", () => page.locator("img.image").evaluate((image) => image.naturalWidth), 40)
  const raw = await page.getByRole("link", { name: "Raw" }).evaluate((link) => link.href)
  assert.equal(await (await fetch(raw)).text(), String(await stream.read()))
})
