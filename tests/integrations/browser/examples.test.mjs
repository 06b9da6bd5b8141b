// The examples' pages during a reload, a cut and a restart of 8 s. `.ci/long browsers` runs this in Firefox and WebKit.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { cpSync, symlinkSync } from "node:fs"
import { join } from "node:path"
import { after, describe, test } from "node:test"
import { Program, ROOT, freePort, newFolder, patiently } from "../../../sdk/js/test/kit/index.mjs"
import { installPackage } from "../../frameworks/answers/kit.mjs"
import { ENGINE, startTab } from "./engines.mjs"
import { networkBefore, nginxBefore, restart } from "./faults.mjs"

const python = [process.env.STREAMKEEPER_PYTHON, join(ROOT, "tests/chats/python/serve.py")]
const CHATS = {
  "answers-aisdk": [process.execPath, "server.js"],
  "answers-fastapi": [...python, "app.py"],
  "chat-aisdk": [process.execPath, "server.js"],
  "chat-fastapi": [...python, "app.py"],
}

const folder = newFolder()
const filter = (path) => !/\/(node_modules|dist|\.venv)$/.test(path)
for (const name of Object.keys(CHATS))
  cpSync(join(ROOT, "examples", name), join(folder, name), { recursive: true, filter })
symlinkSync(join(ROOT, "tests/frameworks/answers/apps/node_modules"), join(folder, "node_modules"))
for (const name of ["answers-aisdk", "chat-aisdk"]) installPackage(join(folder, name))
execFileSync("npm", ["run", "build"], { cwd: join(folder, "chat-aisdk") })

const tab = await startTab()
after(() => tab.end().then(Program.endAll))

const textsOf = (selector) => Array.from(document.querySelectorAll(selector), (element) => element.textContent)
const QUESTION = "form :is(textarea, input)"

async function start(context, program) {
  context.after(() => tab.open("about:blank").then(() => program.kill()))
  return program.start()
}

/** Asks a question, after the Enter of an input method, as Safari and as the other browsers report it. */
async function ask(text) {
  await tab.shows((selector) => Boolean(document.querySelector(selector)?.offsetParent), true, QUESTION)
  await tab.type(QUESTION, text)
  const confirmText = (selector) =>
    [{ keyCode: 229 }, { isComposing: true }].every((sign) => {
      const enter = new KeyboardEvent("keydown", { key: "Enter", bubbles: true, cancelable: true, ...sign })
      return document.querySelector(selector).dispatchEvent(enter)
    })
  assert.ok(await tab.run(confirmText, QUESTION), "the page has taken the Enter of an input method")
  await tab.type(QUESTION, "\n")
}

/** Applies each fault while the answer is written, and waits until the answer has continued after it. */
async function during(answer, lastWords, ...faults) {
  const shown = async () => (await tab.run(textsOf, answer)).join("")
  let text = ""
  const grows = () => patiently(`more than "${text}"`, async () => (await shown()).length > text.length)
  for (const fault of faults) {
    await grows()
    text = await shown()
    assert.ok(!text.includes(lastWords), "the answer has ended before a fault")
    await fault()
  }
  await patiently(`the end of "${text}"`, async () => (await shown()).includes(lastWords))
}

describe(ENGINE, () => {
  for (const [name, command] of Object.entries(CHATS)) {
    test(`${name} shows its answer once, without an error`, async (context) => {
      const server = await start(context, Program.server())
      const STREAM_URL = `${server.url}/v1/stream`
      const env = { STREAM_URL, PYTHONPATH: `${ROOT}/sdk/python`, PACE: 600, MODEL: "" }
      const app = await start(context, new Program(command, { env, cwd: join(folder, name) }))
      const network = await networkBefore(context, app)
      await tab.open(network.url)
      await ask("Hello")

      const answer = "p.assistant, article.assistant > p:not(.notice)"
      const cut = () => assert.ok(network.cut())
      await during(answer, "every tab.", tab.reload, cut, () => restart(server, "SIGKILL"))
      const canStop = () => [...document.querySelectorAll("button:enabled")].some((it) => it.textContent === "Stop")
      await tab.shows(canStop, false)
      assert.equal((await tab.run(textsOf, "[role=alert]")).join(""), "")
      // A reload shows the stored answer.
      const shown = await tab.run(textsOf, answer)
      assert.match(shown.join("|"), /^A script writes this(?!.*A script).* for every tab\.\s*$/)
      await tab.reload()
      await tab.shows(textsOf, shown, answer)
    })
  }

  test("llm_chat shows its whole answer once", async (context) => {
    const data = newFolder()
    const env = { ANTHROPIC_API_KEY: undefined, OPENAI_API_KEY: undefined, OPENAI_BASE_URL: undefined }
    const demo = new Program((address) => [process.env.STREAMKEEPER_LLM_CHAT, address, data], { env })
    const network = await networkBefore(context, await start(context, demo))
    await tab.open(network.url)
    await ask("What is a stream?")

    const cut = () => assert.ok(network.cut())
    await during(".assistant .words", "at any speed.", tab.reload, cut, () => restart(demo, "SIGKILL"))
    const stored = await (await fetch(`${demo.url}/v1/stream/chats/1/answers/0?offset=-1&live=raw`)).text()
    await tab.shows(textsOf, [stored], ".assistant .words:not(.writing)")
  })

  test("live_page continues behind nginx, and shows an outage", async (context) => {
    const port = await freePort()
    const program = join(process.env.CARGO_TARGET_DIR, "debug/examples/live_page")
    const app = await start(context, new Program([program], { port, env: { PORT: port } }))
    const network = await networkBefore(context, await nginxBefore(app))
    const say = (body) => fetch(`${app.url}/chat`, { method: "POST", body })
    await tab.open(network.url)
    await tab.reload()
    await tab.shows(textsOf, ["welcome"], "li")
    assert.ok(network.cut())
    await say("cut")
    await tab.shows(textsOf, ["welcome", "cut"], "li")
    await restart(app, "SIGTERM", () => tab.shows(textsOf, ["Disconnected"], "#state"))
    // Its stream is in memory, so the page begins again.
    await say("restarted")
    await tab.shows(textsOf, ["welcome", "restarted"], "li")
  })
})
