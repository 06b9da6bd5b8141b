// The page of a stream appends exactly once, shares the browser's connections, and says what it omits.

import assert from "node:assert/strict"
import { after, afterEach, test } from "node:test"
import { Program, proxy } from "../../../sdk/js/test/kit/index.mjs"
import { Stream, closePages, endBrowser, everyLook, open, setHidden, until } from "./kit.mjs"

afterEach(closePages)
after(async () => {
  await endBrowser()
  await Program.endAll()
})

const server = await Program.server("--storage", "memory").start()
const BROKEN = { expected: /Failed to load resource|ERR_/ }

const isLive = (page) => page.getByText("Live", { exact: true }).waitFor()
const field = (page) => page.getByLabel(/^Append /)
const press = (page) => page.getByRole("button", { name: "Append", exact: true }).click()
const numbers = (count) => JSON.stringify(Array.from({ length: count }, (_, number) => number))

async function created(name, type = "application/json", body = "0") {
  const stream = new Stream(server, name)
  await stream.create(type, body)
  return stream
}

test("a message whose response is lost is not called missing, and is stored once", async (t) => {
  const stream = await created("doubt")
  let fault = () => "lose"
  const front = await proxy(t, server, ({ method, body }, response) => method === "POST" && body && fault(response))
  const page = await open(`${front.url}/streams/doubt`, BROKEN)
  await field(page).fill("[1, 12345678901234567890]")
  await press(page)
  await page.getByText(/^Not confirmed: the server does not answer/).waitFor()
  await everyLook(page, "stream-unconfirmed")
  // Neither a refusal of the repetition nor a proxy's 200 ends the doubt.
  for (const status of [429, 200]) {
    fault = (response) => response.writeHead(status).end()
    await press(page)
    await page.getByText(new RegExp(`^Not confirmed: .* status ${status}`)).waitFor()
  }
  fault = () => false
  await press(page)
  await page.getByText(/^Appended: .* An earlier attempt had stored it/).waitFor()
  assert.equal(await field(page).inputValue(), "")
  assert.equal(String(await stream.read()), "[0,1,12345678901234567890]")

  // Other content after a doubt is another message, and so is the same content after a confirmation.
  fault = () => "lose"
  await field(page).fill("2")
  await press(page)
  await page.getByText(/^Not confirmed/).waitFor()
  fault = () => false
  for (const text of ["3", "3"]) {
    await field(page).fill(text)
    await press(page)
    await until(page, "the field", () => field(page).inputValue(), "")
  }
  assert.equal(String(await stream.read()), "[0,1,12345678901234567890,2,3,3]")
})

test("text that is typed during a slow append remains", async (t) => {
  const stream = await created("slow", "text/plain", "")
  const typed = Promise.withResolvers()
  const front = await proxy(t, server, ({ method }) => method === "POST" && typed.promise)
  const page = await open(`${front.url}/streams/slow`)
  await field(page).fill("first é")
  await press(page)
  await field(page).fill("second")
  typed.resolve()
  await page.getByText(/^Appended: /).waitFor()
  assert.equal(await field(page).inputValue(), "second")
  assert.equal(String(await stream.read()), "first é")
})

test("the form neither creates a stream nor appends to its successor, and goes with its stream", async () => {
  const stream = await created("gone")
  const page = await open(stream.page, BROKEN)
  await isLive(page)
  // The page does not learn of the deletion yet.
  await setHidden(page, true)
  await fetch(stream.url, { method: "DELETE" })
  await field(page).fill("1")
  await press(page)
  await page.getByText(/^Not appended: /).waitFor()
  assert.equal((await fetch(stream.url)).status, 404)
  await stream.create("application/json", "7")
  await Promise.all([page.waitForResponse((response) => response.status() === 412), press(page)])
  assert.equal(String(await stream.read()), "[7]")
  await setHidden(page, false)
  await until(page, "the successor", () => page.locator(".line").allTextContents().then(String), "7")
  await fetch(stream.url, { method: "DELETE" })
  await page.getByText("Deleted", { exact: true }).waitFor()
  assert.equal(await field(page).count(), 0)
})

test("typed text remains if its stream is created again, whether or not the page sees the deletion", async () => {
  const stream = await created("again")
  const page = await open(stream.page, BROKEN)
  const shows = (text) => until(page, "the stream", () => page.locator(".line").allTextContents().then(String), text)
  for (const [isHidden, first] of [[false, "1"], [true, "2"]]) {
    await isLive(page)
    await field(page).fill(`"draft ${first}"`)
    await setHidden(page, isHidden)
    await fetch(stream.url, { method: "DELETE" })
    if (!isHidden) await page.getByText("Deleted", { exact: true }).waitFor()
    await stream.create("application/json", first)
    if (isHidden) await setHidden(page, false)
    await shows(first)
    assert.equal(await field(page).inputValue(), `"draft ${first}"`)
    await page.getByText("You typed this text for an earlier stream").waitFor()
  }
  await everyLook(page, "stream-draft")
  await press(page)
  await shows('2,"draft 2"')
  await page.reload()
  await isLive(page)
  assert.equal(await field(page).inputValue(), "")
})

test("hidden tabs leave their connections to the visible one, and catch up when they are shown", async () => {
  const stream = await created("tabs")
  const first = await open(stream.page)
  const context = first.context()
  await isLive(first)
  await setHidden(first, true)
  // A browser has six connections to a server.
  for (let tab = 0; tab < 5; tab++) {
    const page = await open(stream.page, { context })
    await isLive(page)
    await setHidden(page, true)
  }
  const later = new Stream(server, "later")
  const waiting = await open(later.page, { context, ...BROKEN })
  await setHidden(waiting, true)
  const last = await open(stream.page, { context })
  await field(last).fill("1")
  await press(last)
  await last.getByText(/^Appended: /).waitFor()
  assert.equal(await first.locator("#status").textContent(), "Paused while this tab is hidden")
  await setHidden(first, false)
  await isLive(first)
  assert.deepEqual(await first.locator(".line").allTextContents(), ["0", "1"])
  await later.create("text/plain")
  await setHidden(waiting, false)
  await isLive(waiting)
  assert.deepEqual(first.wrong, [])
})

test("a page says so when it omits older messages, also if it begins to omit them later", async () => {
  const page = await open((await created("many", "application/json", numbers(800))).page)
  const notice = page.getByText("Older messages are not shown.")
  await notice.waitFor()
  for (const [name, type, start, more] of [
    ["growing", "application/json", numbers(500), "500"],
    ["book", "text/plain", "first\n", `${"x".repeat(999)}\n`.repeat(600)],
  ]) {
    const stream = await created(name, type, start)
    await page.goto(stream.page)
    await isLive(page)
    assert.equal(await notice.isVisible(), false, name)
    await stream.append(more)
    await notice.waitFor()
  }
})

test("the address has the filter, and a parameter of another site is no credential", async () => {
  const stream = await created("filtered", "application/json", numbers(3))
  const page = await open(`${stream.page}?utm_source=mail#filter=0`)
  for (const [filter, shown] of [["2", "2"], ["", "0,1,2"]]) {
    await isLive(page)
    await page.getByLabel("Filter").fill(filter)
    await page.reload()
    await until(page, "the messages", () => page.locator(".line:visible").allTextContents().then(String), shown)
  }
  await page.getByRole("button", { name: "QR code" }).click()
  assert.doesNotMatch(await page.locator("#code-note").textContent(), /credentials/)
})

test("the home page explains its search, and keeps a content type on one line", async () => {
  await created(`a/${"long-name-".repeat(15)}`, "application/octet-stream")
  const page = await open(server.url, { viewport: { width: 1280, height: 800 } })
  const lines = (type) => Math.round(type.offsetHeight / parseFloat(getComputedStyle(type).lineHeight))
  assert.equal(await page.getByText("application/octet-stream").evaluate(lines), 1)
  await page.getByLabel("Name, or its beginning").fill("long-name")
  await page.keyboard.press("Enter")
  await page.getByText("No stream's name begins with long-name.").waitFor()
})
