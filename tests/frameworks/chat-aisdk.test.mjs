// The example `examples/chat-aisdk` in a browser: answers survive reloads, are shown once, and end for every tab.

import assert from "node:assert/strict"
import { join } from "node:path"
import { after, test } from "node:test"
import { Program, endBrowser, open, until } from "../browser/kit.mjs"

const example = join(import.meta.dirname, "../../examples/chat-aisdk")

const streams = await Program.server().start()
process.env.STREAM_URL = `${streams.url}/v1/stream`

/** Starts the example with a model that writes a word in so many milliseconds. */
function start(pace) {
  return new Program((address) => {
    Object.assign(process.env, { PACE: pace, PORT: address.split(":")[1] })
    return [process.execPath, [join(example, "server.js")]]
  }).start()
}
const chat = await start("50")
const slow = await start("1000")

after(async () => {
  await endBrowser()
  await Program.endAll()
})

const answers = (page) => page.locator(".assistant")
const texts = (page) => page.locator(".user, .assistant").allTextContents()
const text = (page) => answers(page).last().textContent()
const isDone = (page) => page.getByRole("button", { name: "Send" }).count()

/** Waits for these messages. A page that is loaded has the finished ones, and then builds the last one again. */
const shows = (page, ...expected) =>
  until(page, "the messages", async () => JSON.stringify(await texts(page)), JSON.stringify(expected))

async function ask(page, question) {
  const count = await answers(page).count()
  await page.getByLabel("Your message").fill(question)
  await page.keyboard.press("Enter")
  await answers(page).nth(count).waitFor()
}

test("an answer goes on after a reload and in a second tab, and is shown once", async () => {
  const page = await open(chat.url)
  await page.getByText("no API key is needed").waitFor()
  await ask(page, "Will I see this again?")
  const second = await open(page.url(), { context: page.context() })
  for (let reload = 0; reload < 3; reload++) {
    const before = await text(page)
    await page.reload()
    await until(page, "the answer is rebuilt", async () => (await text(page)).startsWith(before), true)
  }
  const isWhole = async () => /^A script writes this.* for every tab\.$/.test(await text(page))
  await until(page, "the whole answer", isWhole, true)
  const whole = await text(page)
  await shows(second, "Will I see this again?", whole)
  await page.reload()
  await shows(page, "Will I see this again?", whole)
  assert.deepEqual([...page.wrong, ...second.wrong], [])
})

test("the page says that the server of the streams does not answer, also after a reload", async () => {
  const page = await open(chat.url, { expected: /503/ })
  await page.getByLabel("Your message").fill("Anyone there?")
  await streams.kill()
  try {
    await page.keyboard.press("Enter")
    await page.getByRole("alert").getByText("Streamkeeper does not answer").waitFor()
    await page.reload()
    await page.getByRole("alert").getByText("Streamkeeper does not answer").waitFor()
    await page.getByLabel("Your message").waitFor()
  } finally {
    await streams.start()
  }
})

test("leaving does not stop an answer, and the button stops it for every tab", async () => {
  const page = await open(slow.url)
  await ask(page, "Do you go on without me?")
  const before = await text(page)
  const url = page.url()
  await page.goto("about:blank")
  await new Promise((resolve) => setTimeout(resolve, 2000))
  await page.goto(url)
  await until(page, "the answer has grown", async () => (await text(page)).length > before.length, true)

  const second = await open(url, { context: page.context() })
  await answers(second).waitFor()
  await second.getByRole("button", { name: "Stop" }).click()
  for (const tab of [page, second]) await until(tab, "the end", () => isDone(tab), 1)
  const stopped = await text(page)
  assert.doesNotMatch(stopped, /every tab/)
  assert.equal(await text(second), stopped)
  assert.deepEqual([...page.wrong, ...second.wrong], [])

  // The application learns of the stop with the model's next word, and saves the answer then.
  const saved = async () => (await (await fetch(`${slow.url}/api/chat${new URL(url).pathname}`)).json()).length
  await until(page, "the saved answer", saved, 2)

  // All of the chat is in streams, so another server goes on with it.
  const other = await open(chat.url + new URL(url).pathname)
  await shows(other, "Do you go on without me?", stopped)
  await ask(other, "And the next answer?")
  await until(other, "the next answer", async () => /for every tab\.$/.test(await text(other)), true)
  const next = await text(other)
  await other.reload()
  // The saved message has the word with which the application learned of the stop.
  const hasBoth = async () => {
    const [, first, ...others] = await texts(other)
    return first.startsWith(stopped) && others.join("\n") === `And the next answer?\n${next}`
  }
  await until(other, "both answers after a reload", hasBoth, true)
  assert.deepEqual(other.wrong, [])
})
