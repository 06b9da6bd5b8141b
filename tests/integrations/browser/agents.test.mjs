// examples/agents as its README describes it: one command, killed processes, and a question that is skipped.

import assert from "node:assert/strict"
import { join } from "node:path"
import { after, test } from "node:test"
import { BINARY, Program, ROOT, accepts, freePort, newFolder, patiently } from "../../../sdk/js/test/kit/index.mjs"
import { Stream, endBrowser, everyLook, open, until } from "./kit.mjs"

after(async () => {
  await endBrowser()
  await Program.endAll()
})

const port = await freePort()
const server = { url: `http://127.0.0.1:${port}` }
const env = {
  STREAM_URL: `${server.url}/v1/stream`,
  OBSERVER_PORT: String(await freePort()),
  STREAMKEEPER_BIN: BINARY,
  STREAMKEEPER_DATA_DIR: newFolder(),
  PYTHONPATH: join(ROOT, "sdk/python"),
}
const command = [process.env.STREAMKEEPER_PYTHON, join(ROOT, "examples/agents/run.py")]
const example = new Program(command, { env, hasChildren: true })
await example.start()
const pageUrl = await example.says(/the page is listening on (\S+)\n/)
// The browser reports the requests that fail while the server is gone.
const page = await open(pageUrl, { expected: new RegExp(`another host: ${server.url}/|Failed to load resource`) })

const WHOLE_ANSWER = /^[^.]+\. A script writes this(?!.*A script).* is stored\. $/
const conversation = (name) => page.getByRole("region", { name })
const texts = (name, selector) => conversation(name).locator(selector).allTextContents()
const states = (name) => async () => (await texts(name, "small")).join()
const stored = async (name) => JSON.parse(await new Stream(server, `agents/${name}`).read())
const newestPid = (pattern) => Number([...example.log.matchAll(pattern)].at(-1)[1])

async function ask(name, question) {
  const input = conversation(name).getByRole("textbox")
  await input.fill(question)
  await input.press("Enter")
  await until(page, "the stored question", () => input.inputValue(), "")
}

test("each answer ends once in spite of kills, and a failing question blocks only its conversation", async () => {
  await ask("bob", "Please fail")
  await ask("bob", "And <b>this</b>?")
  await ask("ada", "Hello")
  await until(page, "the first words", states("ada"), "Not finished yet")
  process.kill(newestPid(/\[pid (\d+)\] agents\/ada\/inbox: attempt/g), "SIGKILL")
  await ask("cleo", "Hello")
  await until(page, "the first words", states("cleo"), "Not finished yet")
  process.kill(newestPid(/server has the pid (\d+)/g), "SIGKILL")

  await until(page, "the second attempt", states("ada"), "Started again after an interruption. Finished")
  await conversation("cleo").getByText(/Finished$/).waitFor()
  for (const name of ["ada", "cleo"]) {
    const [shown] = await texts(name, "span")
    assert.match(shown, WHOLE_ANSWER)
    const output = await stored(`${name}/output`)
    const lastAttempt = output.slice(output.findLastIndex(({ type }) => type === "restart") + 1)
    assert.equal(lastAttempt.map(({ text }) => text).join(""), shown)
    assert.equal(output.filter(({ type }) => type === "end").length, 1)
    assert.equal((await stored(`${name}/inbox`)).length, 1)
  }
  assert.equal(await states("bob")(), "No answer yet,No answer yet")
  assert.deepEqual(await texts("bob", "b"), ["Please fail", "And <b>this</b>?"])
})

test("the commands of the README find the failing question, and skip it", async () => {
  const sub = (...words) => Program.run("sub", ...words, "--url", env.STREAM_URL)
  await patiently("the error", () => /agents\/bob\/inbox.*the model refuses/s.test(sub("show", "agents")))
  const observer = await fetch(await example.says(/the observer is at (\S+)\n/))
  assert.match(await observer.text(), /agents<\/a> is failing/)
  assert.match(sub("skip", "agents", "agents/bob/inbox"), /"Please fail"/)
  await until(page, "the next answer", states("bob"), "Skipped,Finished")

  const before = await page.textContent("main")
  await page.reload()
  await until(page, "the same page after a reload", () => page.textContent("main"), before)
  await everyLook(page, "agents")
})

test("an answer whose text has stopped does not look as if it were being written", async () => {
  await page.clock.install()
  await page.reload()
  const append = async (stream, message) => Object.assign(new Stream(server, stream), { type: "application/json" }).append(JSON.stringify(message))
  await append("agents/bob/inbox", { id: "cut", text: "Please fail" })
  await append("agents/bob/output", { type: "text", question: "cut", text: "Half a" })
  await conversation("bob").getByText(/Half a|Started again/).first().waitFor()
  // The worker's next attempt may add a message, after which the time begins again.
  const state = () => page.clock.fastForward(11_000).then(states("bob"))
  await until(page, "the notice", state, "Skipped,Finished,The answer has stopped. It starts again, unless it was skipped")
  await everyLook(page, "agents-stopped")
})

test("a signal ends the example with all its processes", async () => {
  await example.kill("SIGTERM")
  assert.equal(await accepts(port), false)
  assert.doesNotMatch(example.log, /Traceback/)
})
