// Explores every order in which two questions, a stop and a crash can reach the server. The
// questions run the real functions of decide.js. The server and the models are simulated.
//
// As a program, it prints each distinct step as a line of JSON, for the tests of Python.

import assert from "node:assert/strict"
import { fileURLToPath } from "node:url"
import {
  decideClaim,
  enter,
  isFinal,
  isOwn,
  learn,
  marksEarly,
  start,
} from "../dist/answers/decide.js"
import { IS_LONG } from "./kit/index.mjs"

const old = (ending, key = null) => ({ incarnation: "old", writer: "old", key, ending, text: true })

/** The answer that occupies the name at the start. */
const STARTS = {
  "a free name": null,
  "a running answer": old(null),
  "a finished answer": old("done"),
  "a failed answer with the same key": old("failed", "k"),
}

const PAIRS = {
  "equal keys": [{ key: "k" }, { key: "k" }],
  "different keys": [{ key: "k" }, { key: "other" }],
  "no keys": [{}, {}],
  join: [{ join: true }, { join: true }],
}

const SHORT = [
  ["a free name", "equal keys"],
  ["a free name", "join"],
  ["a running answer", "equal keys"],
  ["a finished answer", "no keys"],
]

/** All combinations take about a minute. */
export const SITUATIONS = IS_LONG
  ? Object.keys(STARTS).flatMap((answer) => Object.keys(PAIRS).map((pair) => [answer, pair]))
  : SHORT

const seen = (stream) =>
  stream
    ? {
        incarnation: stream.incarnation,
        writer: stream.writer,
        key: stream.key,
        ending: stream.ending,
        isClosed: Boolean(stream.ending),
        hasEvent: false,
      }
    : "none"

/** The stream, if it still is the incarnation that a conditional request names. */
const current = (stream, incarnation) => (stream?.incarnation === incarnation ? stream : undefined)

function close(stream, ending) {
  if (stream) stream.ending ??= ending
}

/** Reuses incarnations that nothing refers to, so that the number of states is finite. */
function create(world, slot, { writer, key }) {
  if (world[slot]) return "unread"
  const all = JSON.stringify(world)
  let number = 0
  while (all.includes(`"${writer}#${number}"`)) number++
  world[slot] = { incarnation: `${writer}#${number}`, writer, key, ending: null, text: false }
  return seen(world[slot])
}

function deleteAnswer(world, question, incarnation) {
  const answer = current(world.answer, incarnation)
  if (!answer) return
  const isReplacement = question.stage === "taking"
  assert.ok(isReplacement || !answer.text, "shown text is lost without a replacement")
  assert.ok(!isReplacement || answer.ending, "readers get no ending before the replacement")
  const isFollowed = world.questions.some(({ joined }) => joined === incarnation)
  assert.ok(!isFollowed || question.stage !== "asking", "a question has joined a doomed answer")
  world.answer = null
}

function withdrawMarker(world, { writer }) {
  if (world.marker?.writer === writer) world.marker = null
}

/** The server's side of each request. */
const REQUESTS = {
  createAnswer: (world, { state }) => create(world, "answer", state),
  readAnswer: (world) => seen(world.answer),
  confirmAnswer: (world, { state }) =>
    current(world.answer, state.answer.incarnation) ? state.answer : "none",
  endAnswer: (world, { state }) =>
    close(current(world.answer, state.answer.incarnation), "replaced"),
  deleteAnswer: (world, question) =>
    deleteAnswer(world, question, question.state.answer.incarnation),
  placeMarker: (world, { state }) => create(world, "marker", state),
  readMarker: (world) => seen(world.marker),
  deleteMarker(world, { state }) {
    if (current(world.marker, state.marker.incarnation)) world.marker = null
  },
  withdrawMarker: (world, { state }) => withdrawMarker(world, state),
  wait() {},
}

function become(question, stage, more) {
  Object.assign(question, { stage, state: null }, more)
}

/** What keep.js does with the result of a phase. */
function conclude(world, question, action, note) {
  const { state, stage } = question
  const ownIncarnation =
    isOwn(state, state.answer) && !state.answer.ending ? state.answer.incarnation : null
  if (action === "join") return become(question, "done", { joined: state.answer.incarnation })
  if (action === "callModel") {
    world.calls++
    const asked = state.isMarked ? state : null
    return become(question, asked ? "waiting" : "owning", {
      asked,
      ownIncarnation,
      isRunning: true,
    })
  }
  if (action === "keepWaiting") return become(question, "waiting")
  if (action !== "begin") question.isRunning = false
  if (action === "endStopped" && stage === "waiting") return take(question, note)
  return become(question, "releasing", { asked: null, ownIncarnation })
}

function begin(question, phase, note) {
  const state = enter(question.asked, phase)
  note({ state: question.asked, enter: phase, next: state })
  become(question, phase, { state })
}

const take = (question, note) => begin(question, "taking", note)

function request(world, question, note) {
  const { state } = question
  const action = decideClaim(state)
  const result = REQUESTS[action](world, question)
  const next = learn(state, action, result)
  note({ state, action, result, next, marksEarly: marksEarly(state) })
  advance(world, question, next, note)
}

/** One of two requests that a question sends together. It learns their results when it has both. */
function early(action) {
  function half(world, question, note) {
    const { state } = question
    question.early = { ...question.early, [action]: REQUESTS[action](world, question) }
    const { readAnswer, placeMarker } = question.early
    if (!readAnswer || !placeMarker) return
    delete question.early
    const read = learn(state, "readAnswer", readAnswer)
    advance(world, question, learn(read, "placeMarker", placeMarker), note)
  }
  return Object.defineProperty(half, "name", { value: `${action}Early` })
}

const EARLY = { readAnswer: early("readAnswer"), placeMarker: early("placeMarker") }

/** The first append need not wait for the last read of the marker. */
function writeEarly(world) {
  world.answer.text = true
}

function advance(world, question, next, note) {
  // Without the count, questions may collide for ever, which covers every finite limit.
  question.state = { ...next, conflicts: 0 }
  const decided = decideClaim(question.state)
  if (!isFinal(decided)) return
  note({ state: question.state, action: decided })
  conclude(world, question, decided, note)
}

function refuse(world, question) {
  world.failures++
  become(question, "withdrawing", { isRunning: false, asked: null })
}

function withdraw(world, question) {
  withdrawMarker(world, question)
  deleteAnswer(world, question, question.ownIncarnation)
  become(question, "done")
}

function release(world, question) {
  withdrawMarker(world, question)
  become(question, "writing")
}

/** A writer stores its text and then its end, unless the stream is no longer its own. */
function write(world, question) {
  const answer = current(world.answer, question.ownIncarnation)
  if (question.isRunning && answer && !answer.ending && !answer.text) {
    answer.text = true
    return
  }
  close(answer, question.isRunning ? "done" : "stopped")
  become(question, "done", { isRunning: false, ownIncarnation: null })
}

function crash(world, question) {
  delete question.early
  world.failures++
  become(question, "dead", { isRunning: false, asked: null, ownIncarnation: null })
}

/** The marker of a dead process expires, and a reader ends its answer. */
const expire = (world) => void (world.marker = null)
const interrupt = (world) => close(world.answer, "interrupted")
const look = (_, question, note) => begin(question, "waiting", note)
const respond = (_, question, note) => take(question, note)
const respondAsOwner = (_, question) => become(question, "writing")

function movesOf(world, question) {
  const { stage, state, writer } = question
  if (stage === "done") return []
  if (stage === "dead") {
    const isOrphan = (stream) => stream?.writer === writer
    const isOpen = isOrphan(world.answer) && !world.answer.ending
    return [isOrphan(world.marker) && expire, isOpen && interrupt]
  }
  const canRequest = state && !question.early && !(decideClaim(state) === "wait" && world.marker)
  const unsent = Object.keys(EARLY).filter((action) => !question.early?.[action])
  const taken =
    state && isOwn(state, state.answer) && current(world.answer, state.answer.incarnation)
  const own = {
    asking: state && marksEarly(state) ? unsent.map((action) => EARLY[action]) : [],
    taking: [taken && !taken.ending && !taken.text && writeEarly],
    waiting: [!state && look, respond, refuse],
    owning: [respondAsOwner, refuse],
    withdrawing: [withdraw],
    releasing: [release],
    writing: [write],
  }
  const mayCrash = world.questions.every((other) => other.stage !== "dead")
  return [canRequest && request, ...(own[stage] ?? []), mayCrash && crash]
}

/** The four requests of a stop. */
const STOP = [
  (world) => (world.target = world.marker?.incarnation),
  (world) => close(current(world.marker, world.target), "stopped"),
  (world) => (world.target = world.answer?.incarnation),
  (world) => close(current(world.answer, world.target), "stopped"),
]

function stop(world) {
  if (world.stop === 0) for (const each of world.questions) each.isTarget = each.isRunning
  STOP[world.stop++](world)
  if (world.stop % 2 === 0) world.target = undefined
}

function check(world, pair, isEnd) {
  const running = world.questions.filter(({ isRunning }) => isRunning)
  if (pair[0].key && pair[0].key === pair[1].key) {
    assert.ok(running.length <= 1, "two models run for one key")
    assert.ok(world.calls <= 1 + world.failures, "a model was called again without a failure")
    for (const { isTarget, stage, ownIncarnation } of world.stop === STOP.length ? running : []) {
      const isOpen = stage === "writing" && current(world.answer, ownIncarnation)?.ending === null
      assert.ok(!(isTarget && isOpen), "a stop has missed a running model")
    }
  }
  if (!isEnd) return
  for (const { stage } of world.questions)
    assert.ok(stage === "done" || stage === "dead", "a question waits for ever")
  assert.equal(world.marker, null, "a marker is left")
  if (!world.failures && !world.stop && world.calls)
    assert.equal(world.answer?.ending, "done", "no question has finished its answer")
}

/** Returns the number of states. A failure names the moves that lead to it. */
export function explore([startName, pairName], note = () => {}) {
  const answer = STARTS[startName]
  const pair = PAIRS[pairName]
  const questions = pair.map((options, number) => {
    const writer = `q${number}`
    const state = start({ ...options, writer })
    return { writer, stage: "asking", state, asked: null, ownIncarnation: null, isRunning: false }
  })
  const first = JSON.stringify({ answer, marker: null, questions, calls: 0, failures: 0, stop: 0 })
  const paths = new Map([[first, ""]])
  for (const [text, path] of paths) {
    const world = JSON.parse(text)
    const moves = world.questions.flatMap((question, at) =>
      movesOf(world, question).flatMap((move) => (move ? [{ move, at }] : [])),
    )
    let name = ""
    try {
      check(world, pair, moves.length === 0)
      if (world.stop < STOP.length) moves.push({ move: stop })
      for (const { move, at } of moves) {
        const next = JSON.parse(text)
        const question = next.questions[at]
        const what = move === request ? decideClaim(question.state) : move.name
        name = ` ${question?.writer ?? ""}.${what}`
        move(next, question, note)
        const reached = JSON.stringify(next)
        if (!paths.has(reached)) paths.set(reached, path + name)
      }
    } catch (error) {
      throw new Error(`${error.message}, after${path}${name}`, { cause: error })
    }
  }
  return paths.size
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const steps = new Set()
  for (const situation of SITUATIONS) explore(situation, (step) => steps.add(JSON.stringify(step)))
  console.log([...steps].join("\n"))
}
