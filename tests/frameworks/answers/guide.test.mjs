// The files of docs/ai/answers-devices.md work outside the checkout, with the package as `npm pack` makes it.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { cpSync, mkdirSync, readFileSync, readdirSync, symlinkSync, writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import { after, test } from "node:test"
import { Program, eventually, newFolder, serveHttp } from "../../../sdk/js/test/kit/index.mjs"
import { endBrowser, open } from "../../integrations/browser/kit.mjs"
import { Chat, blockOf, example, question } from "./kit.mjs"
import { outageRows } from "./outages.mjs"

const root = join(import.meta.dirname, "../../..")
const guide = readFileSync(join(root, "docs/ai/answers-devices.md"), "utf8")
const sources = join(root, "examples/answers-aisdk")
const [, chatJs] = /^## The routes$[^]*?^```js\n([^]*?)^```$/m.exec(guide)
const [copyCommand] = /^cp .*$/m.exec(guide)
const packages = [.../^npm install (ai@.*)$/m.exec(guide)[1].matchAll(/(\S+)@(\S+)/g)].map(([, name, version]) => [
  name,
  version,
])

const folder = newFolder()
after(() => endBrowser().then(Program.endAll))
const npm = (...words) => execFileSync("npm", [...words, "--offline", "--no-audit", "--silent"], { cwd: folder })
writeFileSync(join(folder, "package.json"), '{"type":"module"}')
npm("pack", join(root, "sdk/js"))
npm("install", "./streamkeeper-0.0.0.tgz")
// Tests have no network, so the other packages are those of the example.
for (const [name] of packages) {
  const link = join(folder, "node_modules", name)
  mkdirSync(dirname(link), { recursive: true })
  symlinkSync(join(example, "../node_modules", name), link)
}
writeFileSync(join(folder, "chat.js"), chatJs)
execFileSync("bash", ["-c", copyCommand], { cwd: folder, env: { ...process.env, CLONE: root } })

const server = await Program.server().start()
process.env.STREAM_URL = `${server.url}/v1/stream`
process.env.DATABASE = join(folder, "chats.db")
const start = (pace) =>
  new Program([process.execPath, join(folder, "server.js")], { env: { ...process.env, PACE: pace } }).start()

cpSync(join(import.meta.dirname, "tools.js"), join(folder, "tools.js"))
writeFileSync(join(folder, "tool-chat.js"), chatJs.replace(/"ai"|"\.\/model\.js"/g, '"./tools.js"'))
const { calls, openTab } = await import(join(folder, "tools.js"))
const routes = await import(join(folder, "tool-chat.js"))

test("the guide has the routes of the example and the tested packages, and its routes take 30 lines", () => {
  assert.equal(chatJs, readFileSync(join(sources, "chat.js"), "utf8"))
  assert.ok(chatJs.trimEnd().split("\n").length <= 30)
  for (const [name, version] of packages) {
    const installed = JSON.parse(readFileSync(join(example, "../node_modules", name, "package.json"), "utf8"))
    assert.ok(`${installed.version}.`.startsWith(`${version}.`), `${name} is ${installed.version}`)
  }
})

test("no document shows a streamed request whose body Node.js would keep for a redirect", () => {
  const docs = join(root, "docs")
  const pages = readdirSync(docs, { recursive: true }).filter((name) => name.endsWith(".md"))
  const calls = pages.flatMap((name) => readFileSync(join(docs, name), "utf8").match(/fetch\(.*duplex.*/g) ?? [])
  assert.ok(calls.length)
  for (const call of calls) assert.match(call, /redirect: "error"/)
})

test("the chat of the guide answers in an empty folder, also during a deploy", async () => {
  const [old, worker] = await Promise.all([start(20), start(20)])
  const chat = new Chat()
  const reader = await chat.ask(old, "Hello").has(1)
  await old.kill("SIGTERM")
  const [end, text] = await reader.result()
  assert.match(`${end}: ${text}`, /^finished: A script writes this.* for every tab\.$/)
  assert.deepEqual(await chat.history(worker), ["Hello", text])
  // This page has loaded its history just before the end.
  assert.deepEqual(await chat.resume(worker).result(), [end, text])
  assert.equal((await routes.load("a", "ada")).headers.get("cache-control"), "no-store")
})

test("its page continues after a reload, and shows a stop", async () => {
  const page = await open((await start(1000)).url)
  await page.getByLabel("Your message").fill("Hello")
  const question = page.waitForRequest("**/api/chat")
  await page.keyboard.press("Enter")
  assert.ok((await question).postDataJSON().key)
  await page.getByText(/^A /).waitFor()
  await page.reload()
  await page.getByText("A script").waitFor()
  await page.getByRole("button", { name: "Stop" }).click()
  await page.getByText("Stopped").waitFor()
  assert.deepEqual([await page.locator(".assistant").count(), page.wrong], [1, []])
})

test("a question that the browser sends twice calls the model once", async () => {
  calls.length = 0
  const messages = [{ id: "1", role: "user", parts: [{ type: "text", text: "Hello" }] }]
  const init = { method: "POST", body: JSON.stringify({ id: "twice", messages, key: "k" }) }
  const ask = async () => (await routes.send(new Request("http://localhost", init), "ada")).text()
  await ask()
  await ask()
  assert.equal(calls.length, 1)
})

const sse = (body) => new Response(body, { headers: { "Content-Type": "text/event-stream" } })

/** The module of docs/ai/answers-existing.md, with more options for `createAnswers`. */
function recipes(file, options = "") {
  const page = readFileSync(join(root, "docs/ai/answers-existing.md"), "utf8")
  const code = [...page.matchAll(/^```js\n([^]*?)^```$/gm)].map(([, block]) => block).join("")
  writeFileSync(join(folder, file), `${code.replace("createAnswers({", `$& ${options}`)}export { Hono } from "hono"`)
  return import(join(folder, file))
}

test("behind the middleware recipe, a stop aborts the request's signal, and a disconnect does not", async () => {
  const { Hono, answers, keepRuns } = await recipes("recipes.js")
  let signal
  const app = new Hono().use(keepRuns).post("/run", (c) => {
    signal = c.req.raw.signal
    return sse(new ReadableStream())
  })
  const client = new AbortController()
  const response = await app.request("/run", { method: "POST", headers: { "X-Session": "b" }, signal: client.signal })
  client.abort()
  await response.body.cancel()
  assert.equal(signal.aborted, false)
  await answers.stop(["sessions", "b"])
  await eventually("the abort", () => signal.aborted)
  assert.equal((await app.request("/run", { method: "OPTIONS" })).status, 404)
})

test("the fallback recipe does not wait for a server that hangs, and withdraws its question", async (context) => {
  const methods = []
  let release
  const released = new Promise((resolve) => (release = resolve))
  const front = await serveHttp(async (request, response) => {
    const { method, url, headers } = request
    const chunks = await request.toArray()
    await released
    const reply = await fetch(server.url + url, {
      method,
      headers,
      body: chunks.length ? Buffer.concat(chunks) : undefined,
    })
    methods.push(method)
    response.writeHead(reply.status, Object.fromEntries(reply.headers)).end(await reply.text())
  }, context)
  const url = `${front}/v1/stream`
  const { answers, keepOrAnswer } = await recipes("hanging.js", `url: "${url}", startTimeout: 600,`)
  let calls = 0
  const response = await keepOrAnswer("hanging", new Request("http://localhost"), () => sse(`data: ${++calls}\n\n`))
  assert.equal(await response.text(), "data: 1\n\n")
  release()
  await eventually("the withdrawal", () => methods.includes("DELETE"))
  assert.deepEqual([await answers.status("hanging"), calls], [null, 1])
})

test("the fallback recipe continues the history of the example, and saves each turn", async () => {
  const code = chatJs
    .replace(/"ai"|"\.\/model\.js"/g, '"./tools.js"')
    .replace("createAnswers({", '$& url: "http://127.0.0.1:1", startTimeout: 0,')
    .replace(/answers\(waitUntil\)\.keep(\(.*?\)),/, "keepOrAnswer$1, request,")
  const recipe = blockOf("function keepOrAnswer", "existing").replace("answers.keep", "answers().keep")
  writeFileSync(join(folder, "fallback.js"), code + recipe)
  const { send } = await import(join(folder, "fallback.js"))
  const { load } = await import(join(folder, "history.js"))
  const roles = () => load(["users", "ada", "outage"]).map(({ role }) => role)
  for (const count of [2, 4]) {
    const body = JSON.stringify({ id: "outage", trigger: "submit-message", messages: [question("Hello")] })
    await (await send(new Request("http://localhost", { method: "POST", body }), "ada")).text()
    await eventually("the saved answer", () => roles().length === count)
  }
  assert.deepEqual(roles(), ["user", "assistant", "user", "assistant"])
})

test("the recipes for an existing application work", async () => {
  const { Hono, answers, keepRuns } = await recipes("recipes.js")
  const silent = new ReadableStream({ start: (to) => to.enqueue(Buffer.from("data: 1\n\n")) })
  const app = new Hono().use(keepRuns).post("/run", () => sse(silent))
  const text = (await app.request("/run", { method: "POST", headers: { "X-Session": "a" } })).text()
  await (await answers.resume(["sessions", "a"])).body.values().next()
  await answers.stop(["sessions", "a"])
  assert.equal(await text, 'data: 1\n\ndata: {"type":"error","content":"The answer was stopped."}\n\n')

  const { keepOrAnswer } = await recipes("down.js", 'url: "http://127.0.0.1:1", startTimeout: 0,')
  let calls = 0
  const response = await keepOrAnswer("a", new Request("http://localhost"), () => sse(`data: ${++calls}\n\n`))
  assert.deepEqual([await response.text(), calls], ["data: 1\n\n", 1])
})

const sentences = /^const ANSWER =([^]*?)\n\n/m.exec(readFileSync(join(sources, "model.js"), "utf8"))[1]
outageRows(
  () => start(50),
  sentences
    .match(/".*"/g)
    .map((text) => JSON.parse(text))
    .join(""),
)

for (const [tool, state, count] of [
  ["quick", "output-available", 2],
  ["slow", "input-available", 1],
]) {
  test(`a stop at a tool in the state ${state} restarts nothing, and the chat continues`, async () => {
    calls.length = 0
    const tab = await openTab(routes, tool)
    const asked = tab.sendMessage({ text: tool })
    await eventually(state, () => calls.length === count && tab.lastMessage.parts.some((part) => part.state === state))
    await routes.stop(tool, "ada")
    await Promise.race([asked, eventually("the end", () => calls.length > count)])
    assert.equal(calls.length, count)
    await tab.sendMessage({ text: "Hello" })
    assert.deepEqual([tab.error, calls.length], [undefined, count + 1])
  })
}
