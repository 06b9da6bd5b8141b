// The decision who owns a name: the shared scenarios, and all interleavings.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { decideClaim, enter, isFinal, learn, start } from "../dist/answers/decide.js"
import { SITUATIONS, explore } from "./interleavings.mjs"

const scenarios = JSON.parse(readFileSync(new URL("../../cases/claims.json", import.meta.url)))
const BLANK = { writer: null, key: null, ending: null, isClosed: false, hasEvent: false }

for (const { name, question, steps } of scenarios) {
  test(name, () => {
    let state = start({ writer: "me", ...question })
    for (const [action, result] of steps) {
      if (action === "enter") {
        state = enter(state, result)
        continue
      }
      assert.equal(decideClaim(state), action)
      const fact = typeof result === "object" ? { ...BLANK, ...result } : result
      if (!isFinal(action)) state = learn(state, action, fact)
    }
  })
}

for (const situation of SITUATIONS) {
  test(`every interleaving is safe: ${situation.join(", ")}`, () => {
    assert.ok(explore(situation) > 1000)
  })
}
