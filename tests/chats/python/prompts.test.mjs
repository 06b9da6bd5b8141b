// Holds Python's `to_prompt` to the npm package, and `to_openai` to the rules of providers.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { join } from "node:path"
import { test } from "node:test"
import { toPrompt } from "streamkeeper/prompt"
import { IS_LONG, randomOf } from "../../../sdk/js/test/kit/index.mjs"
import { historyOf } from "../kit/histories.mjs"
import { checkCompletion } from "../kit/strict.mjs"

test("both packages make the same prompt of a random history, and a strict server accepts it", () => {
  const random = randomOf("prompts")
  const { pick } = random
  const cases = Array.from({ length: IS_LONG ? 10_000 : 300 }, () => {
    const { messages } = historyOf({ random, pick })
    // Without its last question, a history is that of a continuation.
    return {
      messages: random(4) ? messages : messages.slice(0, -1),
      budget: pick([1000, random(20)]),
    }
  })
  const program = [join(import.meta.dirname, "prompts.py")]
  const options = { input: JSON.stringify(cases), maxBuffer: 1 << 28 }
  const results = JSON.parse(execFileSync(process.env.STREAMKEEPER_PYTHON, program, options))
  for (const [index, { messages, budget }] of cases.entries()) {
    const { prompt, completion } = results[index]
    assert.deepEqual(prompt, toPrompt(messages, { budget, measure: ({ parts }) => parts.length }))
    assert.doesNotThrow(() => checkCompletion(completion), JSON.stringify(messages))
  }
})
