// apps/minimal in Chromium.

import assert from "node:assert/strict"
import { test } from "node:test"
import { Program } from "../../../sdk/js/test/kit/index.mjs"
import { open } from "../../integrations/browser/kit.mjs"
import { browserRows } from "./browser.mjs"
import { startApplication } from "./kit.mjs"

test("the page says that the server does not answer, and takes no question without its history", async (context) => {
  const server = await Program.server().start()
  const worker = await startApplication({ STREAM_URL: `${server.url}/v1/stream`, START_TIMEOUT: "0.2" })
  const page = await open(worker.url, { expected: /503/ })
  context.after(() => Promise.all([page.context().close(), worker.kill()]))
  await page.getByLabel("Your message").fill("a 1 1")
  await server.kill()
  await page.keyboard.press("Enter")
  await page.getByRole("alert").getByText("Streamkeeper cannot be used (unavailable)").waitFor()
  await page.reload()
  await page.getByRole("alert").getByText("Streamkeeper cannot be used (unavailable)").waitFor()
  assert.equal(await page.getByLabel("Your message").count(), 0)
})

browserRows(startApplication)
