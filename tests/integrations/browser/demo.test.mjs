// The demo of token streaming: what is on the page is what is in the stream, byte for byte, whatever happens meanwhile.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { after, test } from "node:test"
import { promisify } from "node:util"
import { Program, newFolder } from "../../../sdk/js/test/kit/index.mjs"
import { endBrowser, everyLook, open, sound, until } from "./kit.mjs"

after(async () => {
  await endBrowser()
  await Program.endAll()
})

// A reader learns of the end from the status 416, which the browser logs.
const AT_THE_END = /status of 416/
const BROKEN = /Failed to load resource|ERR_/

// Fast enough for many answers, and slow enough for what is done to them in the middle.
process.env.LLM_CHAT_PACE = "0.5"
const data = newFolder()
const demo = new Program((address) => [process.env.STREAMKEEPER_LLM_CHAT, address, data])
await demo.start()

const answer = (page, number) => page.locator(".assistant .words").nth(number)
const length = async (page, number) => (await answer(page, number).textContent()).length

async function ask(page, text) {
  await page.getByLabel("Your message").fill(text)
  await page.keyboard.press("Enter")
}

async function longerThan(page, number, least) {
  const writing = page.locator(".writing")
  const grown = async () => (await length(page, number)) > least || (await writing.count()) === 0
  await until(page, `answer ${number} grows`, grown, true)
}

/** Waits for the end of an answer, and compares every page with the stream. */
async function isWhole(pages, number, chat) {
  const url = `${demo.url}/v1/stream/${chat}/answers/${number}?offset=-1`
  for (const page of pages) {
    await answer(page, number).and(page.locator(":not(.writing)")).waitFor({ timeout: 90_000 })
  }
  const response = await fetch(url)
  assert.equal(response.headers.get("stream-closed"), "true")
  const stream = await response.text()
  for (const page of pages) assert.equal(await answer(page, number).textContent(), stream)
  return stream
}

const page = await open(demo.url, { expected: BROKEN })

test("an answer survives reloads in the middle of a word, and a second tab and another browser see it live", async () => {
  await page.getByText("a built-in script answers").waitFor()
  await everyLook(page, "chat-welcome")
  await page.getByRole("button", { name: "What is a stream?" }).click()
  await longerThan(page, 0, 20)
  assert.match(page.url(), /\/chats\/1$/)
  const second = await open(page.url(), { context: page.context(), expected: AT_THE_END })
  const other = await open(page.url(), { expected: AT_THE_END })
  for (let reload = 0; reload < 5; reload++) {
    const before = await length(page, 0)
    await page.reload()
    await longerThan(page, 0, before)
  }
  const whole = await isWhole([page, second, other], 0, "chats/1")
  // The second reader on the page has the same text.
  const reader = page.frameLocator("iframe").locator(".assistant .words")
  await until(page, "the second reader", () => reader.textContent(), whole)
  assert.deepEqual([...second.wrong, ...other.wrong], [])
  await second.close()
  await other.close()
})

test("offline and back, and a crash of the actor, lose and repeat nothing", async () => {
  await ask(page, "What if it crashes?")
  await longerThan(page, 1, 20)
  await page.getByRole("button", { name: "Go offline" }).click()
  await page.getByText("disconnected, tries again").last().waitFor()
  await page.getByRole("button", { name: "Go online" }).click()
  await page.getByText(/connected again, continues at byte \d+/).last().waitFor()
  for (let crash = 0; crash < 3; crash++) {
    await page.getByRole("button", { name: "Crash the stream" }).click()
    // Measured after the click, because two crashes at the same position get one mark.
    const before = await length(page, 1)
    await until(page, "restarts", () => page.getByText(/supervisor restarts it \(restart/).count(), crash + 1)
    await longerThan(page, 1, before)
  }
  if (process.env.STREAMKEEPER_SCREENSHOTS) await everyLook(page, "chat")
  await isWhole([page], 1, "chats/1")
  // Marks show where it happened, also after a reload and to the second reader.
  await page.reload()
  await isWhole([page], 1, "chats/1")
  for (const reader of [page, page.frameLocator("iframe")]) {
    const marks = reader.getByRole("img", { name: "crashed and restarted here" })
    await until(page, "marks", () => marks.count(), 3)
  }
})

test("a server that is killed in the middle of a word, three times, goes on with the next byte", async () => {
  await ask(page, "Do you go on when I leave?")
  await longerThan(page, 2, 20)
  for (let kill = 0; kill < 3; kill++) {
    const before = await length(page, 2)
    await demo.kill()
    await page.getByText("disconnected, tries again").last().waitFor()
    await demo.start()
    await longerThan(page, 2, before + 5)
  }
  const text = await isWhole([page], 2, "chats/1")
  // It is the whole script, so nothing was lost between the model and the stream either.
  assert.match(text, /^Closing the tab is not the same as stopping\.[\s\S]*the speed that you choose\. \u{1f30a}$/u)
  await sound(page)
})

test("leaving does not stop an answer, stopping does, and a replay is the same text", async () => {
  await page.getByRole("link", { name: "New chat" }).click()
  // The form is visible before the script that sends it has run.
  await page.waitForURL(`${demo.url}/`, { waitUntil: "load" })
  await ask(page, "Do you go on without me?")
  await longerThan(page, 0, 20)
  const chat = new URL(page.url()).pathname.slice(1)
  await page.goto("about:blank")
  await page.goto(`${demo.url}/${chat}`)
  const whole = await isWhole([page], 0, chat)

  await page.getByLabel("Replay at").selectOption("16")
  await page.getByRole("button", { name: "Replay" }).click()
  await page.getByText(/replays .* at 16×/).waitFor()
  await until(page, "the replay", () => answer(page, 0).textContent(), whole)

  await page.getByLabel("Your message").fill("Stop at once.")
  const posts = []
  page.on("request", (request) => request.method() === "POST" && posts.push(request.url().split("/").at(-1)))
  await page.getByRole("button", { name: "Send" }).dblclick({ delay: 150 })
  await longerThan(page, 1, 10)
  assert.deepEqual(posts, ["say"], "the second half of a double click does nothing")
  await page.getByText("If you close the tab, the answer is still written").waitFor()
  await page.getByRole("button", { name: "Stop" }).click()
  const stopped = await isWhole([page], 1, chat)
  assert.match(stopped, /^Closing/)
  assert.doesNotMatch(stopped, /the speed that you choose/)
  assert.deepEqual(page.wrong, [])
})

const readWithClient = (chat) => promisify(execFile)("node", [process.env.STREAMKEEPER_OFFICIAL_CLIENT, demo.url, chat])

test("the official client reads the same chat", async () => {
  const { stdout } = await readWithClient("chats/1")
  for (const number of [0, 1, 2]) {
    const text = await (await fetch(`${demo.url}/v1/stream/chats/1/answers/${number}?offset=-1`)).text()
    assert.ok(stdout.includes(text), stdout)
  }
})
