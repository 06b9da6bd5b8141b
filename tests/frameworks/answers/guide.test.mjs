// The files of docs/answers-typescript.md work outside the checkout, with the package as `npm pack` makes it.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { dirname, join } from "node:path"
import { test } from "node:test"
import { Program } from "../../browser/kit.mjs"
import { Chat, example } from "./kit.mjs"

const root = join(import.meta.dirname, "../../..")
const guide = readFileSync(join(root, "docs/answers-typescript.md"), "utf8")
const files = [...guide.matchAll(/^`(\w+\.jsx?)` .*\n\n```jsx?\n([^]*?)^```$/gm)].map(([, name, text]) => [name, text])
const packages = [.../^npm install \S+ (.*)$/m.exec(guide)[1].matchAll(/(\S+)@(\S+)/g)].map(([, name, version]) => [name, version])

test("the guide has the files and the packages of the example, and its routes take 20 lines", () => {
  assert.deepEqual(files.map(([name]) => name), ["chat.js", "model.js", "page.jsx", "server.js"])
  for (const [name, text] of files) assert.equal(text, readFileSync(join(example, name), "utf8"), name)
  assert.ok(files[0][1].trimEnd().split("\n").length <= 20)
  for (const [name, version] of packages) {
    const installed = JSON.parse(readFileSync(join(example, "../node_modules", name, "package.json"), "utf8"))
    assert.ok(`${installed.version}.`.startsWith(`${version}.`), `${name} is ${installed.version}`)
  }
})

test("no document shows a streamed request whose body Node.js would keep for a redirect", () => {
  const docs = join(root, "docs")
  const pages = readdirSync(docs).filter((name) => name.endsWith(".md"))
  const calls = pages.flatMap((name) => readFileSync(join(docs, name), "utf8").match(/fetch\(.*duplex.*/g) ?? [])
  assert.ok(calls.length)
  for (const call of calls) assert.match(call, /redirect: "error"/)
})

test("the chat of the guide answers in an empty folder", async (context) => {
  const folder = mkdtempSync(join(tmpdir(), "streamkeeper-guide-"))
  context.after(() => Program.endAll().then(() => rmSync(folder, { recursive: true })))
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
  for (const [name, text] of files) writeFileSync(join(folder, name), text)

  const server = await Program.server().start()
  const variables = [`STREAM_URL=${server.url}/v1/stream`, "PORT=0", "PACE=1"]
  const worker = await new Program(() => ["env", [...variables, process.execPath, join(folder, "server.js")]]).start()
  assert.equal((await fetch(`${worker.url}/page.js`)).status, 200)
  const chat = new Chat()
  const [end, text] = await chat.ask(worker, "Hello").result()
  assert.match(`${end}: ${text}`, /^finished: A script writes this.* for every tab\.$/)
  assert.deepEqual(await chat.resume(worker).result(), [end, text])
  assert.deepEqual(await chat.history(worker), ["Hello", text])
})
