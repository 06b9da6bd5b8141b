// assistant-ui in Chromium, with `useAnswers` and the routes of the TypeScript example. The login is a header.

import assert from "node:assert/strict"
import { cpSync, readFileSync, symlinkSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { after, test } from "node:test"
import { isDeepStrictEqual } from "node:util"
import { Program, eventually, newFolder } from "../../../sdk/js/test/kit/index.mjs"
import { endBrowser, open } from "../../integrations/browser/kit.mjs"
import { installPackage, modelFile, prints, words } from "./kit.mjs"

const PATIENCE_MS = 180_000
const here = (path) => join(import.meta.dirname, path)
const folder = newFolder()
after(() => endBrowser().then(Program.endAll))

const example = join(folder, "example")
cpSync(here("../../../examples/answers-aisdk"), example, {
  recursive: true,
  filter: (path) => !path.endsWith("node_modules"),
})
cpSync(here("apps/assistant-ui.jsx"), join(example, "page.jsx"))
writeFileSync(join(example, "model.js"), modelFile("strictModel"))
symlinkSync(here("apps/node_modules"), join(folder, "node_modules"))
installPackage(example)
writeFileSync(join(example, "package.json"), '{"type":"module"}')
const withCookie = readFileSync(join(example, "server.js"), "utf8")
const withHeader = withCookie.replace(
  'getCookie(c, "session")',
  'c.req.header("authorization") === "Bearer ada" && "ada"',
)
// Only React's development build applies `StrictMode`.
writeFileSync(join(example, "server.js"), withHeader.replace("minify: true", "minify: false"))

const server = await Program.server().start()
const env = { STREAM_URL: `${server.url}/v1/stream`, DATABASE: ":memory:" }
const app = await new Program([process.execPath, join(example, "server.js")], { env }).start()
await (await fetch(`${app.url}/page.js`)).text()

async function device(context, chat) {
  const page = await open(`${app.url}/${chat}`, { expected: /status of 401/ })
  page.setDefaultTimeout(PATIENCE_MS)
  context.after(() => page.context().close())
  return page
}

async function stored(chat) {
  const response = await fetch(`${app.url}/api/chat/${chat}`, { headers: { Authorization: "Bearer ada" } })
  return (await response.json()).map(({ parts }) => parts.map(({ text }) => text).join(""))
}

async function shows(page, texts, { isRunning = false } = {}) {
  const look = async () => [
    await page.locator(".user, .assistant").allTextContents(),
    await page.getByText("Stop").isVisible(),
  ]
  // After a timeout, the assertion shows the difference.
  await eventually("the messages", async () => isDeepStrictEqual(await look(), [texts, isRunning]), PATIENCE_MS).catch(
    async () => assert.deepEqual(await look(), [texts, isRunning]),
  )
  assert.deepEqual([await page.getByRole("alert").textContent(), page.wrong], ["", []])
}

async function enter(page, label, text) {
  await page.getByLabel(label).fill(text)
  await page.keyboard.press("Enter")
}

test("assistant-ui asks, edits, reloads, stops, and follows a second device", async (context) => {
  const laptop = await device(context, "trip")
  const phone = await device(context, "trip")
  const paris = ["paris 2 1", words("paris", 2)]
  await enter(laptop, "Your message", paris[0])
  await shows(laptop, paris)
  await enter(laptop, "Your message", "hotel 2 1")
  for (const page of [laptop, phone]) await shows(page, [...paris, "hotel 2 1", words("hotel", 2)])

  const rome = ["rome 2 1", words("rome", 2)]
  await phone.getByText("Edit").first().click()
  await enter(phone, "Edited message", rome[0])
  for (const page of [phone, laptop]) await shows(page, rome)
  assert.deepEqual(await stored("trip"), rome)

  const half = [...rome, "train 9 1 pause=2:600000", words("train", 2)]
  await enter(laptop, "Your message", half[2])
  for (const page of [laptop, phone]) await shows(page, half, { isRunning: true })
  await laptop.reload()
  await shows(laptop, half, { isRunning: true })
  await phone.getByText("Stop").click()
  await prints(app, "aborted train")
  for (const page of [laptop, phone]) await shows(page, half)
  assert.deepEqual(await stored("trip"), half)

  await laptop.getByText("Regenerate").first().click()
  for (const page of [laptop, phone]) await shows(page, rome)
  assert.deepEqual(await stored("trip"), rome)
})

test("a login that expires is shown, and the page recovers with a new one", async (context) => {
  const page = await device(context, "login")
  await enter(page, "Your message", "a 1 1")
  await shows(page, ["a 1 1", words("a", 1)])
  const useToken = (token) =>
    page.evaluate((token) => ((localStorage.token = token), dispatchEvent(new Event("online"))), token)
  await useToken("expired")
  await page.getByRole("alert").getByText("status 401").waitFor()
  await useToken("ada")
  await page.getByRole("alert").getByText("status 401").waitFor({ state: "detached" })
  await shows(page, ["a 1 1", words("a", 1)])
})
