// `resumableFetch` is never worse than `fetch`. Each generated history runs with both, against both
// packages, with the default times on a simulated clock.
//
// STREAMKEEPER_HISTORIES is their number, and STREAMKEEPER_SEED selects them. STREAMKEEPER_HISTORY
// names some, to print them. STREAMKEEPER_CLIENT_SDK and STREAMKEEPER_BACKEND_SDK name the folder `sdk` of
// another version.

import assert from "node:assert/strict"
import { test } from "node:test"
import { IS_LONG, SEED } from "../../../sdk/js/test/kit/index.mjs"
import { Python, javascript } from "./backends.mjs"
import { install, simulate } from "./clock.mjs"
import { generate, play } from "./history.mjs"

const { STREAMKEEPER_HISTORY } = process.env
const COUNT = Number(process.env.STREAMKEEPER_HISTORIES ?? (IS_LONG ? 5000 : 150))
const AT_ONCE = 500

/** The default `deadAfter`, and the time for a reader to act on it. */
const NOTICED_MS = 20_000 + 6000

/** The longest wait for the check of an end, and the time that a reader may lag behind the writer. */
const CHECKED_MS = 2000 + 1000

/** The time for a question to reach its worker, and for a token to be stored. */
const STORED_MS = 500

const tokensOf = (page) => page.text.match(/<[^<>]*>/g) ?? []
const lastEventsOf = (page) => page.text.match(/"type":"(abort|error)"|"own":/g) ?? []
const isToldOfFailure = (page) => Boolean(page.error) || lastEventsOf(page).length > 0
const isWhole = (page) => page.network.links[0]?.hasEndedWell && !isToldOfFailure(page)
const UNFINISHED = { events: /(?<=^|\n\r?\n)(?![^]*\n\r?\n)[^]*$/, lines: /[^\n]*$/ }

/** Whether a body that may be whole has ended normally, and a fault has hit the one check of its end. */
function hasFailedCheck({ events }, { network, text }) {
  const [last, previous] = network.links.filter(({ respondedAt }) => respondedAt < Infinity).reverse()
  if (!last?.hasClosed || !(events.length || network.hasRefused)) return false
  const isStillCut = previous?.releasedAt < last.respondedAt && !last.hasText
  // An earlier retry may be due in the same tick as the check.
  const checks = new Set(network.requests.filter((time) => time >= last.releasedAt))
  return checks.size === 1 && !isStillCut && !/\{[^{}]*$/.test(text)
}

/** The number of tokens that the model has written in good time before the answer was ended. */
function countBeforeEnd({ steps, delayMs, events, fate }) {
  const { at } = events.find(({ does }) => does === fate)
  let time = delayMs + STORED_MS
  let count = 0
  for (const step of steps) {
    if (typeof step === "number") time += step
    else if (step.includes("<") && time < at) count++
  }
  return count
}

/** Each rule receives the history and both pages. It returns false if it is broken. */
const RULES = {
  "the page receives each token once, and nothing foreign": ({ tokens }, ours) =>
    tokensOf(ours).every((token, number) => token === tokens[number]) &&
    !/\ufffd|^: streamkeeper (unstored|body)/m.test(ours.text),

  "the page receives all that it would with fetch"(history, ours, plain) {
    const { kind, fate, events, options } = history
    // A continuation may report the end of an answer while its last tokens are in a stalled connection.
    if (fate !== "done" && fate !== "throw" && events.some(({ does }) => does === "stall")) return true
    // Parsers drop the unfinished unit at the end of a body that was cut.
    const text = isWhole(plain) || kind === "text" ? plain.text : plain.text.replace(UNFINISHED[kind], "")
    // Only the first connection runs ahead. Its replacement lacks the tokens that are never stored.
    const isReplaced = ours.network.links[0]?.releasedAt === ours.network.links[1]?.respondedAt
    const stored =
      options.runAhead && isReplaced && fate !== "done" && fate !== "throw" ? countBeforeEnd(history) : Infinity
    return tokensOf(ours).length >= Math.min(tokensOf({ text }).length, stored)
  },

  "an answer that is complete with fetch has no error"({ events }, ours, plain) {
    // A continuation may find the answer replaced while its end is in a stalled connection.
    if (ours.error?.code === "replaced" && events.some(({ does }) => does === "stall")) return true
    return !isWhole(plain) || !isToldOfFailure(ours)
  },

  "an answer that is complete with fetch ends as soon, after at most one check"({ events }, ours, plain) {
    if (!isWhole(plain) || events.some(({ does }) => does === "stall")) return true
    const checks = ours.network.requests.filter((time) => time > plain.network.links[0].releasedAt)
    return ours.endedAt <= plain.endedAt + CHECKED_MS && checks.length <= 1
  },

  // Over HTTP/1.1, a browser has only six connections to the application.
  "the page never holds two responses": (_, { network: { links } }) =>
    links.every((older, number) =>
      links.slice(number + 1).every((newer) => Math.min(older.releasedAt, newer.releasedAt) <= newer.respondedAt),
    ),

  "the answer ends, and leaves no connection": (_, ours) => Boolean(ours.endedAt) && !ours.openLinks,

  "the page receives at most one error"({ kind, options, omitsRequest, events, proxy }, ours) {
    // The package cannot mark these last events, so a broken connection may repeat them.
    const isUnmarked = kind === "events" ? options.exact && omitsRequest : options.lastEvent
    if (isUnmarked && (events.length > 1 || proxy.idleMs)) return true
    const count = lastEventsOf(ours).length
    // An incomplete body of NDJSON has a last line, and then breaks.
    // So does an exact body that may be text, because it has had no event yet.
    const mayBreak = kind !== "events" || !tokensOf(ours).length
    return count + Boolean(ours.error && !mayBreak) <= 1
  },

  "half an answer never looks complete"({ kind, tokens, fate, options, events, proxy, omitsRequest }, ours, plain) {
    // An exact body cannot show its end. If it cannot be checked either, it counts as with fetch.
    const isGone = fate === "replace" && (events.length > 1 || proxy.idleMs || (kind === "text" && !plain.error))
    if ((options.exact || omitsRequest) && (hasFailedCheck({ events }, ours) || isGone)) return true
    // The check takes text that was never stored for the application's last event: see sdk/FORMAT.md.
    const mayHaveUnstored = options.runAhead && fate !== "done" && fate !== "throw"
    const isCutLikePlain = !plain.error && !plain.network.links[0]?.hasEndedWell && ours.text === plain.text
    if (options.exact && options.lastEvent && mayHaveUnstored && isCutLikePlain && ours.network.requests.length === 2)
      return true
    return isToldOfFailure(ours) || (fate !== "throw" && tokensOf(ours).length === tokens.length)
  },

  "if the resume route can be reached, the page receives all stored text"({ tokens, fate, events }, ours) {
    if (!ours.hasResponse || ours.network.hasRefused || (fate !== "done" && fate !== "throw")) return true
    if (hasFailedCheck({ events }, ours)) return true
    return tokensOf(ours).length === tokens.length && isToldOfFailure(ours) === (fate === "throw")
  },

  "an exact answer has the application's bytes"({ options, fate, steps, events }, ours) {
    if (!options.exact || options.keepAlive || fate !== "done" || ours.error || hasFailedCheck({ events }, ours))
      return true
    return ours.text === steps.filter((step) => typeof step === "string").join("")
  },

  "a dead worker is noticed in time"({ events }, ours) {
    const kill = events.find(({ does }) => does === "kill")
    if (!kill || ours.network.hasRefused || events.some(({ does }) => does === "stall")) return true
    return ours.endedAt <= kill.at + NOTICED_MS
  },

  "the AI SDK can recover from a connection that is lost"({ kind }, { error }) {
    const endings = ["stopped", "failed", "interrupted", ...(kind === "events" ? [] : ["replaced"])]
    if (!error || endings.includes(error.code)) return true
    return error instanceof TypeError && /fetch|network/i.test(error.message)
  },

  "a replaced answer is not reported as lost": (_, ours) =>
    ours.error?.code !== "lost" && !ours.text.includes("deleted"),

  "a healthy, steady answer takes one more request only if it is exact"(
    { events, steps, proxy, options, omitsRequest, fate },
    ours,
  ) {
    if (events.length || proxy.idleMs || fate !== "done" || steps.some((step) => step > 2000)) return true
    return ours.network.requests.length <= (options.exact || omitsRequest ? 2 : 1)
  },
}

function describePage({ text, error, endedAt, network }) {
  return { text, error: error && `${error.code}: ${error.message}`, endedAt, requests: network.requests }
}

test(`resumableFetch is never worse than fetch, seed ${SEED}`, async (context) => {
  const python = new Python()
  context.after(() => python.end())
  install()
  // Each abort creates an error, and its trace would take much of the time.
  Error.stackTraceLimit = STREAMKEEPER_HISTORY ? 10 : 0
  const first = 100_000 * (SEED % 10_000)
  const seeds = STREAMKEEPER_HISTORY
    ? STREAMKEEPER_HISTORY.split(",").map(Number)
    : Array.from({ length: COUNT }, (_, number) => first + number)
  const broken = {}
  const total = { histories: 0, requests: 0, rescued: 0 }

  async function compareAll() {
    while (seeds.length) {
      const history = generate(seeds.shift())
      const [ours, plain] = await Promise.all(
        [true, false].map((isResumable) => play(history, { javascript, python }, isResumable)),
      )
      for (const [rule, holds] of Object.entries(RULES))
        if (!holds(history, ours, plain)) (broken[rule] ??= []).push(history.seed)
      if (STREAMKEEPER_HISTORY)
        context.diagnostic(JSON.stringify({ history, ours: describePage(ours), plain: describePage(plain) }))
      total.histories++
      total.requests += ours.network.requests.length
      total.rescued += tokensOf(ours).length > tokensOf(plain).length
    }
  }
  await simulate(Promise.all(Array.from({ length: AT_ONCE }, compareAll)), python)
  context.diagnostic(JSON.stringify(total))
  assert.deepEqual(
    Object.entries(broken).map(([rule, found]) => `${rule}: ${found.length}, such as ${found.slice(0, 6).join(" ")}`),
    [],
  )
})
