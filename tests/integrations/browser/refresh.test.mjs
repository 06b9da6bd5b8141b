// The observer shows the present or says that it does not, and a refresh leaves its visitor's place alone.

import assert from "node:assert/strict"
import { after, afterEach, test } from "node:test"
import { Program, freePort } from "../../../sdk/js/test/kit/index.mjs"
import { Stream, closePages, endBrowser, everyLook, open, refreshed, setHidden, withObserver } from "./kit.mjs"

afterEach(closePages)
after(async () => {
  await endBrowser()
  await Program.endAll()
})

const server = await withObserver("--storage", "memory", "--admin-actions", "--restart-policy", "restarts=0")

/** Creates a stream and kills its actor, which is not restarted. */
async function quarantine(name) {
  await new Stream(server, name).create("text/plain")
  assert.equal((await fetch(new URL(`/v1/admin/processes/${name}`, server.admin), { method: "DELETE" })).status, 204)
}

test("the newest message of a long stream is the first, and omitted ones are mentioned", async () => {
  const stream = new Stream(server, "build")
  await stream.create("application/json")
  const page = await open(`${server.admin}streams/build`)
  for (const size of [1000, 3000]) {
    const lines = Array.from({ length: 100 }, () => "x".repeat(size))
    await stream.append(JSON.stringify([...lines, `BUILD ${size} FAILED`]))
    await refreshed(page)
    await page.locator(".message").first().getByText(`BUILD ${size} FAILED`).first().waitFor()
    await page.getByText("Older messages are not shown.").waitFor()
  }
})

test("a page that is in use says that it is paused, until it is resumed", async () => {
  const page = await open(server.admin)
  const notice = page.getByRole("status").getByText(/^Paused while you use .* Last update: /)
  await page.locator(".plot").first().click()
  await quarantine("unnoticed")
  await notice.waitFor()
  await everyLook(page, "observer-paused")
  await page.getByRole("button", { name: "Resume" }).click()
  await page.getByText("Working, with warnings").waitFor()
  assert.equal(await notice.isVisible(), false)
  await page.evaluate(() => getSelection().selectAllChildren(document.querySelector("h1")))
  await notice.waitFor()
  await page.getByRole("button", { name: "Resume" }).click()
  await refreshed(page)
})

test("events appear that happen while the tab is hidden, or between two pages", async () => {
  const page = await open(`${server.admin}events`)
  await setHidden(page, true)
  await quarantine("hidden")
  await setHidden(page, false)
  await page.getByRole("log").getByText("hidden quarantined: ").waitFor()
  const row = page.getByRole("listitem").filter({ hasText: "hidden is quarantined" })
  await row.locator("summary").click()
  await row.getByRole("button", { name: "Restart now" }).click()
  await page.getByText("hidden restarts after its quarantine").waitFor()
  await page.getByRole("link", { name: "Starts and stops" }).click()
  await page.getByText("hidden restarts after its quarantine").waitFor({ state: "hidden" })
  await page.getByText("hidden started").first().waitFor()
})

/** Finds and measures a row in one turn of the page. A refresh could detach the element of a locator before its use. */
function placeOf({ row, scrolls }) {
  const box = document.querySelector("[role=log]")
  const line = [...box.children].find(({ textContent }) => row.test(textContent))
  if (scrolls) line.scrollIntoView({ block: "center" })
  return line.getBoundingClientRect().top - box.getBoundingClientRect().top
}

test("a refresh keeps the row that a list is scrolled to, and typed text", async () => {
  for (let number = 0; number < 40; number++) await quarantine(`many/${number}`)
  const page = await open(server.admin)
  for (const [path, row] of [["events", /many\/15 quarantined/], ["log", /act="?kill"? stream="?many\/15/]]) {
    await page.goto(server.admin + path)
    await page.getByRole("log").locator("> *").filter({ hasText: row }).waitFor()
    const before = await page.evaluate(placeOf, { row, scrolls: true })
    await quarantine(`later/${path}`)
    await refreshed(page)
    await page.getByRole("log").getByText(`later/${path}`).first().waitFor()
    const after = await page.evaluate(placeOf, { row })
    assert.ok(Math.abs(after - before) < 3, `the row of ${path} has moved from ${before} to ${after}`)
  }
  await page.goto(`${server.admin}streams`)
  await page.getByLabel("Names that contain").fill("half a na")
  await page.getByRole("heading", { name: "Streams" }).click()
  await refreshed(page)
  assert.equal(await page.getByLabel("Names that contain").inputValue(), "half a na")
})

test("a confirmation works after a restart, or says why it has changed nothing", async () => {
  const address = `127.0.0.1:${await freePort()}`
  const restarted = await Program.server("--admin-listen", address, "--admin-actions").start()
  const stream = new Stream(restarted, "old")
  await stream.create("text/plain")
  const options = { expected: /Failed to load resource|ERR_/ }
  const paused = await open(`http://${address}/observer/streams/old`, options)
  const live = await open(paused.url(), options)
  await paused.getByLabel("Refresh").selectOption("paused")
  for (const page of [paused, live]) await page.locator("summary", { hasText: "Delete" }).click()
  await restarted.kill()
  await restarted.start()
  await paused.getByRole("button", { name: "Delete" }).click()
  await paused.getByText("Nothing was changed, because the form is from before a restart").waitFor()
  await refreshed(live)
  await live.getByRole("button", { name: "Delete" }).click()
  await live.getByRole("heading", { name: "Streams" }).waitFor()
  assert.equal((await fetch(stream.url)).status, 404)
})
