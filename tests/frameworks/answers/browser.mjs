// The page of apps/minimal in Chromium, with `useChat`. Any application with the routes of that page can be
// tested.

import assert from "node:assert/strict"
import { after, before, describe, test } from "node:test"
import { Program } from "../../../sdk/js/test/kit/index.mjs"
import { endBrowser, open, until } from "../../integrations/browser/kit.mjs"
import { TIMES, prints, words } from "./kit.mjs"

const texts = (page) => page.locator(".user, .assistant").allTextContents()
const answer = (page) => page.locator(".assistant").last().textContent({ timeout: 1000 })
const status = (page, text) => until(page, "the status", () => page.getByRole("status").textContent(), text)
const begins = (page, text) => until(page, `"${text}"`, async () => (await answer(page)).startsWith(text), true)

/** Waits until the answer has ended with these messages. */
async function shows(page, ...expected) {
  await until(page, "the messages", async () => JSON.stringify(await texts(page)), JSON.stringify(expected))
  await until(page, "the end", () => page.getByRole("button", { name: "Stop" }).isDisabled(), true)
  assert.deepEqual(await texts(page), expected)
}

async function ask(page, question) {
  await page.getByLabel("Your message").fill(question)
  await page.keyboard.press("Enter")
}

/**
 * Declares the tests. `startApplication(env)` returns a started `Program` whose model obeys questions as `model.mjs`
 * does.
 */
export function browserRows(startApplication) {
  describe("a chat in a browser", () => {
    let server, first, second
    before(async () => {
      server = await Program.server().start()
      const env = { STREAM_URL: `${server.url}/v1/stream`, ...TIMES }
      ;[first, second] = await Promise.all([startApplication(env), startApplication(env)])
    })
    after(async () => {
      await endBrowser()
      await Program.endAll()
    })

    /** Asks in one tab, and opens the chat in another one, at the other worker. */
    async function twoTabs(context, question, options) {
      const page = await open(`${first.url}/${crypto.randomUUID()}`, options)
      context.after(() => page.context().close())
      await ask(page, question)
      await begins(page, words(question.split(" ")[0], 2))
      const other = await open(second.url + new URL(page.url()).pathname, { context: page.context(), ...options })
      await begins(other, words(question.split(" ")[0], 2))
      return [page, other]
    }

    test("reloads and a second tab at another worker show the whole answer, once", async (context) => {
      const question = "a 60 80"
      const tabs = await twoTabs(context, question)
      for (let reload = 0; reload < 2; reload++) {
        const before = await answer(tabs[0])
        await tabs[0].reload()
        await begins(tabs[0], before)
      }
      for (const tab of tabs) await shows(tab, question, words("a", 60))
      await tabs[0].reload()
      await shows(tabs[0], question, words("a", 60))
      for (const tab of tabs) await status(tab, "")
      assert.deepEqual(
        tabs.flatMap((tab) => tab.wrong),
        [],
      )
    })

    test("the button of another tab stops a silent model, and each tab shows that it was stopped", async (context) => {
      const question = "b 9 10 pause=2:600000"
      const tabs = await twoTabs(context, question)
      await tabs[1].getByRole("button", { name: "Stop" }).click()
      await prints(first, "aborted b")
      await tabs[1].reload()
      for (const tab of tabs) {
        await status(tab, "Stopped")
        await shows(tab, question, words("b", 2))
      }
      assert.deepEqual(
        tabs.flatMap((tab) => tab.wrong),
        [],
      )
    })

    test("all tabs continue without a reload when the server is killed and comes back", async (context) => {
      const question = "c 60 80"
      const tabs = await twoTabs(context, question)
      await server.kill()
      await tabs[0].waitForTimeout(500)
      await server.start()
      for (const tab of tabs) await shows(tab, question, words("c", 60))
      for (const tab of tabs) assert.equal(await tab.getByRole("alert").textContent(), "")
      assert.deepEqual(
        tabs.flatMap((tab) => tab.wrong),
        [],
      )
    })

    test("a second question and regenerate stop the old model, and leave no doubles", async (context) => {
      const questions = ["d 9 10 pause=2:600000", "e 9 10 pause=3:600000"]
      const [page, other] = await twoTabs(context, questions[0])
      await ask(other, questions[1])
      await prints(first, "aborted d")
      await status(page, "Stopped")
      await shows(page, questions[0], words("d", 2))
      await begins(other, words("e", 3))
      await other.getByRole("button", { name: "Regenerate" }).click()
      await prints(second, "aborted e")
      await begins(other, words("e", 3))
      await other.getByRole("button", { name: "Stop" }).click()
      const all = [questions[0], words("d", 2), questions[1], words("e", 3)]
      await shows(other, ...all)
      await page.reload()
      await shows(page, ...all)
      assert.deepEqual([...page.wrong, ...other.wrong], [])
    })

    test("each tab shows an error when the application is killed, and the text stays", async (context) => {
      const question = "f 9 10 pause=2:600000"
      const [page, other] = await twoTabs(context, question, { expected: /net::ERR_/ })
      await first.kill()
      await page.getByRole("alert").getByText("network error").waitFor()
      await other.getByRole("alert").getByText("The answer was interrupted").waitFor()
      await other.reload()
      await other.getByRole("alert").getByText("The answer was interrupted").waitFor()
      for (const tab of [page, other]) await shows(tab, question, words("f", 2))
      await ask(other, "g 2 10")
      await shows(other, question, words("f", 2), "g 2 10", words("g", 2))
      await other.reload()
      await shows(other, question, words("f", 2), "g 2 10", words("g", 2))
      assert.deepEqual([...page.wrong, ...other.wrong], [])
    })
  })
}
