// The page of an example in Chromium, on a network that fails during the answer.

import assert from "node:assert/strict"
import { connect, createServer } from "node:net"
import { describe, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { IS_LONG, eventually, listen } from "../../../sdk/js/test/kit/index.mjs"
import { open } from "../../integrations/browser/kit.mjs"

/** A relay to a worker. `cut` breaks its connections, and `mute` silences that of the question. */
export async function network(context, worker) {
  const sockets = new Set()
  const relay = { isDown: false, questions: 0 }
  let asking = []
  const server = createServer((socket) => {
    if (relay.isDown) return socket.destroy()
    const upstream = connect(new URL(worker.url).port, "127.0.0.1")
    for (const each of [socket, upstream]) sockets.add(each.on("error", () => {}))
    socket.on("data", (bytes) => {
      if (!String(bytes).startsWith("POST /api/chat ")) return
      relay.questions++
      asking = [socket, upstream]
    })
    socket.pipe(upstream).pipe(socket)
  })
  relay.url = `http://127.0.0.1:${await listen(server)}`
  relay.cut = () => sockets.forEach((socket) => socket.destroy())
  relay.mute = () => asking.forEach((socket) => socket.unpipe())
  context.after(() => (server.close(), relay.cut()))
  return relay
}

export const offline = (seconds) => async (page, relay) => {
  relay.isDown = true
  relay.cut()
  await page.context().setOffline(true)
  await sleep(1000 * seconds)
  relay.isDown = false
  await page.context().setOffline(false)
}

const FAULTS = {
  "1.5 s offline": offline(1.5),
  ...(IS_LONG && { "30 s offline": offline(30) }),
  async "a connection that falls silent"(page, relay) {
    relay.mute()
    // The short form does not wait 15 s for the page to notice.
    if (!IS_LONG) await page.evaluate(() => dispatchEvent(new Event("online")))
  },
}

/** Declares the tests. `start()` returns a worker of an example, whose answer is `whole`. */
export function outageRows(start, whole) {
  describe("a page on a network that fails", { concurrency: true }, () => {
    let started
    for (const [name, fault] of Object.entries(FAULTS)) {
      test(`shows all text once after ${name}`, async (context) => {
        const relay = await network(context, await (started ??= start()))
        const page = await open(relay.url, { expected: /net::ERR_/ })
        context.after(() => page.context().close())
        await page.getByLabel("Your message").fill("Hello")
        await page.keyboard.press("Enter")
        await page.getByText(/^A script/).waitFor()
        await fault(page, relay)
        const answer = () => page.locator(".assistant").textContent()
        await eventually("the last word", async () => (await answer()).includes("every tab."), 120_000)
        assert.equal((await answer()).trim(), whole)
        assert.deepEqual([await page.getByRole("alert").textContent(), page.wrong, relay.questions], ["", [], 1])
      })
    }
  })
}
