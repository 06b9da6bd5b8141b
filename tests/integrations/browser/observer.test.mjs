// The observer: each of its pages, what operators change, and that it keeps up with what happens.

import assert from "node:assert/strict"
import { after, afterEach, test } from "node:test"
import { Program } from "../../../sdk/js/test/kit/index.mjs"
import { Stream, closePages, endBrowser, everyLook, open, setHidden, sound, until, withObserver } from "./kit.mjs"

afterEach(closePages)
after(async () => {
  await endBrowser()
  await Program.endAll()
})

// Streams stay active during the tests, however slow the machine is.
const server = await withObserver("--admin-actions", "--dormant-after", "1h")
const readOnly = await withObserver("--storage", "memory")

for (const name of ["chat/1", "orders/eu", "orders/us", "a name/with é"]) {
  const stream = new Stream(server, encodeURI(name))
  await stream.create("application/json", '[{"id":1}]')
  for (let at = 0; at < 5; at++) await stream.append(`{"id":${at + 2}}`)
}

test("the first page tells health, limits and traffic, and refreshes itself", async () => {
  const page = await open(server.admin)
  await page.getByText("Healthy").waitFor()
  for (const name of ["Pending requests", "Active streams", "Descriptors", "Disk"]) {
    await page.locator(`meter[aria-label^="${name}"]`).waitFor()
  }
  assert.deepEqual(await page.locator(".figures dt").allTextContents(), ["Streams", "Active streams", "Live readers", "Up for"])
  assert.equal(await page.locator(".figures dd").first().textContent(), "4")
  await page.getByLabel("Refresh").selectOption("1")
  const stream = new Stream(server, "chat/1")
  stream.type = "application/json"
  // A chart has a line as soon as there are two points, five seconds apart.
  let written = 0
  const writing = setInterval(() => stream.append(`{"n":${written++}}`).catch(() => {}), 30)
  await page.locator("figure path.line").first().waitFor({ timeout: 60_000 })
  await page.getByRole("img", { name: /Write time: now median [\d.]+ ms, p99 [\d.]+ ms/ }).waitFor()
  await until(page, "writes", async () => /Writes\s*0/.test(await page.locator("figcaption").first().textContent()), false)
  clearInterval(writing)
  // The pointer shows a value with its time, and the page keeps still meanwhile.
  const chart = page.locator("figure.chart").first()
  await chart.locator("svg").hover()
  await chart.getByText(/^\d\d:\d\d:\d\d: [\d.k]+ per second$/).waitFor()
  await page.mouse.move(0, 0)
  await chart.getByText("15 min ago").waitFor()
  await chart.locator(".plot").press("ArrowRight")
  await chart.getByText(/ per second$/).last().waitFor()
  await page.getByRole("heading", { name: "Observer" }).click()
  await page.getByRole("row", { name: /^Largest chat\/1 [\d.]+ (B|KiB)$/ }).waitFor()
  await everyLook(page, "observer-home")
  await page.setViewportSize({ width: 390, height: 844 })
  const tops = await page.locator("header nav a").evaluateAll((links) => links.map((link) => link.offsetTop))
  assert.equal(new Set(tops).size, 1, "the menu of a phone is one row")
  await page.goto(new URL("/", server.admin).href)
  await page.getByRole("heading", { name: "Observer" }).waitFor()
})

test("the tree shows every level with its rules, and a kill shows rest_for_one", async () => {
  const page = await open(`${server.admin}tree`)
  const row = (path) => page.locator(`[id="node-${path}"]`)
  await row("").getByText("rest_for_one, 3 restarts in 60s").waitFor()
  await row("stream_supervisor/chat/1").getByText("5 restarts in 60s, then quarantine").waitFor()
  const kill = async (path) => {
    await row(path).locator("summary").click()
    await row(path).getByRole("button", { name: "Kill" }).click()
    await row(path).getByText("1 restart", { exact: true }).waitFor()
  }
  await kill("retention_supervisor/compaction_workers")
  await everyLook(page, "observer-tree")
  const feed = await open(`${server.admin}events`)
  const restarted = feed.locator("#feed .event", { hasText: "retention_supervisor/scheduler restarted" })
  await until(feed, "the sibling", () => feed.reload().then(() => restarted.count()), 1)
  await restarted.getByRole("link").click()
  await feed.getByRole("heading", { name: "Supervision tree" }).waitFor()
  // The highlight lasts only a moment, which a slow machine can miss.
  const isHighlighted = async () => {
    await fetch(new URL("/v1/admin/tree/passivation", server.admin), { method: "DELETE" })
    await page.reload()
    return (await page.locator(".node.restarted .name").allTextContents()).slice(-2).join()
  }
  await until(page, "the highlight", isHighlighted, "passivation,expiry_queue")
  await page.getByRole("link", { name: "a name/with é" }).click()
  await page.getByRole("heading", { name: "a name/with é" }).waitFor()
  assert.deepEqual(page.wrong, [])

  const looking = await open(`${readOnly.admin}tree`)
  await looking.getByText("Start the server with --admin-actions").waitFor()
  assert.equal(await looking.locator(".confirm").count(), 0)
})

test("a confirmation can be cancelled, and the page refreshes while it is open", async () => {
  const page = await open(`${server.admin}tree`)
  const question = page.locator('[id="node-stream_supervisor/orders/eu"] .confirm')
  const cancel = question.getByRole("button", { name: "Cancel" })
  await question.locator("summary").click()
  await cancel.focus()
  await new Stream(server, "newcomer").create("text/plain")
  await page.getByRole("link", { name: "newcomer" }).waitFor()
  assert.ok(await cancel.evaluate((button) => button === document.activeElement))
  await everyLook(page, "observer-confirmation")
  await cancel.click()
  await cancel.waitFor({ state: "hidden" })
  await question.locator("summary").click()
  await cancel.waitFor()
  await page.keyboard.press("Escape")
  await cancel.waitFor({ state: "hidden" })
})

test("streams are sorted, searched and paged by the server", async () => {
  for (let at = 0; at < 250; at++) {
    await new Stream(server, `many/${String(at).padStart(3, "0")}`).create("text/plain", "x".repeat(at))
  }
  const page = await open(`${server.admin}streams`)
  const rows = page.locator("tbody tr")
  assert.equal(await rows.count(), 100)
  await everyLook(page, "observer-streams")
  await page.getByLabel("Names that contain").fill("many/")
  await page.keyboard.press("Enter")
  await page.getByText("250 active streams with many/ in the name. The search skips dormant streams.").waitFor()
  for (const [order, first] of [["descending", "many/249"], ["ascending", "many/000"], ["descending", "many/249"]]) {
    await page.getByRole("link", { name: "Size" }).click()
    await page.getByRole("columnheader", { name: "Size" }).and(page.locator(`[aria-sort=${order}]`)).waitFor()
    assert.equal(await rows.first().locator("th").textContent(), first)
  }
  await page.getByRole("link", { name: "Next" }).click()
  await until(page, "the second page", () => rows.first().locator("th").textContent(), "many/149")
  await page.getByRole("link", { name: "Names of all streams" }).click()
  await page.getByRole("heading", { name: "All streams" }).waitFor()
  assert.equal(await page.getByLabel("Names that begin with").inputValue(), "many/")
  await page.getByLabel("Names that begin with").fill("")
  await page.keyboard.press("Enter")
  await page.getByRole("link", { name: "a name/with é" }).click()
  await page.getByRole("heading", { name: "a name/with é" }).waitFor()
  assert.deepEqual(page.wrong, [])
})

test("a stream shows its newest messages as they come, from any offset, and at most 20 KiB of each", async () => {
  const stream = new Stream(server, "orders/eu")
  stream.type = "application/json"
  const publicPage = new RegExp(`^another host: ${server.url}/`)
  const page = await open(`${server.admin}streams/orders/eu`, { expected: publicPage })
  await page.getByLabel("Refresh").selectOption("1")
  await stream.append('{"number":12345678901234567890}')
  await page.locator("summary", { hasText: '{"number":12345678901234567890}' }).waitFor()
  await everyLook(page, "observer-stream")
  // The newest message is the first one, and each opens on a click.
  const first = page.locator(".message").first()
  await first.locator("summary").click()
  await first.getByText('{\n  "number": 12345678901234567890\n}').waitFor()
  await page.getByRole("link", { name: "Public page" }).click()
  await page.getByText("Live", { exact: true }).waitFor()
  await page.goBack()
  await page.locator(".message .offset").nth(-2).click()
  await page.getByRole("heading", { name: "Messages from an offset" }).waitFor()
  assert.equal(await page.locator(".message summary").first().textContent(), '{"id":2}')
  await stream.append(`"${"y".repeat(1 << 20)}"`)
  await page.getByRole("link", { name: "Newest, live" }).click()
  await page.getByText("1004.0 KiB more").waitFor()
  await sound(page)

  const kept = new Stream(server, "brief")
  const response = await fetch(kept.url, { method: "PUT", headers: { "content-type": "text/plain", "stream-ttl": "3600" }, body: "secret" })
  assert.equal(response.status, 201)
  await page.goto(`${server.admin}streams/brief`)
  await page.getByText("Reading this stream postpones its expiry.").waitFor()
  assert.equal(await page.getByText("secret").count(), 0)
  await page.getByRole("link", { name: "Read its messages" }).click()
  await page.getByText("secret").waitFor()
})

test("an actor is killed behind a question, the feed tells it, and a quarantine is lifted", async () => {
  const feed = await open(`${server.admin}events`)
  const page = await open(`${server.admin}streams/chat/1`)
  const kill = async () => {
    await page.locator("summary", { hasText: "Kill and restart" }).click()
    await page.getByRole("button", { name: "Kill and restart" }).click()
  }
  await kill()
  await feed.getByText("crashed: killed").first().waitFor()
  await feed.getByText("started", { exact: false }).first().waitFor()
  // More crashes than its policy bears.
  for (let crash = 0; crash < 10; crash++) {
    await page.goto(`${server.admin}streams/chat/1`)
    if (await page.getByText("End the quarantine").count()) break
    await kill()
    await page.waitForLoadState()
  }
  await feed.getByText("quarantined: ").first().waitFor()
  // The first page warns, and whoever comes later still sees what has happened.
  await page.goto(server.admin)
  await page.getByText("Working, with warnings").waitFor()
  await page.getByText(/^chat\/1 is quarantined for another \d+ s: writes to it fail with 503$/).waitFor()
  await everyLook(page, "observer-warning")
  await page.goto(`${server.admin}tree`)
  // Among hundreds of streams, it has a row, and its restarts lead to its crash reports.
  const row = page.locator('[id="node-stream_supervisor/chat/1"]')
  await row.getByText("quarantined", { exact: true }).waitFor()
  await row.getByRole("link", { name: "5 restarts" }).click()
  await page.getByRole("heading", { name: "Crash reports of chat/1" }).waitFor()
  assert.equal(await page.locator(".report").count(), 6)
  assert.match(await page.locator(".report").first().textContent(), /^chat\/1was killed.*Verdictquarantine$/)
  await everyLook(page, "observer-crashes")
  const late = await open(`${server.admin}events`)
  await until(late, "past events", async () => (await late.locator("#feed .event.crash").count()) > 0, true)
  await late.locator("#feed").getByText("crashed: killed").first().waitFor()
  await page.goto(`${server.admin}streams/chat/1`)
  await page.getByText(/^Quarantined for another \d+ s\./).waitFor()
  await page.getByText("no, it is quarantined").waitFor()
  await page.getByRole("link", { name: "All 6 reports" }).waitFor()
  await page.locator("summary", { hasText: "End the quarantine" }).click()
  await page.getByRole("button", { name: "End the quarantine" }).click()
  await page.getByText("No stream is quarantined.").waitFor()
  await feed.getByText("restarts after its quarantine").waitFor()
  await everyLook(feed, "observer-events")
  assert.match(server.log, /audit.*act="?lift/)
  await page.goto(`${server.admin}streams/orders/us`)
  await page.locator("summary", { hasText: "Delete" }).click()
  await page.getByRole("button", { name: "Delete" }).click()
  await page.getByRole("heading", { name: "Streams" }).waitFor()
  assert.equal((await fetch(new Stream(server, "orders/us").url)).status, 404)
  assert.deepEqual([...page.wrong, ...feed.wrong], [])
})

test("a stream tells its producers, its forks, its subscriptions and when it ends", async () => {
  const root = new Stream(server, "family/root")
  await new Stream(server, "wakes").create("application/json")
  const subscription = `${server.url}/v1/stream/__ds/subscriptions/family%20work`
  const config = { type: "pull-wake", pattern: "family/*", wake_stream: "wakes" }
  const headers = { "content-type": "application/json" }
  assert.equal((await fetch(subscription, { method: "PUT", headers, body: JSON.stringify(config) })).status, 201)
  const text = { "content-type": "text/plain" }
  assert.equal((await fetch(root.url, { method: "PUT", headers: { ...text, "stream-ttl": "3600" } })).status, 201)
  const producer = { "producer-id": "importer", "producer-epoch": "3", "producer-seq": "0" }
  assert.equal((await fetch(root.url, { method: "POST", headers: { ...text, ...producer }, body: "one" })).status, 200)
  const fork = { ...text, "stream-forked-from": "/v1/stream/family/root" }
  assert.equal((await fetch(new Stream(server, "family/fork").url, { method: "PUT", headers: fork })).status, 201)

  const page = await open(`${server.admin}streams/family/root`)
  await page.getByText(/^in (59 min \d+ s|1 h), 1 h after its last use$/).waitFor()
  await page.getByRole("row", { name: "importer 3 0" }).waitFor()
  await everyLook(page, "observer-details")
  await page.getByRole("link", { name: "family/fork" }).click()
  await page.getByRole("heading", { name: "family/fork" }).waitFor()
  await page.getByText("forked at 3").waitFor()
  await page.getByRole("link", { name: "family work" }).click()
  await page.getByRole("heading", { name: "family work" }).waitFor()
  await page.getByRole("link", { name: "family/root" }).waitFor()
  await page.getByText("All linked streams").click()
  await page.getByRole("row", { name: "family/root the pattern 0" }).waitFor()
  await sound(page)
  await page.getByRole("link", { name: "Subscriptions" }).click()
  await page.getByRole("row", { name: /^family work no worker \d+ B in \d streams? \d+ s 0 events in wakes family\/\*/ }).waitFor()
  await everyLook(page, "observer-subscriptions")
})

test("the storage tells its files, its cache and how long commits take", async () => {
  const page = await open(`${server.admin}storage`)
  for (const text of ["Not compacted yet", "Garbage in segments", "Block reads", /99 of 100 within/]) {
    await page.getByText(text).waitFor()
  }
  await everyLook(page, "observer-storage")
  await page.goto(`${readOnly.admin}storage`)
  await page.getByText("This storage has no figures").waitFor()
})

test("the log is changed without a restart, and the change is in the log", async () => {
  const page = await open(`${server.admin}log`, { expected: /409/ })
  const filter = page.getByLabel("Log from now on")
  await page.locator("#lines pre", { hasText: "listening for operators" }).waitFor()
  await everyLook(page, "observer-log")
  await filter.fill("loud")
  await page.getByRole("button", { name: "Change" }).click()
  await page.getByText(/names no level/).waitFor()
  await page.goto(`${server.admin}log`)
  await filter.fill("info,streamkeeper_server=debug")
  await page.getByRole("button", { name: "Change" }).click()
  await page.getByRole("definition").getByText("info,streamkeeper_server=debug").waitFor()
  assert.match(server.log, /audit.*act="?log"? filter="?info,streamkeeper_server=debug/)
  await page.goto(`${readOnly.admin}log`)
  await page.getByText("Operators can change it").waitFor()
  assert.equal((await fetch(`${readOnly.admin}log`, { method: "POST", body: "name=off&token=" })).status, 403)
})

test("retention is shown, and checked on demand", async () => {
  const stream = new Stream(server, "latest")
  const headers = { "content-type": "application/json", "stream-retention-max-messages": "2" }
  assert.equal((await fetch(stream.url, { method: "PUT", headers, body: "[1,2,3,4,5]" })).status, 201)
  const page = await open(`${server.admin}retention`)
  await page.locator("summary", { hasText: "Check now" }).click()
  await page.getByRole("button", { name: "Check now" }).click()
  await page.getByText("3 messages, 6 B").waitFor()
  await page.getByRole("link", { name: "latest" }).waitFor()
  await everyLook(page, "observer-retention")
})

test("the disk usage opens level by level", async () => {
  await new Stream(server, "usage/builds/1").create("text/plain")
  const page = await open(`${server.admin}disk-usage`)
  await page.getByRole("link", { name: "usage/", exact: true }).click()
  await page.getByRole("link", { name: "builds/", exact: true }).click()
  await page.getByRole("link", { name: "1", exact: true }).waitFor()
  await everyLook(page, "observer-disk-usage")
})

test("it is read-only unless that is asked for, and no other site acts", async () => {
  await new Stream(readOnly, "x").create("text/plain")
  const page = await open(`${readOnly.admin}streams/x`)
  assert.equal(await page.locator(".confirm").count(), 0)
  const token = async (url) => /name="token" value="(\w+)"/.exec(await (await fetch(url)).text())?.[1]
  assert.equal(await token(`${readOnly.admin}streams/x`), undefined)
  const act = (admin, fields, headers = {}) =>
    fetch(`${admin}act`, { method: "POST", body: new URLSearchParams(fields), headers, redirect: "manual" })
  assert.equal((await act(readOnly.admin, { act: "kill", name: "x", token: "" })).status, 403)
  const known = await token(`${server.admin}streams/orders/eu`)
  assert.match(known, /^\w{32}$/)
  const fields = { act: "kill", name: "orders/eu" }
  assert.equal((await act(server.admin, { ...fields, token: "0".repeat(32) })).status, 403)
  assert.equal((await act(server.admin, { ...fields, token: known }, { "sec-fetch-site": "cross-site" })).status, 403)
  assert.equal((await act(server.admin, { ...fields, token: known })).status, 303)
  assert.equal((await act(server.admin, { act: "nonsense", name: "orders/eu", token: known })).status, 409)
})

test("while nobody looks nothing is asked", async () => {
  const page = await open(server.admin)
  await page.getByLabel("Refresh").selectOption("1")
  let asked = 0
  page.on("request", () => asked++)
  await until(page, "a refresh", async () => asked > 0, true)
  await setHidden(page, true)
  await page.waitForTimeout(1500)
  const before = asked
  await page.waitForTimeout(2500)
  assert.equal(asked, before)
})
