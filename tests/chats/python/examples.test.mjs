// The page of both chat examples during outages, and by keyboard. These tests wait for real
// timeouts, so only the extended area runs them. STREAMKEEPER_SCREENSHOTS names a folder for pictures.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { join } from "node:path"
import { after, before, describe, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { Program, ROOT } from "../../../sdk/js/test/kit/index.mjs"
import { becomes, withVariables } from "../kit/app.mjs"
import { launch } from "../kit/browser.mjs"

const EXAMPLES = {
  "chat-aisdk": [process.execPath, join(ROOT, "examples/chat-aisdk/server.js")],
  "chat-fastapi": JSON.parse(process.env.STREAMKEEPER_CHAT_EXAMPLE),
}
const LAPTOP = { width: 1280, height: 720 }
const PHONE = { width: 360, height: 640 }
const THOUGHT = "I have thought about it."

execFileSync("npm", ["run", "build"], { cwd: join(ROOT, "examples/chat-aisdk") })
const [server, browser] = await Promise.all([Program.server().start(), launch()])
after(() => Promise.all([browser.close(), Program.endAll()]))

const button = (page, name) => page.getByRole("button", { name, exact: true })
const shows = (page, text) => page.getByRole("main").getByText(text).last().waitFor()
const count = (page, text) => page.getByRole("main").getByText(text).count()
const input = (page) => page.getByLabel("Your message")
const editor = (page) => page.getByLabel("Edited message")
const questions = (page) => page.locator("article.user:not(.unsent) > p").allInnerTexts()
const savedText = (page) => page.evaluate(() => JSON.stringify({ ...sessionStorage }))
const focused = (page) =>
  page.evaluate(() => document.activeElement.ariaLabel ?? document.activeElement.textContent)

async function send(page, text) {
  await input(page).fill(text)
  await button(page, "Send").click()
}

/** Asks a question that the script answers briefly. */
async function think(page, text) {
  const answers = await count(page, THOUGHT)
  await send(page, text)
  await becomes(() => count(page, THOUGHT), answers + 1)
  await button(page, "Send").waitFor()
}

/** Lets the page's 30 s for a request pass, until it shows the failure. */
async function givesUp(page) {
  const skip = () =>
    (Date.now = (
      (now) => () =>
        now() + 30_000
    )(Date.now))
  await becomes(() => page.evaluate(skip).then(() => page.getByRole("alert").count()), 1)
}

async function without(program, act) {
  await program.kill()
  try {
    await act()
  } finally {
    await program.start()
  }
}

async function picture(page, name) {
  const folder = process.env.STREAMKEEPER_SCREENSHOTS
  const size = page.viewportSize()
  for (const [device, screen] of Object.entries(folder ? { laptop: LAPTOP, phone: PHONE } : {})) {
    await page.setViewportSize(screen)
    await page.screenshot({ path: join(folder, `${name}-${device}.png`) })
  }
  await page.setViewportSize(size)
}

for (const [name, command] of Object.entries(EXAMPLES)) {
  describe(name, () => {
    const variables = { STREAM_URL: `${new URL(server.url).origin}/v1/stream`, PACE: 5 }
    const app = withVariables(variables, command)
    before(() => app.start())
    after(() => app.kill())

    async function setPace(ms) {
      app.options.env.PACE = ms
      await app.kill()
      await app.start()
    }

    async function tabOf(context, url) {
      const page = await context.newPage()
      page.on("dialog", (dialog) => dialog.accept()).on("pageerror", assert.ifError)
      await page.goto(url)
      await shows(page, /^Live$/)
      return page
    }

    /** A new user with a new chat. */
    async function open(t, viewport = LAPTOP) {
      const context = await browser.newContext({ viewport })
      context.setDefaultTimeout(60_000)
      t.after(() => context.close())
      return tabOf(context, app.url)
    }
    const beside = (page) => tabOf(page.context(), page.url())

    test("Try again lets the model finish a broken answer, and sends no second email", async (t) => {
      const page = await open(t)
      await send(page, "Send an email")
      await shows(page, "Needs your approval")
      await button(page, "Send").waitFor()
      await setPace(1000)
      await button(page, "Approve").click()
      await shows(page, "The email is")
      await setPace(variables.PACE)
      await shows(page, "The answer was interrupted.")
      await shows(page, "Incomplete")
      await picture(page, "broken")
      await button(page, "Try again").click()
      await shows(page, "at the same moment.")
      await button(page, "Send").waitFor()
      await page.reload()
      await shows(page, "at the same moment.")
      const texts = await page.locator("article.assistant > p").allTextContents()
      assert.match(
        texts.slice(1).join(""),
        /^The email is on its way\. It was sent once, [^.]+\.\s*$/,
      )
      assert.equal(await count(page, "Sent to team@example.com"), 1)
    })

    test("Try again on a failed edit asks again before it removes newer turns", async (t) => {
      const page = await open(t)
      await think(page, "Think first")
      await without(app, async () => {
        await button(page, "Edit").click()
        await editor(page).fill("Think better")
        await button(page, "Save").click()
        await givesUp(page)
      })
      const other = await beside(page)
      await shows(other, THOUGHT)
      await think(other, "Think second")
      await shows(page, "Think second")
      await shows(page, "Edit not sent")
      await picture(page, "failed-edit")
      await button(page, "Try again").focus()
      await page.keyboard.down("Enter")
      await shows(page, "Saving removes all later questions and answers.")
      // The key is still held, and repeats in the editor.
      await page.keyboard.down("Enter")
      await page.keyboard.up("Enter")
      await picture(page, "stale-edit")
      assert.equal(await editor(page).inputValue(), "Think better")
      assert.deepEqual(await questions(other), ["Think first", "Think second"])
      await button(page, "Save").click()
      for (const tab of [page, other]) await becomes(() => questions(tab), ["Think better"])
      await becomes(async () => (await savedText(page)).includes("Think"), false)
      assert.deepEqual([await editor(page).count(), await count(page, /not sent/i)], [0, 0])
    })

    test("questions, a draft and an edit survive a reload during an outage", async (t) => {
      const page = await open(t)
      await think(page, "Think first")
      await without(server, async () => {
        await button(page, "Edit").click()
        await editor(page).fill("Half an edit")
        await send(page, "Think later")
        await input(page).fill("Half a draft")
        await page.reload()
        await shows(page, "Not sent")
        await shows(page, "Think later")
        assert.equal(await editor(page).inputValue(), "Half an edit")
        assert.equal(await input(page).inputValue(), "Half a draft")
        await picture(page, "reloaded")
      })
      await shows(page, THOUGHT)
      await button(page, "Cancel").click()
      // The worker may have outlasted the outage, and stored the question.
      await button(page, "Send again").evaluateAll((found) => found[0]?.click())
      await becomes(() => count(page, THOUGHT), 2)
      assert.deepEqual(await questions(page), ["Think first", "Think later"])
      await becomes(
        async () => (await savedText(page)).match(/Half \w+ \w+|Think/g),
        ["Half a draft"],
      )
    })

    test("an editor keeps its text when another tab removes its question", async (t) => {
      const page = await open(t)
      await think(page, "Think first")
      await think(page, "Think second")
      await button(page, "Edit").last().click()
      await editor(page).fill("Think anew")
      const other = await beside(page)
      await button(other, "Regenerate").first().click()
      await shows(page, "The edited question is gone.")
      await picture(page, "gone")
      await button(page, "Ask").click()
      await becomes(() => questions(other), ["Think first", "Think anew"])
    })

    test("a draft belongs to its user, and ends with its chat", async (t) => {
      const page = await open(t)
      await think(page, "Think first")
      await input(page).fill("A secret")
      const cookies = await page.context().cookies()
      await page.context().clearCookies()
      await page.reload()
      await shows(page, "How can I help?")
      assert.equal(await input(page).inputValue(), "")
      await page.context().addCookies(cookies)
      await page.reload()
      assert.equal(await input(page).inputValue(), "A secret")
      await shows(page, THOUGHT)
      // Another device deletes the chat while this tab shows a different one.
      const url = page.url()
      await page.getByText("+ New chat").click()
      await shows(page, "How can I help?")
      await page.request.delete(url.replace("#", "api/chats/"))
      await page.goto(url)
      await becomes(async () => (await savedText(page)).includes("A secret"), false)
      assert.equal(await input(page).inputValue(), "")
    })

    test("an untouched editor ends with its erased question", async (t) => {
      const page = await open(t)
      await think(page, "Think of a secret")
      await button(page, "Edit").click()
      await button(await beside(page), "Erase")
        .first()
        .click()
      await editor(page).waitFor({ state: "detached" })
      assert.doesNotMatch(await savedText(page), /secret/)
    })

    test("a question that is stored after its chat is closed leaves no draft", async (t) => {
      const page = await open(t)
      const post = Promise.withResolvers()
      await page.route("**/api/chats/*", (route) =>
        route.request().method() === "POST" ? post.resolve(route) : route.continue(),
      )
      await send(page, "Think of a secret")
      const route = await post.promise
      await page.getByText("+ New chat").click()
      await shows(page, "How can I help?")
      assert.match(await savedText(page), /secret/)
      await route.continue()
      await becomes(async () => (await savedText(page)).includes("secret"), false)
    })

    test("an unsent question ends with its chat", async (t) => {
      const page = await open(t)
      await think(page, "Think first")
      await page.route("**/api/chats/*", (route) =>
        route.request().method() === "POST" ? route.fulfill({ status: 403 }) : route.continue(),
      )
      await send(page, "A secret")
      await shows(page, "Try again")
      await page.request.delete(page.url().replace("#", "api/chats/"))
      await shows(page, "How can I help?")
      await becomes(() => count(page, /secret|Try again|Dismiss/), 0)
    })

    test("a page reloads for another user, and keeps no text for an unknown one", async (t) => {
      const page = await open(t)
      await input(page).fill("A secret")
      await page.getByText("+ New chat").click()
      await becomes(() => input(page).inputValue(), "")
      // The chat's first frame would also let the page notice the new user.
      await shows(page, /^Live$/)
      await page.evaluate(() => new Promise(requestAnimationFrame))
      const reload = page.waitForEvent("load")
      await page.context().clearCookies()
      await page.evaluate(() => void setTimeout(() => history.back()))
      await reload
      assert.equal(await input(page).inputValue(), "")

      // This address sets no cookie.
      await page.goto("about:blank")
      await page.context().clearCookies({ name: "user" })
      await page.goto(`${app.url}/index.html`)
      await input(page).fill("Unowned")
      assert.doesNotMatch(await savedText(page), /Unowned/)
    })

    test("an unsent question can be erased", async (t) => {
      const page = await open(t)
      await without(app, async () => {
        await send(page, "Never mind")
        await givesUp(page)
        await picture(page, "unsent")
        await button(page, "Erase").click()
      })
      await think(await beside(page), "Think first")
      await shows(page, THOUGHT)
      assert.deepEqual([await count(page, "Never mind"), await count(page, "Try again")], [0, 0])
      assert.doesNotMatch(await savedText(page), /Never mind/)
    })

    test("an approval that was never stored is not shown as working, or as run", async (t) => {
      const page = await open(t)
      await send(page, "Send an email")
      await shows(page, "Needs your approval")
      await button(page, "Send").waitFor()
      await without(server, async () => {
        await button(page, "Approve").click()
        await shows(page, "Approving…")
        await givesUp(page)
        await shows(page, "Approval not confirmed")
        await picture(page, "approval")
      })
      await think(page, "Think instead")
      await shows(page, "The tool did not run.")
    })

    test("an idle page soon shows that the server is away", async (t) => {
      const page = await open(t)
      await think(page, "Think first")
      await without(server, async () => {
        const start = performance.now()
        await page.waitForFunction(() => document.querySelector(".reconnecting"))
        t.diagnostic(`after ${Math.round(performance.now() - start)} ms`)
      })
      await shows(page, /^Live$/)
    })

    test("an invalid chat id is explained", async (t) => {
      const page = await open(t)
      await page.goto(`${app.url}/#a/b`)
      await shows(page, /^A chat cannot have this id\./)
    })

    test("a phone's page works by keyboard alone, at one key a second", async (t) => {
      const page = await open(t, PHONE)
      async function press(...keys) {
        for (const key of keys) await sleep(1000).then(() => page.keyboard.press(key))
      }
      async function reach(label, key) {
        for (let left = 10; (await focused(page)) !== label; left--) {
          assert.ok(left, `${key} does not reach ${label}`)
          await press(key)
        }
      }
      await press(..."mail", "Enter")
      await shows(page, "Needs your approval")
      await button(page, "Send").waitFor()
      await setPace(3000)
      t.after(() => setPace(variables.PACE))
      await reach("Approve", "Shift+Tab")
      await press("Enter")
      assert.equal(await focused(page), "Your message")
      await shows(page, /^The /)
      await without(server, async () => {
        const start = performance.now()
        await page.waitForFunction(() => document.querySelector(".reconnecting"))
        t.diagnostic(
          `an outage during an answer is shown after ${Math.round(performance.now() - start)} ms`,
        )
      })
      await reach("Stop", "Tab")
      await press("Enter")
      await shows(page, "Stopped")
      await becomes(() => focused(page), "Send")

      await reach("Edit", "Shift+Tab")
      assert.ok((await button(page, "Edit").boundingBox()).height >= 44)
      await press("Enter")
      assert.equal(await focused(page), "Edited message")
      await press("Escape")
      assert.deepEqual([await editor(page).count(), await focused(page)], [0, "Your message"])

      await reach("Chats", "Shift+Tab")
      await press("Enter")
      assert.equal(await focused(page), "+ New chat")
      await press("Escape")
      assert.equal(await focused(page), "Chats")
      assert.equal(await page.getByRole("navigation").count(), 0)

      await reach("Your message", "Tab")
      await press("x", "Tab", "Enter")
      await becomes(() => questions(page), ["mail", "x"])
      assert.equal(await focused(page), "Stop")
      await page.getByRole("article").nth(1).getByText("Stopped").waitFor()
      await picture(page, "stopped")
    })
  })
}
