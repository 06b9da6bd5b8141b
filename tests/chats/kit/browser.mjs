// Tabs in Chromium, with the actions of controls.mjs.

import assert from "node:assert/strict"
import { existsSync } from "node:fs"
import { build } from "esbuild"
import { has } from "./app.mjs"

/** The same engine without the windows of a browser, which cost more than the pages. */
const SHELL = "/usr/bin/chromium-headless-shell"

export async function launch() {
  // It loads slowly, and a file of long tests may not need it.
  const { chromium } = await import("playwright-core")
  const args = [
    "--disable-gpu",
    "--process-per-site",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
  ]
  return chromium.launch({
    executablePath:
      process.env.STREAMKEEPER_CHROMIUM ?? (existsSync(SHELL) ? SHELL : "/usr/bin/chromium"),
    args,
  })
}

/**
 * Serves the page, and returns the function that opens a tab. All tabs share the connections of one
 * profile.
 */
export async function serveTabs(app, browser) {
  const bundle = {
    absWorkingDir: import.meta.dirname,
    entryPoints: ["page.jsx"],
    jsx: "automatic",
    preserveSymlinks: true,
  }
  const [script] = (await build({ ...bundle, bundle: true, write: false, minifyWhitespace: true }))
    .outputFiles
  app.front.files["/"] = {
    type: "text/html",
    text: '<link rel="icon" href="data:,"><main></main><script src="/page.js"></script>',
  }
  app.front.files["/page.js"] = { type: "text/javascript", text: script.text }
  const context = await browser.newContext()
  context.setDefaultTimeout(120_000)
  // Loading a page costs more than most tests, so pages are used again.
  const spare = []

  return async (t, chat, { manual, ...where } = {}) => {
    const used = spare.pop()
    const page = used ?? (await context.newPage())
    const errors = []
    page.removeAllListeners("pageerror").on("pageerror", (error) => errors.push(error))
    const tab = {}
    t.after(async () => {
      await tab.mount(false)
      spare.push(page)
      assert.deepEqual(errors, [])
    })
    async function show() {
      for (const name of await page.evaluate((settings) => globalThis.show(settings), {
        url: chat.url(where),
        manual,
      }))
        tab[name] = (...args) =>
          page.evaluate(([name, args]) => globalThis.actions[name](...args), [name, args])
      await has(tab, "connection", "live")
    }
    tab.reload = () => page.goto(app.front.url).then(show)
    await (used ? show() : tab.reload())
    return tab
  }
}
