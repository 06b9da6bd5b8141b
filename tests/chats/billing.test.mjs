// Billed usage equals the provider's. The model counts the tokens that it reports, and the bill has
// the `metadata` of `onEnd` once for each run.

import assert from "node:assert/strict"
import { test } from "node:test"
import { IS_LONG, checkCases, eventually } from "../../sdk/js/test/kit/index.mjs"
import { isPost } from "./kit/relay.mjs"
import { app } from "./kit/shared.mjs"
import { ask, becomes, callOf, say } from "./kit/app.mjs"

const usage = (totalTokens, type = "message-metadata") => ({
  type,
  messageMetadata: { usage: { totalTokens } },
})
const tokensOf = ({ metadata }) => metadata?.usage.totalTokens ?? 0
const billOf = (chat) => new Map(chat.model.ends.map((end) => [end.run, tokensOf(end)]))

/** Waits until the run's stream contains a text. */
const isStored = (chat, run, text) =>
  becomes(
    async () => (await (await fetch(`${chat.stream}/runs/${run}`)).text()).includes(text),
    true,
  )

function closeRun(chat, run, body) {
  const headers = { "Content-Type": "text/event-stream", "Stream-Closed": "true" }
  return fetch(`${chat.stream}/runs/${run}`, { method: "POST", headers, body })
}

/** Delays the next append to a chat that contains a text, at most until the test ends. */
function hold(t, chat, text) {
  const held = app.back.hold(chat.path, isPost(text))
  t.after(() => held.release())
  return held
}

/** The events after the usage, and the user's action if the model then waits. */
const ENDINGS = {
  text: { events: () => say("yes") },
  "no content": { events: () => [] },
  failure: { events: () => [{ type: "error", errorText: "Overloaded" }] },
  approval: { events: (id) => callOf(id, { needsApproval: true }) },
  "second approval": { events: (id) => callOf(id, { needsApproval: true }) },
  stop: { events: () => say("half"), interrupt: (chat) => chat.call("stop") },
  deletion: { events: () => say("half"), interrupt: (chat) => chat.call("delete") },
}

async function nextRequest(chat, id, random) {
  const messages = await chat.load()
  if (!messages.length) return ask(id, id)
  const { end: seen, how, reply } = await chat.last()
  const last = messages.at(-1)
  if (last.id !== reply || how === "stopped" || random(4) === 0)
    return random(2) ? ask(id, id) : { kind: "regenerate", seen, id: messages[0].id }
  const answers = last.parts
    .filter(({ state }) => state === "approval-requested")
    .map(({ toolCallId }) => ({ toolCallId, approved: true }))
  return { kind: "continue", seen, id: last.id, answers }
}

test("each run is billed with its own usage", () =>
  checkCases("payer", IS_LONG ? 500 : 6, async ({ name, random, pick, steps }) => {
    const chat = app.chat(name)
    const used = new Map()
    for (let left = 5; left > 0; left--) {
      const id = `n${left}`
      const [kind, { events, interrupt }] = pick(Object.entries(ENDINGS))
      // The provider reports nothing, or the sum after each of its calls.
      const sums = [1 + random(100), 101 + random(900)].slice(0, random(3))
      chat.model.answer = async function* () {
        yield* sums.map((sum) => usage(sum, pick(["message-metadata", "finish"])))
        yield { type: "start" }
        yield* events(id)
        if (interrupt) await new Promise(() => {})
      }
      const request = await nextRequest(chat, id, random)
      steps.push(`${request.kind} with [${sums}] and ${kind}`)
      const { run, detail } = await chat.post(request)
      assert.ok(run, detail)
      used.set(run, sums.at(-1) ?? 0)
      if (interrupt) await isStored(chat, run, "half").then(() => interrupt(chat))
      await becomes(() => billOf(chat), used)

      if (!kind.endsWith("approval") || random(2)) continue
      steps.push("stop of the waiting answer")
      if (random(2)) await chat.call("remove", "unknown")
      assert.equal(await chat.call("stop"), true)
      assert.deepEqual(billOf(chat), used)
    }
    for (const { ending, message } of chat.model.ends) assert.ok(ending !== "lost" || !message)
  }))

test("usage that a stop has overtaken is billed by the writer", async (t) => {
  const chat = app.chat()
  chat.model.answer = async function* () {
    yield* say("half")
    await chat.model.wait()
    yield usage(900)
    await new Promise(() => {})
  }
  const { run } = await chat.post(ask("q", "one"))
  await isStored(chat, run, "half")
  const usageAppend = hold(t, chat, "totalTokens")
  await chat.release()
  await usageAppend.arrival

  // The run is stopped, and the other worker stores its end before the writer can.
  const endAppend = hold(t, chat, `"end":"${run}"`)
  await closeRun(chat, run, ": streamkeeper stopped\n\n")
  usageAppend.release()
  await endAppend.arrival
  await chat.load()
  endAppend.release()
  const summaries = () => chat.model.ends.map((it) => [it.ending, tokensOf(it), it.message.id])
  const { reply } = await chat.last()
  await becomes(
    summaries,
    [0, 900].map((tokens) => ["stopped", tokens, reply]),
  )
})

test("an answer that is too large to be stored is billed", async () => {
  const chat = app.chat()
  const events = [usage(900), ...Array(12).fill({ type: "data-a", data: "x".repeat(100_000) })]
  const { end } = await chat.turn("q", "large", { body: { events } })
  await becomes(() => billOf(chat), new Map([[end, 900]]))
})

for (const verb of ["delete", "erase"]) {
  test(`\`${verb}\` bills a run whose worker has died before storing its end`, async () => {
    const chat = app.chat(`debtor-${verb}`)
    const { run } = await chat.post(ask("q", "one"), { profile: "queue" })
    await closeRun(chat, run, `data: ${JSON.stringify(usage(900))}\n\n`)
    await app.call(verb, [verb === "erase" ? chat.name.slice(0, -1) : chat.name])
    await eventually("`onEnd` is called", () => chat.model.ends.length)
    assert.deepEqual(billOf(chat), new Map([[run, 900]]))
  })
}
