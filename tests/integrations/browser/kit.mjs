// What the browser tests share: streams, a browser that reports what is wrong, screenshots.

import { existsSync, mkdirSync, readFileSync } from "node:fs"
import { createRequire } from "node:module"
import { dirname, join } from "node:path"
import { fileURLToPath } from "node:url"
import assert from "node:assert/strict"
import { chromium } from "playwright-core"
import { IS_LONG, Program, patiently } from "../../../sdk/js/test/kit/index.mjs"

const here = dirname(fileURLToPath(import.meta.url))
const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8")

/** Set to a folder to keep the screenshots. */
const images = process.env.STREAMKEEPER_SCREENSHOTS

/** Starts a server with an observer, whose URL is `admin`. */
export async function withObserver(...flags) {
  const server = await Program.server("--admin-listen", "127.0.0.1:0", ...flags).start()
  return Object.assign(server, { admin: await server.says(/operators at (http:\S+)/) })
}

/** A stream of a server, by the protocol. */
export class Stream {
  constructor(server, name) {
    this.url = `${server.url}/v1/stream/${name}`
    this.page = `${server.url}/streams/${name}`
  }

  async create(type, body) {
    this.type = type
    return this.#send("PUT", { "content-type": type }, body)
  }

  async append(body) {
    return this.#send("POST", { "content-type": this.type }, body)
  }

  async close() {
    return this.#send("POST", { "stream-closed": "true" })
  }

  /** All of it, as bytes. */
  async read() {
    const pieces = []
    for (let offset = "-1"; ; ) {
      const response = await fetch(`${this.url}?offset=${offset}`)
      assert.equal(response.status, 200)
      pieces.push(Buffer.from(await response.arrayBuffer()))
      offset = response.headers.get("stream-next-offset")
      if (response.headers.get("stream-up-to-date")) return Buffer.concat(pieces)
    }
  }

  async #send(method, headers, body) {
    const response = await fetch(this.url, { method, headers, body })
    assert.ok(response.ok, `${method} ${this.url}: ${response.status} ${await response.text()}`)
    return response
  }
}

/** A browser looks for servers of its makers when it starts; here it finds none. */
const ONLY_THIS_MACHINE = "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1"

/** The shell has no windows, which saves about half of the processor time. */
const INSTALLED = ["/usr/bin/chromium-headless-shell", "/usr/bin/chromium"].find(existsSync)

let running
/** One browser for the file. */
export async function browser() {
  const executablePath = process.env.STREAMKEEPER_CHROMIUM ?? INSTALLED
  running ??= chromium.launch({ executablePath, args: ["--disable-gpu", ONLY_THIS_MACHINE] })
  return running
}

export async function endBrowser() {
  await (await running)?.close()
}

/** Closes all pages, which would keep refreshing during later tests. */
export async function closePages() {
  for (const context of (await running)?.contexts() ?? []) await context.close()
}

/** A page that remembers everything that is wrong. `expected` matches what a test provokes. */
export async function open(url, { expected = /^$/, context, ...options } = {}) {
  context ??= await (await browser()).newContext({ viewport: { width: 1100, height: 800 }, ...options })
  const page = await context.newPage()
  page.wrong = []
  const origin = new URL(url).origin
  const note = (what) => expected.test(what) || page.wrong.push(what)
  page.on("console", (message) => message.type() === "error" && note(`console: ${message.text()}`))
  page.on("pageerror", (error) => note(`error: ${error.stack}`))
  page.on("request", (request) => {
    const to = new URL(request.url())
    if (to.protocol !== "data:" && to.origin !== origin) note(`another host: ${request.url()}`)
  })
  await page.addInitScript(() => {
    document.addEventListener("securitypolicyviolation", (event) =>
      console.error(`CSP: ${event.violatedDirective} ${event.blockedURI}`),
    )
    // For so many milliseconds the page did not react.
    window.longestTask = 0
    new PerformanceObserver((tasks) => {
      for (const { duration } of tasks.getEntries()) window.longestTask = Math.max(window.longestTask, duration)
    }).observe({ type: "longtask", buffered: true })
  })
  await page.goto(url)
  return page
}

/** Hides or shows a tab. A headless browser shows all of them. */
export const setHidden = (page, isHidden) =>
  page.evaluate((value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true })
    document.dispatchEvent(new Event("visibilitychange"))
  }, isHidden)

/** Makes a page of the observer refresh itself now, and waits until it has new content. */
export async function refreshed(page) {
  const old = await page.locator("#live > *").first().elementHandle()
  await setHidden(page, false)
  await page.waitForFunction((old) => !old.isConnected, old)
}

/** Fails with everything that the page has complained about, or that axe finds. */
export async function sound(page) {
  assert.deepEqual(page.wrong, [])
  if (await page.evaluate(() => !window.axe)) await page.evaluate(axe)
  // Later rows of a table have the markup of the first ones.
  const scope = { exclude: IS_LONG ? [] : ["tbody tr:nth-child(n+16)"] }
  const violations = async (scope) => (await window.axe.run(scope, { resultTypes: ["violations"] })).violations
  const found = await page.evaluate(violations, scope)
  const serious = found.filter(({ impact }) => ["serious", "critical"].includes(impact))
  const text = serious.map(({ id, nodes }) => `${id}: ${nodes.map((node) => node.html).join("\n  ")}`)
  assert.deepEqual(text, [], await page.title())
}

/** A laptop and a phone. Long tests and screenshots try each in both schemes. */
const SIZES = [
  { width: 1280, height: 800, scheme: "light" },
  { width: 390, height: 844, scheme: "dark" },
]

/** Light and dark, on a laptop and on a phone: sound in each, and kept as pictures if that is asked for. */
export async function everyLook(page, name) {
  const before = page.viewportSize()
  for (const { scheme, ...size } of SIZES) {
    await page.setViewportSize(size)
    for (const colorScheme of images || IS_LONG ? ["light", "dark"] : [scheme]) {
      await page.emulateMedia({ colorScheme, reducedMotion: "reduce" })
      await sound(page)
      if (!images) continue
      mkdirSync(images, { recursive: true })
      await page.screenshot({ path: join(images, `${name}-${colorScheme}-${size.width}.png`) })
    }
    const cut = await page.evaluate(() => {
      const { clientWidth, scrollWidth } = document.documentElement
      const parts = [...document.querySelectorAll(".scroll")].filter((part) => part.scrollWidth > part.clientWidth + 1)
      return [...parts.map((part) => part.getAttribute("aria-label")), ...(scrollWidth > clientWidth ? ["page"] : [])]
    })
    assert.deepEqual(cut, [], `${name} is wider than ${size.width} px`)
  }
  await page.setViewportSize(before)
}

/** Waits until a question about the page has the answer; says what it last was. */
export async function until(page, what, ask, expected) {
  let last
  const holds = async () => (last = await ask().catch((error) => error)) === expected
  await patiently(what, holds, 30_000).catch((error) => {
    const found = `expected ${String(expected).slice(-300)}, got ${String(last).slice(-300)}`
    assert.fail(`${error.message}: ${found}\n${page.wrong.join("\n")}`)
  })
}

export { here }
