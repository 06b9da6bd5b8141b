// The documents' lines for React, Vue and Svelte in Chromium, with the routes of the TypeScript example.
// Each page renders its state as JSON, and gives its `chat` and `stop` to the test.

import assert from "node:assert/strict"
import { cpSync, readFileSync, symlinkSync, writeFileSync } from "node:fs"
import { createRequire } from "node:module"
import { join } from "node:path"
import { after, test } from "node:test"
import { isDeepStrictEqual } from "node:util"
import { Program, eventually, newFolder } from "../../../sdk/js/test/kit/index.mjs"
import { browser, endBrowser, open } from "../../integrations/browser/kit.mjs"
import { blockOf, installPackage, modelFile, words } from "./kit.mjs"

const PATIENCE_MS = 120_000
const here = (path) => join(import.meta.dirname, path)
const installed = createRequire(here("apps/package.json"))
const folder = newFolder()
after(() => endBrowser().then(Program.endAll))

const example = join(folder, "example")
cpSync(here("../../../examples/answers-aisdk"), example, {
  recursive: true,
  filter: (path) => !path.endsWith("node_modules"),
})
writeFileSync(join(example, "model.js"), modelFile("strictModel"))
writeFileSync(join(example, "package.json"), '{"type":"module"}')
symlinkSync(here("apps/node_modules"), join(folder, "node_modules"))
installPackage(example)

/** The documented block for a framework. A chat whose id ends with `queue` has the SDK's queue. */
const linesOf = (name) =>
  blockOf(`"@ai-sdk/${name}"`, name === "react" ? "devices" : "connections")
    .replace("{ id, transport }", '{ id, transport, experimental_queue: id.endsWith("queue") }')
    .replace(/(useAnswers\(.*)\)/, '$1, { queue: id.endsWith("queue") })')
const EXPOSE = "globalThis.controls = { chat, stop: transport.stop }"

const svelte = installed("svelte/compiler")
const vue = installed("vue/compiler-sfc")
const vueFile = `<script setup>${linesOf("vue")}${EXPOSE}</script>
  <template>{{ JSON.stringify({ ...answer, messages: chat.messages.value }) }}</template>`
const SVELTE_STATE = "{JSON.stringify({ ...answer, messages: chat.messages })}"
const svelteFile = `<script>${linesOf("svelte")}${EXPOSE}</script>${SVELTE_STATE}`
const COMPONENTS = {
  react: `${linesOf("react")}
    export default function Page({ id }) {
      const chat = useMyChat(id)
      globalThis.controls = { chat, stop: chat.stop }
      return JSON.stringify({ ...chat, isRunning: chat.status === "streaming" })
    }`,
  vue: vue.compileScript(vue.parse(vueFile).descriptor, { id: "page", inlineTemplate: true }).content,
  svelte: svelte.compile(svelteFile, {}).js.code,
}
const MOUNTS = {
  react: 'import { createRoot } from "react-dom/client"; createRoot(target).render(<Page {...props} />)',
  vue: 'import { createApp } from "vue"; createApp(Page, props).mount(target)',
  svelte: 'import { mount } from "svelte"; mount(Page, { target, props })',
}

/** The SDK's package for Svelte contains runes, which each application compiles. */
function compileRunes(build) {
  build.onLoad({ filter: /\.svelte\.js$/ }, ({ path }) => ({
    contents: svelte.compileModule(readFileSync(path, "utf8"), {}).js.code,
  }))
}

async function scriptOf(name) {
  writeFileSync(join(example, `${name}-page.js`), COMPONENTS[name])
  const contents = `import Page from "./${name}-page.js"
    const target = document.querySelector("main")
    const props = { id: location.pathname.slice(1) }
    ${MOUNTS[name]}`
  const { outputFiles } = await installed("esbuild").build({
    stdin: { contents, loader: "jsx", resolveDir: example },
    plugins: [{ name: "runes", setup: compileRunes }],
    conditions: ["svelte"],
    jsx: "automatic",
    format: "esm",
    bundle: true,
    minify: true,
    write: false,
  })
  return outputFiles[0].text
}

const server = await Program.server().start()
const env = { STREAM_URL: `${server.url}/v1/stream`, DATABASE: ":memory:" }
const app = await new Program([process.execPath, join(example, "server.js")], { env }).start()

const textsOf = (messages) => messages.map(({ parts }) => parts.map(({ text }) => text).join(""))
const stateOf = async (page) => JSON.parse((await page.locator("main").textContent()) || '{"messages":[]}')
const ask = (page, text) => page.evaluate((text) => void controls.chat.sendMessage({ text }), text)
const stored = async (page) =>
  textsOf(await page.evaluate(async () => (await fetch(`/api/chat${location.pathname}`)).json()))

async function shows(page, texts, { isRunning = false } = {}) {
  const look = () => stateOf(page).then((state) => [state.isLoaded, textsOf(state.messages), state.isRunning])
  const expected = [true, texts, isRunning]
  // After a timeout, the assertion shows the difference.
  await eventually("the messages", async () => isDeepStrictEqual(await look(), expected), PATIENCE_MS).catch(async () =>
    assert.deepEqual(await look(), expected),
  )
  assert.deepEqual(page.wrong, [])
}

/** Delays the page's next question until the returned function is called. */
async function hold(page) {
  let release
  const released = new Promise((resolve) => (release = resolve))
  await page.route("**/api/chat", (route) => released.then(() => route.continue()), { times: 1 })
  return release
}

const whole = (tag) => [`${tag} 3 1`, words(tag, 3)]
const half = (tag) => [`${tag} 9 1 pause=2:600000`, words(tag, 2)]

for (const name of Object.keys(COMPONENTS)) {
  let script

  async function device(t, chat) {
    const context = await (await browser()).newContext()
    t.after(() => context.close())
    const body = await (script ??= scriptOf(name))
    await context.route("**/page.js", (route) => route.fulfill({ body, contentType: "text/javascript" }))
    await context.addCookies([{ name: "session", value: name, url: app.url }])
    return open(`${app.url}/${chat}`, { context, expected: /status of 400/ })
  }

  test(`${name} asks, replaces an answer, follows a device, stops, and withdraws a refused question`, async (t) => {
    const laptop = await device(t, "trip")
    await shows(laptop, [])
    await ask(laptop, half("a")[0])
    await shows(laptop, half("a"), { isRunning: true })
    const release = await hold(laptop)
    await Promise.all([laptop.waitForRequest("**/api/chat"), ask(laptop, half("b")[0])])
    if (name === "react") await eventually("the status", async () => (await stateOf(laptop)).status === "submitted")
    release()
    const texts = [...half("a"), ...half("b")]
    await shows(laptop, texts, { isRunning: true })

    const phone = await device(t, "trip")
    await shows(phone, texts, { isRunning: true })
    await phone.evaluate(() => controls.stop())
    for (const page of [laptop, phone]) await shows(page, texts)

    await phone.route("**/api/chat", (route) => route.fulfill({ status: 400, body: "Not allowed." }), { times: 1 })
    await phone.evaluate(() => controls.chat.sendMessage({ text: "my card" }))
    await shows(phone, [...texts, "my card"])
    await ask(phone, whole("c")[0])
    await shows(phone, [...texts, ...whole("c")])
    assert.deepEqual(await stored(phone), [...texts, ...whole("c")])
  })

  // The pinned package for Svelte is older than the queue.
  if (name === "svelte") continue

  test(`in ${name}, a queued question waits for the answer, and a stop pauses the queue`, async (t) => {
    const page = await device(t, "queue")
    await shows(page, [])
    const release = await hold(page)
    for (const [text] of [whole("a"), half("b")]) await ask(page, text)
    release()
    const texts = [...whole("a"), ...half("b")]
    await shows(page, texts, { isRunning: true })
    // The page now follows an answer that it has not started.
    await page.reload()
    await shows(page, texts, { isRunning: true })
    await ask(page, whole("c")[0])
    await page.evaluate(() => controls.stop())
    await shows(page, texts)
    await ask(page, whole("d")[0])
    texts.push(...whole("c"), ...whole("d"))
    await shows(page, texts)
    assert.deepEqual(await stored(page), texts)
  })
}
