// `watch` with scripted responses and a mock clock. tests/frameworks/devices runs it with both
// packages.

import assert from "node:assert/strict"
import { test } from "node:test"
import { setImmediate as turn } from "node:timers/promises"

const document = Object.assign(new EventTarget(), { defaultView: new EventTarget() })
globalThis.document = document
const { resumableFetch } = await import("streamkeeper/answers/client")

const HEADER = "streamkeeper-answer"
const state = (value) => () => new Response(null, { status: 204, headers: { [HEADER]: value } })
const answer =
  (id, body = "data: [DONE]\n\n") =>
  () =>
    new Response(body, { headers: { [HEADER]: `${id}:0:0`, "content-type": "text/event-stream" } })
const status = (status) => () => new Response(null, { status })
const never = () => new Promise(() => {})

function show(visibilityState) {
  Object.assign(document, { visibilityState }).dispatchEvent(new Event("visibilitychange"))
  return turn()
}

/** A page that watches. `reply` responds to its next requests, and `load` handles its reports. */
async function open(context, reply) {
  context.mock.timers.enable({ apis: ["setTimeout"] })
  const page = { reply, load() {}, requests: [], reports: [] }
  page.send = resumableFetch("/resume", {
    fetch: async (_, init) => (page.requests.push(init), page.reply()),
  })
  page.end = page.send.watch((signal, { isNew, isRunning }) => {
    page.reports.push(`${isNew ? "new" : "read"} ${isRunning ? "running" : "ended"}`)
    page.signal = signal
    return page.load()
  })
  /** Advances the clock, and returns the seconds at which the page has sent a request. */
  page.wait = async (seconds, next = page.reply) => {
    page.reply = next
    const times = []
    for (let second = 1; second <= seconds; second++) {
      const { length } = page.requests
      context.mock.timers.tick(1000)
      await turn()
      if (page.requests.length > length) times.push(second)
    }
    return times
  }
  page.ask = (next, init) => ((page.reply = next), page.send("/ask", { method: "POST", ...init }))
  context.after(page.end)
  await turn()
  return page
}

test("the start and the end of another device's answer are each reported once", async (context) => {
  const page = await open(context, state("none ended"))
  await page.wait(4, state("a running"))
  await (await page.ask(answer("a"), { method: "GET" })).text()
  assert.deepEqual(await page.wait(8, state("a running")), [4, 8])
  await page.wait(8, state("a ended"))
  assert.deepEqual(page.reports, ["new ended", "new running", "read ended"])
  page.end()
  assert.deepEqual(await page.wait(100), [])
})

test("a running answer that the page has not resumed is reported once more", async (context) => {
  const page = await open(context, state("a running"))
  await page.wait(20)
  assert.deepEqual(page.reports, ["new running", "new running"])
})

test("of the page's own answer only the end is reported, and checks have its login", async (context) => {
  const page = await open(context, state("none ended"))
  const login = { headers: { Authorization: "ada" }, credentials: "include" }
  await (await page.ask(answer("a"), login)).text()
  await page.wait(4, state("a running"))
  await page.wait(8, state("a ended"))
  assert.deepEqual(page.reports, ["new ended", "read ended"])
  const { headers, credentials } = page.requests.at(-1)
  assert.deepEqual([...headers.values(), credentials], ["ada", "which", "include"])
})

test("a hidden page sends nothing, and checks when it is shown or online", async (context) => {
  const page = await open(context, never)
  await show("hidden")
  document.defaultView.dispatchEvent(new Event("online"))
  await page.wait(100)
  assert.equal(page.requests.length, 1)
  await show("visible")
  document.defaultView.dispatchEvent(new Event("online"))
  assert.deepEqual(
    page.requests.map(({ signal }) => signal.aborted),
    [true, true, false],
  )
  assert.deepEqual(await page.wait(64, state("a ended")), [60, 64])
})

for (const [name, reply] of Object.entries({
  "a refused login": status(401),
  "a login page": status(200),
  "no network": () => Promise.reject(new TypeError("no network")),
})) {
  test(`checks become rarer after ${name}`, async (context) => {
    const page = await open(context, reply)
    assert.deepEqual([await page.wait(116), page.reports], [[8, 24, 56, 116], []])
    assert.deepEqual(await page.wait(64, state("a ended")), [60, 64])
  })
}

test("a report is repeated if the page could not load or resume", async (context) => {
  const page = await open(context, state("none ended"))
  page.load = () => Promise.reject(new Error("no history"))
  await page.wait(4, state("a running"))
  page.load = () => {}
  await page.wait(8)
  await page.ask(status(503), { method: "GET" })
  await page.wait(4, state("a running"))
  assert.deepEqual(page.reports.slice(1), Array(3).fill("new running"))
})

test("an answer that the page has given up is new again", async (context) => {
  const page = await open(context, state("none ended"))
  let body
  const response = await page.ask(answer("a", new ReadableStream({ start: (it) => (body = it) })))
  page.reply = status(401)
  body.error(new TypeError("network error"))
  await assert.rejects(response.text(), { code: "refused" })
  await page.wait(4, state("a running"))
  assert.equal(page.reports.at(-1), "new running")
})

test("a question aborts the loading of a history, and pauses the checks", async (context) => {
  const page = await open(context, state("none ended"))
  page.load = () => new Promise((_, reject) => page.signal.addEventListener("abort", reject))
  await page.wait(4, state("a ended"))
  let respond
  const asked = page.ask(() => new Promise((resolve) => (respond = resolve)))
  assert.deepEqual([page.signal.aborted, await page.wait(20)], [true, []])
  respond(status(409)())
  await asked
  await page.wait(4, state("a ended"))
  assert.equal(page.reports.length, 3)
})

test("the application's own 204 means that there is no answer", async (context) => {
  const page = await open(context, status(204))
  assert.deepEqual(await page.wait(8, state("none ended")), [4, 8])
  assert.deepEqual(page.reports, ["new ended"])
})

test("`watch` needs a function", () => {
  assert.throws(() => resumableFetch("/resume").watch(), { code: "invalid_option" })
})

test("after a long absence, no answer may mean that one has expired", async (context) => {
  let now = 0
  context.mock.method(Date, "now", () => now)
  const page = await open(context, state("none ended"))
  const reportsAfter = async (seconds) => {
    await show("hidden")
    now += seconds * 1000
    page.reports.length = 0
    await show("visible")
    return page.reports.length
  }
  assert.equal(await reportsAfter(50), 0)
  assert.equal(await reportsAfter(50), 0)
  assert.equal(await reportsAfter(86_400), 1)
  await page.wait(4, state("a ended"))
  assert.equal(await reportsAfter(86_400), 0)
})

test("a refused check and a failing function each cause one warning", async (context) => {
  const warn = context.mock.method(console, "warn", () => {})
  const page = await open(context, status(503))
  await page.wait(60, () => Promise.reject(new TypeError("no network")))
  assert.equal(warn.mock.callCount(), 0)
  await page.wait(200, status(401))
  page.load = () => Promise.reject(new Error("no history"))
  await page.wait(200, state("a ended"))
  assert.deepEqual(
    warn.mock.calls.map(({ arguments: [, error] }) => error.message),
    ["The check for new answers has failed (status 401).", "no history"],
  )
})
