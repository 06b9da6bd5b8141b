// Generates a history from a seed, and plays it for one page.

import { readFileSync } from "node:fs"
import { join } from "node:path"
import { randomOf } from "../../../sdk/js/test/kit/index.mjs"
import { compile } from "../devices/modules.mjs"
import { now, sleep } from "./clock.mjs"
import { Network } from "./network.mjs"
import { killed } from "./store.mjs"

const SDK = process.env.STREAMKEEPER_CLIENT_SDK ?? join(import.meta.dirname, "../../../sdk")
const makeClient = compile(readFileSync(join(SDK, "js/answers/client.mjs"), "utf8"))

const guide = readFileSync(join(import.meta.dirname, "../../../docs/ai/answers-connections.md"), "utf8")
/** Returns a `fetch` that adds a fresh token. Here, a token is the time at which it expires. */
const recipeOfGuide = new Function("fetch", "getToken", `return ${/^async function withToken[^]*?^}/m.exec(guide)[0]}`)

/** Longer than any history, together with the client's longest wait. */
const DEADLINE_MS = 1_500_000

const TYPES = { events: "text/event-stream", lines: "application/x-ndjson", text: "text/plain" }
const OWN_EVENTS = { events: 'data: {"own":TIME}\n\n', lines: '{"own":TIME}\n', text: '"own":TIME' }
const TYPESCRIPT_GUIDE = { format: "ai-sdk-tools", runAhead: true }
const PYTHON_GUIDE = { exact: true, runAhead: true }

function randomFrom(seed) {
  const below = randomOf("history", seed)
  return { below, pick: (...choices) => below.pick(choices), oneIn: (count) => !below(count) }
}

function generateAnswer({ below, pick, oneIn }) {
  const kind = pick("events", "events", "events", "lines", "text")
  const free = {
    exact: kind !== "events" || oneIn(2),
    runAhead: oneIn(2),
    hasHook: oneIn(3),
    ...(oneIn(4) && { keepAlive: oneIn(2) }),
  }
  const options = { ...pick(kind === "events" ? TYPESCRIPT_GUIDE : PYTHON_GUIDE, PYTHON_GUIDE, free, free) }
  if (oneIn(5)) options.lastEvent = OWN_EVENTS[kind]
  const lineEnd = pick("\n", "\n", "\r\n")
  const tokens = Array.from({ length: 1 + below(8) }, (_, number) => `<${number}${pick("a", "é", "😀", "id: 7")}>`)
  const units = tokens.map(
    (token) =>
      ({
        events: `data: {"token":"${token}"}${lineEnd}${lineEnd}`,
        lines: `{"token":"${token}"}${lineEnd}`,
        text: token,
      })[kind],
  )
  const throws = oneIn(7)
  const ending = throws ? undefined : pick("none", "none", "unterminated", "word")
  if (ending === "unterminated") units.push(units.pop().trimEnd())
  if (ending === "word" && kind === "events") units.push("data: [DONE]\n\n")
  const pause = () => (oneIn(9) ? pick(8000, 20_000, 20_000, 45_000, 130_000) : pick(100, 100, 300, 2000))
  const steps = units.flatMap((unit) => [pause(), unit])
  steps.push(pause(), ...(throws ? [null] : []))
  return { kind, options, tokens, steps, throws, delayMs: oneIn(20) ? 90_000 : 20 }
}

export function generate(seed) {
  const random = randomFrom(seed)
  const { below, pick, oneIn } = random
  const answer = generateAnswer(random)
  const durationMs = answer.steps.filter(Number.isInteger).reduce((sum, ms) => sum + ms)
  const at = () => 600 + answer.delayMs + below(durationMs)
  const fault = () =>
    pick(
      { does: "cut", how: pick("reset", "close") },
      { does: "tear", how: pick("reset", "close") },
      { does: "stall", ms: pick(3000, 25_000, 100_000, Infinity) },
      { does: "fail", how: pick("offline", "silent", "bad gateway"), ms: pick(2000, 30_000, 100_000) },
      { does: "hide", ms: pick(2000, 120_000) },
    )
  const events = Array.from({ length: below(5) }, () => ({ ...fault(), at: at() }))
  const fate = answer.throws ? "throw" : pick("done", "done", "done", "kill", "stop", "replace")
  if (fate !== "done" && fate !== "throw") events.push({ does: fate, at: at() })
  const languages = [0, 1, 2].map(() => pick("javascript", "python"))
  return {
    ...answer,
    seed,
    fate,
    events,
    languages,
    omitsRequest: languages[0] === "javascript" && answer.options.runAhead && oneIn(6),
    proxy: {
      hidesBreaks: oneIn(3),
      ...(oneIn(5) && { idleMs: pick(6000, 10_000, 60_000), idleCut: pick("reset", "close") }),
    },
    tokenMs: oneIn(3) ? at() : DEADLINE_MS,
    refreshesToken: oneIn(3),
  }
}

/** A new copy of the browser's module and all its imports, so that no two pages share a document. */
function loadClient(document) {
  globalThis.document = document
  return makeClient({})
}

const IGNORED = { head() {}, data() {}, end() {} }

async function act({ does, how, ms }, { network, workers, call, document }) {
  const elsewhere = (more) =>
    workers[1].backend.serve({ ...call, worker: workers[1].id, headers: {}, ...more }, IGNORED)
  function show(visibilityState) {
    Object.assign(document, { visibilityState }).dispatchEvent(new Event("visibilitychange"))
  }
  for (const link of network.links) {
    if (does === "cut") link.cut(how)
    if (does === "tear") link.tearing = how
    if (does === "stall") link.stall(ms)
    if (how === "offline") link.cut("reset")
    if (does === "kill" && link.worker === workers[0]) link.end(true)
  }
  if (does === "kill") {
    workers[0].isKilled = true
    killed.add(workers[0].id)
  }
  if (does === "stop") elsewhere({ verb: "stop" })
  if (does === "replace") elsewhere({ verb: "ask", steps: ["data: <foreign>\n\n"], delayMs: 20 })
  if (does === "hide") {
    show("hidden")
    await sleep(ms)
    show("visible")
  }
  if (does === "fail") {
    network.outages.push(how)
    await sleep(ms)
    network.outages.splice(network.outages.indexOf(how), 1)
    if (how === "offline") document.defaultView.dispatchEvent(new Event("online"))
  }
}

/** Resolves with what the page has received: `text`, `error`, and `endedAt` if the body has ended. */
export async function play(history, backends, isResumable) {
  const { seed, options, kind, steps, delayMs, omitsRequest, tokenMs } = history
  const name = `${seed}-${isResumable}`
  const call = { name, options, type: TYPES[kind], steps, delayMs, omitsRequest }
  const workers = history.languages.map((language, number) => ({
    id: `${name}-${number}`,
    backend: backends[language],
  }))
  const network = new Network(history.proxy, workers, call)
  const document = Object.assign(new EventTarget(), { defaultView: new EventTarget() })
  const startedAt = now
  for (const event of history.events) setTimeout(() => act(event, { network, workers, call, document }), event.at)

  const base = history.refreshesToken ? recipeOfGuide(network.fetch, () => now + tokenMs) : network.fetch
  const send = isResumable ? loadClient(document).resumableFetch("/resume", { fetch: base }) : base
  const page = { text: "", network }
  async function read() {
    const response = await send("/ask", { method: "POST", headers: { Authorization: `Bearer ${now + tokenMs}` } })
    page.hasResponse = true
    const decoder = new TextDecoder()
    for await (const piece of response.body) page.text += decoder.decode(piece, { stream: true })
  }
  const ended = read()
    .catch((error) => (page.error = error))
    .then(() => (page.endedAt = now - startedAt))
  await Promise.race([ended, sleep(DEADLINE_MS)])
  // A page that has ended must hold no connection.
  await sleep(500)
  page.openLinks = network.links.filter(({ isOpen }) => isOpen).length
  for (const link of network.links) link.abort()
  return page
}
