// docs/ai/chats-typescript.md in an empty folder, with a production build of Next.js. It
// installs packages, so it is a long test.

import { execFileSync } from "node:child_process"
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"
import { IS_LONG, Program, newFolder } from "../../../sdk/js/test/kit/index.mjs"
import { launch } from "../kit/browser.mjs"
import { withVariables } from "../kit/app.mjs"

const CLONE = join(import.meta.dirname, "../../..")

function build(cwd) {
  const guide = readFileSync(join(CLONE, "docs/ai/chats-typescript.md"), "utf8")
  const env = { ...process.env, CLONE, NEXT_TELEMETRY_DISABLED: "1" }
  for (const [, file, language, code] of guide.matchAll(
    /(?:`([^`]+\.tsx?)`:\n\n)?```(\w+)\n([^]*?)```/g,
  )) {
    if (file) writeFileSync(join(cwd, file), code)
    if (language === "sh")
      execFileSync("sh", ["-ec", code.replace("npx next start", "")], {
        cwd,
        env,
        encoding: "utf8",
      })
  }
}

async function followGuide(t) {
  const folder = newFolder()
  t.after(() => Program.endAll())
  build(folder)
  const [server, browser] = await Promise.all([Program.server().start(), launch()])
  t.after(() => browser.close())
  const variables = {
    STREAM_URL: `${new URL(server.url).origin}/v1/stream`,
    PACE: 500,
    NEXT_TELEMETRY_DISABLED: 1,
  }
  const start = `cd "$0"; exec node_modules/.bin/next start -H 127.0.0.1 -p 0 > >(sed -u 's/Local: */listening on /')`
  const app = await withVariables(variables, ["bash", "-c", start, folder]).start()

  const context = await browser.newContext()
  context.setDefaultTimeout(120_000)
  const [a, b] = [await context.newPage(), await context.newPage()]
  const bothShow = (text) => Promise.all([a, b].map((page) => page.getByText(text).waitFor()))
  const click = (page, name) => page.getByRole("button", { name }).click()
  const ask = (text) =>
    a
      .getByLabel("Your message")
      .fill(text)
      .then(() => click(a, "Send"))
  for (const page of [a, b]) await page.goto(`${app.url}/first`)
  await bothShow("live, ready")
  await ask("Hello")
  await bothShow("A script")
  await a.reload()
  await bothShow("A script writes this, word by word")
  await click(b, "Stop")
  await bothShow("live, stopped")
  await ask("Send an email")
  await click(b, "Approve")
  await bothShow("at the same moment.")
  await bothShow("live, done")
  await app.kill("SIGTERM")
  await bothShow("reconnecting")
}

if (IS_LONG) test("the guide works in a production build of Next.js", followGuide)
