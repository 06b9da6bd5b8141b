// Many streams and a large message: each page answers to a click, and says how long that took.
// STREAMKEEPER_BROWSER_STREAMS: how many streams there are; 1,000 by default, 100,000 for a campaign.

import assert from "node:assert/strict"
import { after, afterEach, test } from "node:test"
import { Program } from "../../../sdk/js/test/kit/index.mjs"
import { Stream, closePages, endBrowser, open, sound, until } from "./kit.mjs"

afterEach(closePages)
after(async () => {
  await endBrowser()
  await Program.endAll()
})

const count = Number(process.env.STREAMKEEPER_BROWSER_STREAMS ?? 1000)
const flags = ["--storage", "memory", "--max-body", "56MiB", "--dormant-after", "1h", "--max-awake-streams", `${count + 100}`]
const server = await Program.server("--admin-listen", "127.0.0.1:0", ...flags).start()
server.admin = await server.says(/operators at (http:\S+)/)

/** Opens an address, acts when the page can be used, and tells the time until it has answered. */
async function interactive(t, page, address, act) {
  const begun = performance.now()
  await page.goto(address)
  await act(page)
  const longest = await page.evaluate(() => window.longestTask)
  t.diagnostic(`${new URL(address).pathname}: ${Math.round(performance.now() - begun)} ms to interactive, longest task ${Math.round(longest)} ms`)
}

test(`${count} streams are shown page by page`, async (t) => {
  let next = 0
  const create = async () => {
    while (next < count) {
      const name = `many/${String(next++).padStart(6, "0")}`
      await new Stream(server, name).create("text/plain", "hello")
    }
  }
  await Promise.all(Array.from({ length: 16 }, create))

  const page = await open(server.admin)
  await interactive(t, page, server.admin, async () => {
    await page.getByLabel("Refresh").selectOption("0")
    await page.getByRole("heading", { name: "Observer" }).waitFor()
  })
  await interactive(t, page, `${server.admin}tree`, async () => {
    await page.getByRole("link", { name: /^and [\d\s]+ more$/ }).waitFor()
    assert.equal(await page.locator(".tree a.name").count(), 8)
  })
  await interactive(t, page, `${server.admin}streams`, async () => {
    assert.equal(await page.locator("tbody tr").count(), 100)
    await page.getByLabel("Names that contain").fill(String(count - 1))
    await page.keyboard.press("Enter")
    await page.getByText("1 active stream with").waitFor()
  })
  await interactive(t, page, `${server.admin}streams/many/000007`, () => page.getByText("hello", { exact: true }).waitFor())
  await sound(page)
  const home = await open(server.url)
  await interactive(t, home, server.url, async () => {
    await home.getByRole("link", { name: "many/", exact: true }).click()
    await home.getByRole("link", { name: "many/000000" }).click()
  })
  await sound(home)
})

test("a message of 50 MB does not stop the page", async (t) => {
  const size = 50_000_000
  for (const [type, body, name] of [
    ["text/plain", "x".repeat(size), "text"],
    ["application/json", JSON.stringify("x".repeat(size - 2)), "json"],
  ]) {
    const stream = new Stream(server, `large/${name}`)
    await stream.create(type)
    await stream.append(body)
    const page = await open(server.url)
    await interactive(t, page, stream.page, async () => {
      // While it is read.
      await page.getByRole("button", { name: "QR code" }).click()
      await page.getByRole("img", { name: /QR code/ }).waitFor()
      await until(page, "status", () => page.locator("#status").getAttribute("data-kind"), "live")
    })
    assert.ok((await page.locator("#messages").textContent()).length < 2 << 20, "the page holds a part of it")
    await page.getByText("1 message, 47.7 MiB").waitFor()
    await sound(page)
    await page.close()
  }
})
