// One set of scenarios in Chromium for all four example applications, with their default times.
// People copy these examples, so a fix must reach each of them.
//
// STREAMKEEPER_TAB_RUNS repeats the scenario in which two tabs take turns, for the examples of `keep`.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { cpSync, symlinkSync } from "node:fs"
import { join } from "node:path"
import { after, before, describe, test } from "node:test"
import { IS_LONG, Program, eventually, newFolder } from "../../../sdk/js/test/kit/index.mjs"
import { endBrowser, open } from "../../integrations/browser/kit.mjs"
import { installPackage } from "./kit.mjs"
import { network, offline } from "./outages.mjs"

const root = join(import.meta.dirname, "../../..")
const python = [process.env.STREAMKEEPER_PYTHON ?? "python3", join(root, "tests/chats/python/serve.py")]
const EXAMPLES = {
  "answers-aisdk": [process.execPath, "server.js"],
  "answers-fastapi": [...python, "app.py"],
  "chat-aisdk": [process.execPath, "server.js"],
  "chat-fastapi": [...python, "app.py"],
}
const PATIENCE_MS = 180_000
const TAB_RUNS = Number(process.env.STREAMKEEPER_TAB_RUNS ?? (IS_LONG ? 20 : 1))

// Other tests build the page in the checkout meanwhile.
const folder = newFolder()
const filter = (path) => !/\/(node_modules|dist|\.venv)$/.test(path)
for (const name of Object.keys(EXAMPLES))
  cpSync(join(root, "examples", name), join(folder, name), { recursive: true, filter })
symlinkSync(join(import.meta.dirname, "apps/node_modules"), join(folder, "node_modules"))
installPackage(join(folder, "answers-aisdk"))
execFileSync("npm", ["run", "build"], { cwd: join(folder, "chat-aisdk") })
const server = await Program.server().start()
after(() => endBrowser().then(Program.endAll))

const textsOf = (page, role) => page.locator(`p.${role}, article.${role} > p:not(.notice)`).allTextContents()
const stopButton = (page) => page.getByRole("button", { name: "Stop", disabled: false })
const isWhole = (text) => /^A script writes this(?!.*A script).* for every tab\.\s*$/.test(text)

async function openTab(url, context) {
  const page = await open(url, { context, expected: /^console: / })
  page.setDefaultTimeout(PATIENCE_MS)
  return page
}

/** Opens the page's chat in another tab. A page may choose the chat's address only when it has loaded. */
async function openBeside(page, { url }) {
  await page.getByLabel("Your message").waitFor()
  const other = await openTab(url + (await page.evaluate(() => location.pathname + location.hash)), page.context())
  await other.getByLabel("Your message").waitFor()
  return other
}

/** Asks, and waits for the first word of the answer. */
async function ask(page, question) {
  await page.getByLabel("Your message").fill(question)
  const { length } = await textsOf(page, "assistant")
  await page.keyboard.press("Enter")
  await eventually("the first word", async () => (await textsOf(page, "assistant"))[length], PATIENCE_MS)
}

/** Waits until the page is idle, and shows these questions with their whole answers. */
async function showsAnswersTo(page, ...questions) {
  const hasAll = async () => (await textsOf(page, "assistant"))[questions.length - 1]?.includes("every tab.")
  await eventually("the last word", hasAll, PATIENCE_MS)
  await stopButton(page).waitFor({ state: "detached" })
  const answers = await textsOf(page, "assistant")
  assert.deepEqual([await textsOf(page, "user"), answers.filter(isWhole).length], [questions, answers.length])
  assert.deepEqual([(await page.getByRole("alert").allTextContents()).join(""), page.wrong], ["", []])
}

function scenarios(name, command) {
  // The model is slow until the worker is killed, so that a stop or a kill never comes too late.
  const env = {
    STREAM_URL: `${server.url}/v1/stream`,
    PYTHONPATH: `${root}/sdk/python`,
    PACE: 3000,
    DATABASE: `${folder}/${name}.db`,
  }
  const app = new Program(command.with(-1, join(folder, name, command.at(-1))), { env })
  let killed

  before(async () => {
    await app.start()
    killed = await openTab(app.url)
    await ask(killed, "killed")
  })

  test("an idle tab shows the other tab's question and its live answer", async (context) => {
    const page = await openTab(app.url)
    context.after(() => page.context().close())
    const other = await openBeside(page, app)
    await ask(page, "first")
    await stopButton(other).waitFor()
    await other.getByText(/^A /).waitFor()
    assert.deepEqual(await textsOf(other, "user"), ["first"])
  })

  if (name.startsWith("answers")) {
    test("an EventSource receives the running answer from its start", async (context) => {
      const page = await openTab(app.url)
      context.after(() => page.context().close())
      await ask(page, "first")
      const firstWord = () =>
        new Promise((resolve, reject) => {
          const source = new EventSource(`/api/chat${location.pathname}/stream`)
          source.onerror = () => reject(new Error("no text was dispatched"))
          source.onmessage = ({ data }) => {
            const chunk = JSON.parse(data)
            if (chunk.type === "text-delta") resolve(chunk.delta)
          }
        })
      assert.equal(await page.evaluate(firstWord), "A ")
    })
  }

  test("a stop in a second tab ends the answer in both", async (context) => {
    const page = await openTab(app.url)
    context.after(() => page.context().close())
    await ask(page, "first")
    const other = await openTab(page.url(), page.context())
    await stopButton(other).click()
    for (const tab of [page, other]) await tab.getByText(/^(Stopped|The answer was stopped\.)$/).waitFor()
    const counts = await Promise.all([page, other].map(async (tab) => (await textsOf(tab, "assistant")).length))
    assert.deepEqual(counts, [1, 1])
  })

  describe("after the worker is killed and started again", () => {
    before(async () => {
      await app.kill()
      env.PACE = 40
      await app.start()
    })

    test("a reload, a second tab and Back show each answer once, and lose no history", async (context) => {
      const page = await openTab(app.url)
      context.after(() => page.context().close())
      await ask(page, "first")
      await page.goto("about:blank")
      await page.goBack()
      await showsAnswersTo(page, "first")
      await ask(page, "second")
      const [other] = await Promise.all([openTab(page.url(), page.context()), page.reload()])
      for (const tab of [page, other]) await showsAnswersTo(tab, "first", "second")
    })

    test("a page that was offline continues", async (context) => {
      const relay = await network(context, app)
      const page = await openTab(relay.url)
      context.after(() => page.context().close())
      await ask(page, "first")
      await offline(IS_LONG ? 30 : 1)(page, relay)
      await showsAnswersTo(page, "first")
    })

    for (let run = 1; run <= (name.startsWith("answers") ? TAB_RUNS : 1); run++) {
      test(`two tabs take turns, and agree although one has missed two questions (run ${run})`, async (context) => {
        const relay = await network(context, app)
        const phone = await openTab(app.url)
        context.after(() => phone.context().close())
        const laptop = await openBeside(phone, relay)
        await ask(laptop, "first")
        for (const tab of [laptop, phone]) await showsAnswersTo(tab, "first")
        relay.isDown = true
        relay.cut()
        const questions = ["first"]
        for (const question of ["second", "third"]) {
          questions.push(question)
          await ask(phone, question)
          await showsAnswersTo(phone, ...questions)
        }
        relay.isDown = false
        await ask(laptop, "fourth")
        for (const tab of [laptop, phone]) await showsAnswersTo(tab, ...questions, "fourth")
      })
    }

    if (name === "answers-aisdk") recoveryOfUseChat(app)
    if (name.startsWith("answers")) pagesOfKeep(app)

    test("the answer of the killed worker keeps its text and shows an error, and the chat continues", async () => {
      await killed
        .getByRole("alert")
        .getByText(/interrupted/)
        .waitFor()
      assert.match((await textsOf(killed, "assistant")).join("|"), /^A [^|]*$/)
      await ask(killed, "next")
      await killed.getByText("for every tab.").waitFor()
      await killed.reload()
      await killed.getByText("for every tab.").waitFor()
      assert.deepEqual([await textsOf(killed, "user"), killed.wrong], [["killed", "next"], []])
    })
  })
}

function pagesOfKeep(app) {
  test("a page loads its history once, and a refused question remains with its error until Retry", async (context) => {
    const page = await openTab(app.url)
    context.after(() => page.context().close())
    await ask(page, "first")
    await showsAnswersTo(page, "first")
    const requests = []
    page.on("request", (request) => requests.push(request.url()))
    const count = (pattern) => requests.filter((url) => pattern.test(url)).length
    /** The page has handled the result of one check when it sends the next. */
    async function hasCaughtUp() {
      const checks = count(/\/stream$/)
      await eventually("two checks", () => count(/\/stream$/) >= checks + 2, PATIENCE_MS)
    }
    await page.reload()
    await ask(page, "second")
    await showsAnswersTo(page, "first", "second")
    await hasCaughtUp()
    assert.equal(count(/\/api\/chat\/[^/]+$/), 1)

    await page.route("**/api/chat", (route) => route.fulfill({ status: 429, body: "Try again." }), { times: 1 })
    await page.getByLabel("Your message").fill("third")
    await page.keyboard.press("Enter")
    await hasCaughtUp()
    assert.equal(await page.getByRole("alert").textContent(), "Try again.")
    await page.getByRole("button", { name: "Retry" }).click()
    await showsAnswersTo(page, "first", "second", "third")
  })

  test("a page whose history cannot be loaded takes no question", async (context) => {
    const page = await openTab(app.url)
    context.after(() => page.context().close())
    await page.route("**/api/chat/*", (route) => route.fulfill({ status: 503, body: "No history" }))
    await page.reload()
    await page.getByRole("alert").getByText("No history").waitFor()
    assert.equal(await page.getByLabel("Your message").isVisible(), false)
  })
}

/** When the user returns to the tab, `watch` completes the answer and removes the error. */
function recoveryOfUseChat(app) {
  for (const status of [401, ...(IS_LONG ? [502] : [])]) {
    test(`useChat recovers after resumableFetch has given up with status ${status}`, async (context) => {
      const page = await openTab(app.url)
      context.after(() => page.context().close())
      await page.getByLabel("Your message").waitFor()
      await page.route("**/stream", (route) => route.fulfill({ status }))
      // The response to the question ends in the middle of an event.
      await page.route("**/api/chat", async (route) => {
        const response = await route.fetch()
        const body = await response.text()
        await route.fulfill({ response, body: body.slice(0, body.indexOf("writes")) })
      })
      await ask(page, "first")
      // The error of a refused check takes the place of the answer's.
      await page
        .getByRole("alert")
        .getByText(status === 401 ? "status 401" : "The network connection was lost.")
        .waitFor()
      await page.unrouteAll()
      await page.evaluate(() => document.dispatchEvent(new Event("visibilitychange")))
      await showsAnswersTo(page, "first")
    })
  }
}

describe("the examples", { concurrency: true }, () => {
  for (const [name, command] of Object.entries(EXAMPLES))
    describe(name, { concurrency: false }, () => scenarios(name, command))
})
