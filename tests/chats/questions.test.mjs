// An outage, a stop, a second question or a repetition, just before and just after each request of
// `keep`. The other requests of the question continue meanwhile, so parallel ones arrive in each
// order. kit/traffic.mjs selects the cases. The long form prints the outcomes that it has seen.

import assert from "node:assert/strict"
import { buffer } from "node:stream/consumers"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { IS_LONG, Program, SEED, eventually, failuresOf } from "../../sdk/js/test/kit/index.mjs"
import { becomes } from "./kit/app.mjs"
import { answered, keep, resume, running, words } from "./kit/kept.mjs"
import { ONLY, WatchedApp, sampleOf } from "./kit/traffic.mjs"

/** Only a failing case waits that long. */
const TIMEOUT_MS = 20_000
const OUTAGE_MS = 300
/** Longest time for which a request is held. The other party may be waiting for that request. */
const HOLD_MS = 700

const STARTS = {
  "a free name": () => {},
  "a finished answer": answered,
  "a running answer": running,
}
const OPTIONS = {
  "no option": {},
  "a key": { key: "k" },
  join: { join: true },
  "a hook": { hook: true },
}
const MODELS = { "a short answer": words("one", "two"), "a long answer": words("one", null, "two") }

const app = await new WatchedApp().start({})

const stored = async (chat) => (await fetch(chat.stream)).text()
const callsOf = (chat) => chat.model.calls.filter(({ body }) => body.raw[0].includes("one")).length

/** Resolves with the words of a client, and lets every model finish meanwhile. */
async function finished(chat, client) {
  let result
  client.done.then((text) => (result = { text }))
  const release = () => chat.model.waiting.splice(0).forEach((resolve) => resolve())
  await eventually("the response ends", () => (release(), result), TIMEOUT_MS)
  return result.text
}

/**
 * Each `act` runs at the chosen moment. `judge` receives its result, the first client, and whether
 * the model had been called before. It returns the outcome.
 */
const EVENTS = {
  "an outage": {
    act({ fault }) {
      fault.then = (_, worker) => worker === 0 && "drop"
      return sleep(OUTAGE_MS).then(() => delete fault.then)
    },
    isLost: true,
    async judge({ chat, first }) {
      const texts = [await finished(chat, first), await resume(chat, 1).done]
      assert.deepEqual([texts, callsOf(chat)], [["one two", "one two"], 1])
      return "done"
    },
  },
  "a stop": {
    async act({ chat }) {
      await app.call("answers.stop", [chat.name])
      return stored(chat)
    },
    async judge({ chat, first, wasAsked, result, isLong }) {
      // The model of a long answer waits, so only the stop can end it.
      if (wasAsked && isLong) await Promise.race([first.done, sleep(TIMEOUT_MS)])
      const text = await finished(chat, first)
      const later = await resume(chat, 1).done
      assert.match(
        text,
        wasAsked && isLong ? /^(one )?\[stopped\]$/ : /^(one )?(two ?)?(\[stopped\])?$/,
      )
      if (text !== "one two") assert.match(text, /\[stopped\]$/)
      assert.equal(later, text, "a reload differs")
      if (wasAsked && !result.includes("data: one"))
        assert.equal(text, "[stopped]", "text was stored after the stop")
      if (wasAsked && !result.includes("data: two"))
        assert.notEqual(text, "one two", "the stop was lost")
      return text
    },
  },
  "a second question": {
    act({ chat, options, fault }) {
      fault.then = ({ method }, worker) =>
        void (fault.hasSecondDeleted ||= worker === 1 && method === "DELETE")
      const other = { ...options, key: options.key && "other", join: false }
      return keep(chat, 1, { ...other, body: words("three") }).done
    },
    async judge({ chat, first, wasAsked, acted, options, fault, prepare }) {
      const texts = [await finished(chat, first), await acted]
      const later = await resume(chat, 1).done
      assert.match(
        texts[0],
        options.join ? /^(one two|three|.*\[replaced\])$/ : /^(one two|.*\[replaced\])$/,
      )
      assert.match(texts[1], /^(three|.*\[replaced\])$/)
      assert.ok(["one two", "three"].includes(later), `no whole answer remains: ${later}`)
      assert.ok(texts.includes(later), "the remaining answer has not reached its client")
      // The name is free for a moment while a question takes it. A newer one that comes just then
      // finds nothing to replace, and cannot show that it is newer.
      const hasFoundGap = prepare !== STARTS["a free name"] && !fault.hasSecondDeleted
      if (wasAsked && !hasFoundGap) assert.equal(later, "three", "the older question has won")
      assert.ok(callsOf(chat) <= 1, "the model has run twice")
      return `${texts.join(", ")}, then ${later}`
    },
  },
  "a repetition": {
    applies: (options) => options.key,
    act: ({ chat, options, body }) => keep(chat, 1, { ...options, body }).done,
    async judge({ chat, first, acted }) {
      const texts = [await finished(chat, first), await finished(chat, { done: acted })]
      assert.deepEqual([texts, callsOf(chat)], [["one two", "one two"], 1])
      return "one call"
    },
  },
}

/** Passes a request on, with `pause` before it or before its response. */
const pausing = (isAfter, isLost, pause) => async (request, response) => {
  const paused = isAfter ? undefined : pause()
  if (!isLost) await paused
  if (isLost && !isAfter) return request.cut()
  const reply = await request.forward()
  const body = await buffer(reply)
  if (isAfter && isLost) return (pause(), request.cut())
  if (isAfter) await pause()
  response.writeHead(reply.statusCode, reply.headers).end(body)
}

const outcomes = new Set()
let misses = 0

async function check({ situation, key, isAfter, event }) {
  const { act, judge, isLost } = EVENTS[event]
  const chat = app.ownChat()
  await situation.prepare(chat)
  const facts = { ...situation, chat, fault: {} }
  facts.fault.once = pausing(isAfter, isLost, async () => {
    facts.wasAsked = callsOf(chat) > 0
    facts.acted = act(facts)
    await Promise.race([facts.acted, sleep(HOLD_MS)])
  })
  const traffic = app.watch(chat, key, facts.fault)
  const first = keep(chat, 0, { ...situation.options, body: situation.body })
  await eventually("the first word", () => "acted" in facts || first.text.includes("data: one"))
  // The request may follow that word, or not occur at all.
  const deadline = performance.now() + HOLD_MS
  await eventually("the request", () => "acted" in facts || performance.now() > deadline)
  if (!facts.acted) {
    traffic.isHit = true
    misses++
    return finished(chat, first)
  }
  const result = event === "a stop" ? await facts.acted : undefined
  const outcome = await judge({ ...facts, first, result })
  outcomes.add(`${situation.name}, ${event}: ${outcome}`)
  await becomes(async () => (await chat.streams()).includes(".next"), false, 5000)
}

async function casesOf(situation) {
  const chat = app.ownChat()
  await situation.prepare(chat)
  const traffic = app.watch(chat)
  const first = keep(chat, 0, { ...situation.options, body: situation.body })
  await first.sees("data: one")
  if (!situation.isLong) await first.done
  await traffic.quiet(100)
  const keys = [...traffic.keys]
  assert.equal(await finished(chat, first), "one two")
  const events = Object.keys(EVENTS).filter(
    (it) => !EVENTS[it].applies || EVENTS[it].applies(situation.options),
  )
  return keys.flatMap((key) =>
    events.flatMap((event) =>
      [false, true].map((isAfter) => {
        const name = `${situation.name}: ${event} ${isAfter ? "after" : "before"} ${key}`
        return { name, situation, key, isAfter, event }
      }),
    ),
  )
}

const situations = Object.entries(STARTS).flatMap(([start, prepare]) =>
  Object.entries(OPTIONS).flatMap(([option, options]) =>
    Object.entries(MODELS).map(([model, body]) => {
      const name = `${start}, ${option}, ${model}`
      return { name, prepare, options, body, isLong: body.raw.includes(null) }
    }),
  ),
)
// With `join`, a question follows a running answer, and calls no model.
const asking = situations.filter(({ prepare, options }) => !(options.join && prepare === running))
const all = (await Promise.all(asking.map(casesOf))).flat()
const cases = sampleOf(all, 60)
const failures = await failuresOf(cases, 16, check)
await Program.endAll()

test(`${cases.length} of ${all.length} events during a question break no rule (seed ${SEED})`, (t) => {
  t.diagnostic(`${misses} cases have not met their request`)
  if (IS_LONG) for (const outcome of [...outcomes].sort()) t.diagnostic(outcome)
  assert.equal(failures.length, 0, `${failures.length} break:\n${failures.sort().join("\n")}`)
  assert.ok(all.length > 500, "too few requests were recorded")
  assert.ok(cases.length > 0, "no case is selected")
  assert.ok(ONLY || misses < cases.length / 2, "too few events took place")
})
