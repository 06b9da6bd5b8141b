// examples/chat-aisdk in Chromium, on a laptop and a phone. STREAMKEEPER_SCREENSHOTS names a folder
// for pictures. STREAMKEEPER_CHAT_EXAMPLE names another back end for the page, as a JSON array.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { randomUUID } from "node:crypto"
import { join } from "node:path"
import { after, test } from "node:test"
import { Program } from "../../../sdk/js/test/kit/index.mjs"
import { launch } from "../kit/browser.mjs"
import { becomes, put, question, withVariables } from "../kit/app.mjs"

const example = join(import.meta.dirname, "../../../examples/chat-aisdk")
execFileSync("npm", ["run", "build"], { cwd: example })
const [server, browser] = await Promise.all([Program.server().start(), launch()])
after(() => Promise.all([browser.close(), Program.endAll()]))

const variables = { STREAM_URL: `${new URL(server.url).origin}/v1/stream`, PACE: 20 }
const command = JSON.parse(process.env.STREAMKEEPER_CHAT_EXAMPLE ?? "null") ?? [
  process.execPath,
  join(example, "server.js"),
]
const app = await withVariables(variables, command).start()
const folder = process.env.STREAMKEEPER_SCREENSHOTS
const context = await browser.newContext({ deviceScaleFactor: folder ? 2 : 1 })
context.setDefaultTimeout(120_000)

async function device(url, width, height) {
  const page = await context.newPage()
  page.on("dialog", (dialog) => dialog.accept()).on("pageerror", assert.ifError)
  await page.setViewportSize({ width, height })
  await page.goto(url)
  await page.getByText("How can I help?").waitFor()
  return page
}

const laptop = await device(app.url, 900, 600)
const phone = await device(laptop.url(), 340, 600)
const click = (page, name) => page.getByRole("button", { name, exact: true }).last().click()

async function ask(page, text) {
  await page.getByLabel("Your message").fill(text)
  await click(page, "Send")
}

/** Waits until both devices are idle and show a text, and takes their picture. */
async function bothShow(text, picture) {
  for (const page of [laptop, phone]) {
    await page.getByRole("main").getByText(text).last().waitFor()
    await page.getByRole("button", { name: "Send" }).waitFor()
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth))
  }
  if (!folder || !picture) return
  const frame = async (page, radius) =>
    `<img height=600 style="border:8px solid #1a2230;border-radius:${radius}px" src="data:image/png;base64,${(await page.screenshot()).toString("base64")}">`
  const images = (await frame(laptop, 16)) + (await frame(phone, 32))
  const canvas = await context.newPage()
  await canvas.setContent(
    `<!doctype html><body style="display:flex;gap:28px;width:max-content;margin:0;padding:24px;background:#e5ecfd">${images}`,
  )
  await canvas.locator("body").screenshot({ path: join(folder, `chat-${picture}.png`) })
  await canvas.close()
}

/** Sets the time for each word, so that a test can act before the answer ends. */
async function restartWithPace(ms) {
  await app.kill()
  app.options.env.PACE = ms
  await app.start()
}

async function newChat() {
  await laptop.getByText("+ New chat").click()
  await laptop.getByText("How can I help?").waitFor()
  await phone.goto(laptop.url())
  await bothShow("How can I help?", "new")
}

/** The URL below which the browser's chats are stored. */
async function ownerUrl() {
  const { value: user } = (await context.cookies()).find(({ name }) => name === "user")
  return `${variables.STREAM_URL}/users/${user}`
}

const answer = (id, text, metadata) => ({ ...question(id, text), role: "assistant", metadata })
const TWO_TURNS = [
  question("q1", "Think first"),
  answer("a1", "First answer"),
  question("q2", "Think again"),
  answer("a2", "Second answer"),
]

/** Opens a chat on both devices. `end` has the members that describe its newest run. */
async function openStored(messages, end) {
  const id = randomUUID()
  const record = { from: 0, messages, end: "r", how: "done", reply: messages.at(-1).id, ...end }
  await put(`${await ownerUrl()}/${id}/history`, record)
  for (const page of [laptop, phone]) {
    await page.goto(`${app.url}/#${id}`)
    await page.reload()
  }
  await bothShow(messages.at(-1).parts[0].text)
}

const buttons = (page, name) => page.getByRole("button", { name, exact: true })

async function secondClick(page, name) {
  await buttons(page, name).hover()
  await page.mouse.down({ clickCount: 2 })
  await page.mouse.up({ clickCount: 2 })
}

/** Answers the page's next dialog, and resolves to its text. Later ones are accepted again. */
function nextDialog(page, respond) {
  const { promise, resolve } = Promise.withResolvers()
  page.removeAllListeners("dialog").once("dialog", (dialog) => {
    page.on("dialog", (next) => next.accept())
    respond(dialog).then(() => resolve(dialog.message()))
  })
  return promise
}

async function assertOnScreen(page, locator) {
  const { x, y, width, height } = await locator.boundingBox()
  const screen = page.viewportSize()
  assert.ok(x >= 0 && y >= 0 && x + width <= screen.width && y + height <= screen.height)
}

test("a failed answer keeps its text on both devices", async () => {
  await click(phone, "Show me a failed answer")
  await bothShow("Try again", "failed")
  await bothShow("its text stays")
})

test("SIGTERM lets the answer finish, and the devices reconnect", async () => {
  await newChat()
  await ask(laptop, "What happens if I reload?")
  await laptop.getByText("A script").waitFor()
  await app.kill("SIGTERM")
  await phone.getByText("Reconnecting").waitFor()
  await app.start()
  await bothShow("for every tab.")
  assert.equal(await laptop.getByRole("alert").count(), 0)
})

test("a double click on Send does not stop the answer, and a question scrolls into view", async () => {
  await restartWithPace(150)
  await phone.getByLabel("Your message").fill("Again\n".repeat(30))
  const question = phone.getByRole("article").first()
  await question.scrollIntoViewIfNeeded()
  await phone.getByRole("button", { name: "Send" }).hover()
  await phone.mouse.down()
  await phone.mouse.up()
  await secondClick(phone, "Stop")
  await phone.getByRole("article").nth(3).getByText("for every tab.").waitFor()

  await phone.getByRole("button", { name: "Send" }).waitFor()
  await question.scrollIntoViewIfNeeded()
  const scrollTop = () => phone.locator(".scroller").evaluate((element) => element.scrollTop)
  assert.ok((await scrollTop()) < 0)
  await ask(phone, "Think")
  await bothShow("I have thought about it.")
  assert.equal(await scrollTop(), 0)
})

test("only the edit of an earlier question warns of the later turns", async () => {
  const warning = "Saving removes all later questions and answers."
  await click(laptop, "Edit")
  await laptop.getByLabel("Edited message").waitFor()
  assert.equal(await laptop.getByText(warning).count(), 0)
  await click(laptop, "Cancel")
  for (const page of [laptop, phone])
    await page.getByRole("button", { name: "Edit", exact: true }).first().click()
  await secondClick(phone, "Save")
  await bothShow(warning, "edit")
})

test("both devices show that the server is away during an answer", async () => {
  await newChat()
  await ask(laptop, "What happens if I reload?")
  await laptop.getByText("A script").waitFor()
  await server.kill()
  for (const page of [laptop, phone]) await page.getByText("Waiting for the server…").waitFor()
  assert.equal(await phone.getByRole("status").innerText(), "Reconnecting…")
  await server.start()
  await bothShow("for every tab.")
  await restartWithPace(variables.PACE)
})

test("reasoning is folded on both devices, and remains after a reload", async () => {
  await newChat()
  await click(laptop, "Think before you answer")
  await bothShow("I have thought about it.")
  await phone.reload()
  for (const page of [laptop, phone]) {
    const reasoning = page.getByRole("group")
    assert.equal(await reasoning.innerText(), "Reasoning")
    await reasoning.getByText("Reasoning", { exact: true }).click()
    assert.match(await reasoning.innerText(), /The user wants to see me think.*a reload keeps it/)
  }
  await bothShow("I have thought about it.", "reasoning")
})

test("Regenerate asks before it removes later turns", async () => {
  await openStored(TWO_TURNS)
  const warning = nextDialog(phone, (dialog) => dialog.dismiss())
  await click(phone, "Regenerate")
  await bothShow("I have thought about it.")
  await buttons(phone, "Regenerate").first().click()
  assert.match(await warning, /removes all later questions and answers/)
  await phone.reload()
  await bothShow("First answer")
  await buttons(phone, "Regenerate").first().click()
  for (const page of [laptop, phone]) await becomes(() => page.getByRole("article").count(), 2)
  await bothShow("I have thought about it.")
})

test("the answer to an erased question cannot be regenerated, and an edit warns of it", async () => {
  await openStored(TWO_TURNS)
  await buttons(phone, "Erase").nth(2).click()
  await becomes(() => laptop.getByRole("article").count(), 3)
  assert.equal(await buttons(laptop.getByRole("article").last(), "Regenerate").count(), 0)
  await click(laptop, "Edit")
  await laptop.getByText("Saving removes all later").waitFor()
})

test("an answer whose worker has died is not called stopped", async () => {
  const broken = [question("q", "Think"), answer("a", "Half of it", { isPartial: true })]
  const labels = async () => (await laptop.locator(".notice").allInnerTexts()).join()
  await openStored(broken, { how: "interrupted" })
  await ask(laptop, "Think again")
  await bothShow("I have thought about it.", "broken")
  assert.equal(await labels(), "Incomplete")
  // Its regeneration was stopped before any output.
  await openStored(broken, { how: "stopped", reply: "none" })
  assert.equal(await labels(), "Incomplete")
})

test("Try again does not replace an answer that has not failed", async () => {
  await openStored(TWO_TURNS, { how: "failed", reply: "none" })
  await bothShow("The answer failed.")
  assert.equal(await laptop.getByRole("alert").getByRole("button").innerText(), "Dismiss")
})

test("an empty reply leaves a notice", async () => {
  await openStored([question("q", "Think")], { reply: "none" })
  await bothShow("This question has no answer.", "empty")
  await click(phone, "Try again")
  await bothShow("I have thought about it.")
})

test("a new chat is listed in a window that shows another one", async () => {
  await laptop.getByText("+ New chat").click()
  await laptop.getByText("How can I help?").waitFor()
  await phone.goto(`${app.url}/#${randomUUID()}`)
  await phone.getByText("How can I help?").waitFor()
  await ask(phone, "Think about a new chat")
  await laptop.getByRole("link", { name: "Think about a new chat" }).waitFor()
})

test("a draft survives a double click on Stop, and a visit to another chat", async () => {
  await newChat()
  const draft = laptop.getByLabel("Your message")
  await ask(laptop, "What happens if I reload?")
  await draft.fill("Not yet")
  // The answer is short, so its end takes the place of the first click.
  await bothShow("for every tab.")
  await secondClick(laptop, "Send")
  assert.equal(await draft.inputValue(), "Not yet")
  await laptop.getByRole("link", { name: "Think about a new chat" }).click()
  await becomes(() => draft.inputValue(), "")
  await laptop.goBack()
  await becomes(() => draft.inputValue(), "Not yet")
})

test("an edit of a long URL fits a phone, and shows the edit of another window", async () => {
  await openStored([question("q", `https://example.com/${"a".repeat(200)}`), answer("a", "A link")])
  for (const page of [laptop, phone]) await click(page, "Edit")
  await bothShow("A link", "url")
  await assertOnScreen(phone, buttons(phone, "Save"))
  await laptop.getByLabel("Edited message").fill("Think twice")
  await click(laptop, "Save")
  await phone.getByText("Saving replaces an edit from another window: “Think twice”").waitFor()
  await bothShow("I have thought about it.", "overwrite")
})

test("a denial and a stop are shown while the application is unreachable", async () => {
  await newChat()
  await ask(laptop, "Email the launch notes to the team")
  await bothShow("Needs your approval")
  const { promise: isBack, resolve } = Promise.withResolvers()
  await phone.route("**/api/chats/*", (route) => isBack.then(() => route.continue()))
  await click(phone, "Deny")
  await phone.getByText("Denying…").waitFor()
  await click(phone, "Stop")
  await phone.getByText("Stopping…").waitFor()
  resolve()
  await bothShow("Denied")
  await phone.unrouteAll({ behavior: "wait" })
})

test("one device asks, and the other approves", async () => {
  await newChat()
  await ask(laptop, "Email the launch notes to the team")
  await bothShow("Needs your approval", "devices")
  await click(phone, "Approve")
  await bothShow("at the same moment.", "approved")
})

test("a message can be erased and edited, an answer stopped, and a chat renamed and deleted", async () => {
  await Promise.all([
    phone.waitForResponse((response) => response.status() === 204),
    click(phone, "Erase"),
  ])
  await laptop.getByText("sendEmail").waitFor({ state: "detached" })
  await app.kill()
  await bothShow("Reconnecting", "reconnecting")
  app.options.env.PACE = 1000
  await app.start()
  await click(laptop, "Edit")
  await laptop.getByLabel("Edited message").fill("Something else")
  await click(laptop, "Save")
  await phone.getByRole("log").getByText(/^A\b/).waitFor()
  await click(phone, "Stop")
  await bothShow("Stopped")
  await ask(laptop, "And then?")
  await click(phone, "Stop")
  await click(phone, "Chats")
  await bothShow("Stopped", "stopped")
  await laptop.reload()
  // The older answer still has its mark.
  await laptop.getByRole("article").nth(1).getByText("Stopped").waitFor()
  phone.removeAllListeners("dialog").on("dialog", (dialog) => dialog.accept("Renamed"))
  await click(phone, "Rename Something else")
  await laptop.getByRole("heading", { name: "Renamed" }).waitFor()
  await click(phone, "Delete Renamed")
  await bothShow("How can I help?")
})

test("an older chat remains in the list when it is opened, and keeps its heading", async () => {
  const owner = await ownerUrl()
  const rows = Array.from({ length: 61 }, (_, at) => ({
    type: "chat",
    key: `old${at}`,
    value: { title: `Topic ${at}`, at },
    headers: { operation: "upsert" },
  }))
  const headers = { "Content-Type": "application/json" }
  await fetch(`${owner}/.chats`, { method: "POST", headers, body: JSON.stringify(rows) })
  await put(`${owner}/old0/history`, { from: 0, messages: [question("q", "The oldest question")] })
  await laptop.reload()
  await click(laptop, "Older chats")
  await laptop.getByRole("link", { name: "Topic 0" }).click()
  await laptop.getByRole("log").getByText("The oldest question").waitFor()
  laptop.removeAllListeners("dialog").on("dialog", (dialog) => dialog.accept("Oldest"))
  await click(laptop, "Rename Topic 0")
  await laptop.getByRole("heading", { name: "Oldest", exact: true }).waitFor()
  await laptop.reload()
  await laptop.getByRole("heading", { name: "The oldest question" }).waitFor()
})

test("the error of a renaming is visible in a long list", async () => {
  await newChat()
  await laptop.route("**/title?*", (route) => route.abort())
  void nextDialog(laptop, (dialog) => dialog.accept("Lost"))
  await laptop
    .getByRole("button", { name: /^Rename/ })
    .first()
    .click()
  const error = laptop.getByRole("navigation").getByText("The application cannot be reached.")
  await error.waitFor()
  await assertOnScreen(laptop, error)
  await bothShow("How can I help?", "renaming")
})
