// The body of a response: the order of its pieces, and the pause for a slow client.

import assert from "node:assert/strict"
import { test } from "node:test"
import { setImmediate as nextTurn } from "node:timers/promises"
import { Outlet } from "../dist/answers/outlet.js"

const LARGE = "x".repeat(40_000)

test("a writer waits each time that its client falls behind, until the client has read all", async () => {
  const outlet = new Outlet()
  const reader = outlet.body.getReader()
  for (let round = 0; round < 3; round++) {
    for (let piece = 0; piece < 5; piece++) {
      const read = reader.read()
      assert.equal(outlet.write(LARGE), undefined)
      await read
    }
    assert.equal(outlet.write(LARGE), undefined)
    let isDrained = false
    outlet.write(LARGE).then(() => (isDrained = true))
    await reader.read()
    await nextTurn()
    assert.equal(isDrained, false)
    await reader.read()
    const waiting = reader.read()
    await nextTurn()
    assert.equal(isDrained, true)
    outlet.write("x")
    await waiting
  }
})

test("collected text precedes later text, and the end of the body", async () => {
  const outlet = new Outlet()
  outlet.writeSoon("1")
  outlet.write("2")
  outlet.writeSoon("3")
  outlet.close()
  outlet.writeSoon("4")
  assert.equal(await new Response(outlet.body).text(), "123")
})

test("collected text arrives before the body breaks", async () => {
  const outlet = new Outlet({ hasStrings: true })
  const reader = outlet.body.getReader()
  outlet.writeSoon("1")
  outlet.fail(new Error("broken"))
  assert.equal((await reader.read()).value, "1")
  await assert.rejects(reader.read(), /broken/)
})

test("collected text reports a slow client, even if the event loop does not turn", () => {
  const outlet = new Outlet()
  assert.equal(outlet.writeSoon(LARGE), undefined)
  assert.ok(outlet.writeSoon(LARGE) instanceof Promise)
  assert.equal(outlet.queued, 2 * LARGE.length)
  assert.ok(outlet.writeSoon("x") instanceof Promise)
})
