// An operator's way through the observer: the first page says what is wrong, and a keyboard suffices to cure it.

import assert from "node:assert/strict"
import { after, afterEach, test } from "node:test"
import { Program } from "../../../sdk/js/test/kit/index.mjs"
import { Stream, closePages, endBrowser, everyLook, open, refreshed, until, withObserver } from "./kit.mjs"
import { Subscription } from "./subscription.mjs"

afterEach(closePages)
after(async () => {
  await endBrowser()
  await Program.endAll()
})

const hasState = (page, state) => until(page, "the state", () => page.locator("#live .badge").textContent(), state)

test("an operator skips a message by keyboard alone, at one key a second, with a refresh between any two keys", async () => {
  const stuck = new Subscription(await withObserver("--storage", "memory", "--admin-actions"), "agents")
  await stuck.create()
  for (const name of ["ada", "bob-the-builder"]) await stuck.add(name, ["bad", "good"])
  const page = await open(stuck.server.admin, { viewport: { width: 1280, height: 800 } })
  const hasFinding = (text) => page.getByRole("listitem").getByText(text).waitFor()
  await hasFinding(/^The subscription agents has no worker\. Pending: 26 B in 2 streams\./)
  await stuck.fail()
  await stuck.fail()
  await refreshed(page)
  await hasFinding(/^The subscription agents is failing/)
  await hasState(page, "Working, with warnings")
  await everyLook(page, "observer-attention")

  const focus = () => page.evaluate(() => {
    const { activeElement: element } = document
    return `${element.closest("tr")?.cells[0].textContent ?? ""}|${element.ariaLabel ?? element.textContent}`.replace(/\d+/g, "")
  })
  async function tabTo(wanted) {
    for (let presses = 0; (await focus()) !== wanted; presses++) {
      assert.ok(presses < 40, `${wanted} is out of reach`)
      await page.keyboard.press("Tab")
      await page.waitForTimeout(1000)
      // The page does not change while a chart has the focus, or while it asks about a skip.
      if (await page.locator(".plot:focus, [data-still]").count()) continue
      if (!(await page.locator("#live :focus").count())) continue
      const before = await focus()
      await refreshed(page)
      assert.equal(await focus(), before)
    }
  }
  const enter = () => Promise.all([page.waitForEvent("load"), page.keyboard.press("Enter")])
  await tabTo("|agents")
  await enter()
  await page.getByText("30 s, unless a worker sets its own").waitFor()
  const lines = (link) => Math.round(link.offsetHeight / parseFloat(getComputedStyle(link).lineHeight))
  assert.equal(await page.evaluate(`(${lines})(document.querySelector("#pending tr:last-child th a"))`), 1)
  await tabTo("agents/bob-the-builder|Skip…")
  await everyLook(page, "observer-focus")
  await enter()
  await tabTo("|Skip this message")
  await enter()
  const grant = await stuck.take()
  assert.deepEqual([grant.stream, grant.batch.body], ["agents/bob-the-builder", '["good"]'])

  // If the focused row disappears, the focus moves to the control before it.
  await tabTo("agents/bob-the-builder|Skip…")
  await stuck.work(0, [{ fence: grant.fence, offset: grant.batch.next_offset }])
  await until(page, "the focus", focus, "agents/ada|Skip…")
})

test("the first page is healthy while a worker keeps up, and counts a reader of many streams", async () => {
  const calm = new Subscription(await withObserver("--storage", "memory"), "calm")
  await calm.create()
  await calm.add("ab", [1])
  await calm.take()
  await new Stream(calm.server, "calm/c").create("application/json")
  const page = await open(calm.server.admin)
  await hasState(page, "Healthy")
  const leave = new AbortController()
  const follow = (query) => fetch(`${calm.server.url}/v1/stream?${query}&offset=-1&live=sse`, { signal: leave.signal })
  const readers = [await follow("prefix=calm/a"), await follow("stream=calm/ab&stream=calm/c")]
  assert.ok(readers.every(({ ok }) => ok))
  const count = () => page.locator(".facts div").filter({ hasText: "Live readers" }).locator("dd").textContent()
  for (const [path, expected] of [["", "2"], ["streams/calm/c", "1"], ["streams/calm/ab", "2"]]) {
    await page.goto(calm.server.admin + path)
    assert.equal(await count(), expected, path)
  }
  leave.abort()
  await until(page, "the readers", count, "0")
})
