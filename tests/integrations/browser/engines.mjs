// One tab in the engine that STREAMKEEPER_ENGINE names: `chromium` (the default), `firefox` or `webkit`.
// Playwright drives only its own builds of the last two, so Debian's are driven through WebDriver.

import assert from "node:assert/strict"
import { isDeepStrictEqual } from "node:util"
import { Program, freePort, newFolder, patiently } from "../../../sdk/js/test/kit/index.mjs"
import { browser, endBrowser } from "./kit.mjs"

export const ENGINE = process.env.STREAMKEEPER_ENGINE ?? "chromium"

/** Runs a command on a screen of its own. Without `-nolisten unix`, a kill would leave a socket file. */
const WITH_SCREEN = [
  "bash",
  "-c",
  'read -r screen < <(Xvfb -displayfd 1 -screen 0 1280x1000x24 -nolisten tcp -nolisten unix) && DISPLAY=:$screen exec "$@"',
  "bash",
]

const DRIVERS = {
  firefox: {
    command: ["geckodriver"],
    capabilities: { "moz:firefoxOptions": { binary: "/usr/bin/firefox-esr", args: ["-headless"] } },
  },
  webkit: {
    command: [...WITH_SCREEN, "WebKitWebDriver"],
    // Otherwise it looks for D-Bus, and is offline if loopback is the only network.
    env: { NO_AT_BRIDGE: "1", GTK_A11Y: "none", GIO_USE_NETWORK_MONITOR: "base", GIO_USE_PROXY_RESOLVER: "dummy" },
  },
}

async function withWebDriver({ command, capabilities = {}, env }) {
  const port = await freePort()
  const home = newFolder()
  const options = { port, hasChildren: true, env: { ...env, HOME: home, XDG_RUNTIME_DIR: home, TMPDIR: home } }
  const driver = await new Program([...command, `--port=${port}`], options).start()
  async function post(path, body) {
    const headers = { "content-type": "application/json" }
    const response = await fetch(driver.url + path, { method: "POST", headers, body: JSON.stringify(body) })
    const { value } = await response.json()
    assert.ok(response.ok, `${path}: ${JSON.stringify(value)}`)
    return value
  }
  const { sessionId } = await post("/session", { capabilities: { alwaysMatch: capabilities } })
  const session = (path, body = {}) => post(`/session/${sessionId}${path}`, body)
  return {
    open: (url) => session("/url", { url }),
    reload: () => session("/refresh"),
    run: (code, argument = null) =>
      session("/execute/sync", { script: `return (${code})(...arguments)`, args: [argument] }),
    async type(selector, text) {
      const [element] = Object.values(await session("/element", { using: "css selector", value: selector }))
      await session(`/element/${element}/value`, { text: text.replaceAll("\n", "\uE007") })
    },
    // WebDriver cannot take a browser offline, so the test's proxy must. This only tells the page.
    setOffline: (isOffline) =>
      session("/execute/sync", { script: `dispatchEvent(new Event("${isOffline ? "offline" : "online"}"))`, args: [] }),
    end: () => driver.kill(),
  }
}

async function withPlaywright() {
  const page = await (await browser()).newPage()
  return {
    open: (url) => page.goto(url),
    reload: () => page.reload(),
    run: (code, argument) => page.evaluate(code, argument),
    type: (selector, text) => page.locator(selector).pressSequentially(text),
    setOffline: (isOffline) => page.context().setOffline(isOffline),
    end: endBrowser,
  }
}

/** Starts the browser. `run` calls a function in the page, and `type` presses Enter for a line break. */
export async function startTab() {
  const tab = await (ENGINE === "chromium" ? withPlaywright() : withWebDriver(DRIVERS[ENGINE]))
  /** Waits until a function returns this value in the page. */
  async function shows(code, expected, argument) {
    let found
    const holds = async () => isDeepStrictEqual((found = await tab.run(code, argument)), expected)
    await patiently(`${code}`, holds, 60_000).catch((error) => {
      assert.deepEqual(found, expected)
      throw error
    })
  }
  return { ...tab, shows }
}
