// Random histories pass through `toPrompt` and the AI SDK's real provider packages. Each request must
// follow the rules of its provider.

import assert from "node:assert/strict"
import { test } from "node:test"
import { createAnthropic } from "@ai-sdk/anthropic"
import { createGoogleGenerativeAI } from "@ai-sdk/google"
import { createOpenAI } from "@ai-sdk/openai"
import { convertToModelMessages, generateText } from "ai"
import { toPrompt } from "streamkeeper/prompt"
import { IS_LONG, checkCases } from "../../../sdk/js/test/kit/index.mjs"
import { historyOf } from "../kit/histories.mjs"
import { checkAnthropic, checkCompletion, checkGemini } from "../kit/strict.mjs"

globalThis.AI_SDK_LOG_WARNINGS = false
const COUNT = IS_LONG ? 5000 : 150

/** The `fetch` of each provider. It sends nothing, and returns the request's body as an error. */
const settings = {
  apiKey: "none",
  fetch: (_, { body }) => Promise.reject(Object.assign(new Error("not sent"), { body })),
}

const PROVIDERS = {
  "OpenAI and llama.cpp": {
    model: createOpenAI(settings).chat("gpt-4o"),
    check: ({ messages }) => checkCompletion(messages),
  },
  Anthropic: {
    model: createAnthropic(settings)("claude-sonnet-4-5"),
    check: ({ messages }) => checkAnthropic(messages),
  },
  Gemini: {
    model: createGoogleGenerativeAI(settings)("gemini-2.5-flash"),
    check: ({ contents }) => checkGemini(contents),
  },
}

async function requestOf(model, history) {
  const messages = await convertToModelMessages(history)
  const call = generateText({ model, messages, allowSystemInMessages: true, maxRetries: 0 })
  return call.catch((error) => error.body ?? Promise.reject(error))
}

for (const [name, { model, check }] of Object.entries(PROVIDERS)) {
  test(`the rules of ${name} accept each prompt, which lacks only refused questions`, () =>
    checkCases("history", COUNT, async (chance) => {
      const { messages, wanted, refused } = historyOf(chance)
      chance.steps.push(JSON.stringify(messages))
      const request = await requestOf(model, toPrompt(messages))
      check(JSON.parse(request))
      const received = [...wanted, ...refused].filter((text) => request.includes(text))
      assert.deepEqual(received, wanted)
    }))

  test(`the rules of ${name} refuse histories without toPrompt`, () =>
    assert.rejects(
      checkCases("history", 20, async (chance) => {
        const request = await requestOf(model, historyOf(chance).messages).catch(() => undefined)
        if (request) check(JSON.parse(request))
      }),
      /cases break/,
    ))
}

test("a budget leaves the instructions and a valid end of the whole prompt", () =>
  checkCases("budget", COUNT, async (chance) => {
    const { messages } = historyOf(chance)
    const budget = chance.random(20)
    const measure = ({ parts }) => parts.length
    const whole = toPrompt(messages)
    const prompt = toPrompt(messages, { budget, measure })
    chance.steps.push(JSON.stringify({ budget, messages }))
    const { model, check } = PROVIDERS["OpenAI and llama.cpp"]
    check(JSON.parse(await requestOf(model, prompt)))

    const partsOf = (list) => list.flatMap(({ parts }) => parts)
    const instructions = whole.filter(({ role }) => role === "system")
    assert.deepEqual(prompt.slice(0, instructions.length), instructions)
    const kept = partsOf(prompt.slice(instructions.length))
    assert.deepEqual(kept, partsOf(whole).slice(-kept.length))
    const [newest] = toPrompt(messages.slice(-1))
    assert.ok(kept.length >= newest.parts.length)
    assert.ok(partsOf(prompt).length <= budget || kept.length === newest.parts.length)
    if (partsOf(whole).length <= budget) assert.deepEqual(prompt, whole)
  }))
