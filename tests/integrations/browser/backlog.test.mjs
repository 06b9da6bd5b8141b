// The backlog of a subscription in the observer: what waits and why, and retrying or skipping a message.

import assert from "node:assert/strict"
import { join } from "node:path"
import { after, afterEach, test } from "node:test"
import { Program, newFolder } from "../../../sdk/js/test/kit/index.mjs"
import { Stream, closePages, endBrowser, everyLook, open, refreshed, setHidden, until, withObserver } from "./kit.mjs"
import { ERROR, Subscription } from "./subscription.mjs"

afterEach(closePages)
after(async () => {
  await endBrowser()
  await Program.endAll()
})

const server = await withObserver("--storage", "memory", "--admin-actions")

const hasState = (page, state) => until(page, "the state", () => page.locator("#live .badge").allTextContents().then(String), state)
const figure = (page, name) => page.locator(".figures div").filter({ hasText: name }).locator("dd").textContent()
const rowOf = (page, name) => page.getByRole("region", { name: "Pending streams" }).getByRole("row", { name })

test("a subscription shows its backlog live, and is green only with a worker and without failures", async () => {
  const agents = new Subscription(server, "agents")
  await agents.create()
  const page = await open(`${server.admin}subscriptions`)
  const isGreen = async () => (await page.locator("#live .badge.good").count()) > 0
  await hasState(page, "idle")
  assert.equal(await isGreen(), false)
  for (const name of ["ada", "bob", "eve"]) await agents.add(name, [{ ask: name }])
  await hasState(page, "no worker")
  assert.equal(await isGreen(), false)
  await page.getByRole("row", { name: /^agents no worker 42 B in 3 streams / }).getByRole("link").click()
  await page.getByRole("img", { name: /^Streams: now pending 3, failing 0/ }).waitFor()

  const { fence } = await agents.take()
  await refreshed(page)
  await hasState(page, "working")
  assert.equal(await isGreen(), true)
  await rowOf(page, /^agents\/ada 14 B \d+ s running on <b>agent\.5f0c/).waitFor()
  await agents.work(0, [{ fence, error: ERROR }])
  await agents.take()
  await refreshed(page)
  await hasState(page, "failing")
  assert.equal(await rowOf(page, /^agents\/ada 14 B \d+ s in \d+ (min|s).* 1 KeyError/).locator("samp").textContent(), ERROR)
  const figures = await Promise.all(["Pending streams", "Workers", "Running", "Failing"].map((name) => figure(page, name)))
  assert.deepEqual(figures, ["3", "1", "1", "1"])
  assert.deepEqual(await page.locator("#pending tbody th").allTextContents(), ["agents/ada", "agents/bob", "agents/eve"])
  await page.locator('.line[data-name=pending][data-values$="3 3"]').waitFor({ state: "attached" })
  await everyLook(page, "observer-backlog")
})

test("an operator retries a stream, and then skips its message", async () => {
  const poison = new Subscription(server, "poison")
  await poison.create()
  await poison.add("a%20b", ["<i>bad", "good"])
  await poison.fail()
  const page = await open(poison.page, { expected: /status of 409/ })
  await rowOf(page, "poison/a b").locator("summary").click()
  await refreshed(page)
  await everyLook(page, "observer-retry")
  await page.getByRole("button", { name: "Retry" }).click()
  await rowOf(page, "when a worker is free").waitFor()
  assert.equal((await poison.take()).batch.body, '["<i>bad"]')

  await page.getByRole("link", { name: "Skip…" }).click()
  await page.getByText('"<i>bad"', { exact: true }).waitFor()
  await everyLook(page, "observer-skip")
  const colleague = await open(page.url(), { expected: /status of 409/ })
  await page.getByRole("button", { name: "Skip this message" }).click()
  await rowOf(page, /^poison\/a b 7 B /).waitFor()
  // The same decision a second time must not skip the next message.
  await colleague.getByRole("button", { name: "Skip this message" }).click()
  await colleague.getByText("the stream's cursor has moved, so nothing was done").waitFor()
  await colleague.goBack()
  await colleague.reload()
  await colleague.getByText("The message cannot be skipped").waitFor()
  assert.equal((await poison.take()).batch.body, '["good"]')
  assert.equal(String(await new Stream(server, "poison/a%20b").read()), '["<i>bad","good"]')
  assert.match(server.log, /audit.*act="?retry"? stream="poison\/a b" subscription="?poison/)
  assert.match(server.log, /audit.*act="?skip"? .* from=\S+ to=\S+/)
})

test("a large message is cut before a skip, and the page says how much it omits", async () => {
  const large = new Subscription(server, "large")
  await large.create()
  await large.add("a", ["x".repeat(120 * 1024)])
  const page = await open(large.page)
  await page.getByRole("link", { name: "Skip…" }).click()
  assert.match((await page.locator("pre.quoted").textContent()).slice(-30), /x … 100\.0 KiB more$/)
  // No worker has tried the message.
  await page.getByText("the message has not failed alone").waitFor()
  assert.equal(await page.getByRole("button", { name: "Skip this message" }).count(), 0)
  await everyLook(page, "observer-skip-large")
})

test("pending streams are shown page by page", async () => {
  const many = new Subscription(server, "many")
  await many.create()
  for (let number = 10; number < 62; number++) await many.add(number, [1])
  const page = await open(many.page)
  await setHidden(page, true)
  await page.locator("#pending").getByRole("link", { name: "Next" }).click()
  await until(page, "the rest", () => page.locator("#pending tbody th").allTextContents().then(String), "many/60,many/61")
})

test("only operators see an error, and they get no buttons without --admin-actions", async () => {
  const keys = join(newFolder(), "keys.json")
  const key = (grant) => ({ authorization: `Bearer ${Program.run("key", "create", "--keys", keys, "--grant", grant).trim()}` })
  const [owner, stranger, operator] = ["*:*", "admin,subscribe,read:other/", "admin:*"].map(key)
  const guarded = await withObserver("--storage", "memory", "--keys", keys)
  const secret = new Subscription(guarded, "secret", owner)
  await secret.create()
  await secret.add("a", ["private"])
  await secret.fail()
  const refused = await open(secret.page, { extraHTTPHeaders: stranger, expected: /status of 403/ })
  await refused.getByLabel("API key or token").waitFor()
  assert.doesNotMatch(await refused.content(), /KeyError/)

  const page = await open(secret.page, { extraHTTPHeaders: operator })
  await page.getByText(ERROR).waitFor()
  await page.getByText("Start the server with --admin-actions").waitFor()
  assert.equal(await page.getByText(/^(Retry|Skip…)$/).count(), 0)
  // Whoever sees the error can read the message that it may quote.
  await rowOf(page, "secret/a").getByRole("link").click()
  await page.locator("summary", { hasText: '"private"' }).waitFor()
})
