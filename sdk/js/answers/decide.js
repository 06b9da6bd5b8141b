// @ts-check
// Decides which question owns a name and which ones follow it. No I/O.
//
// Questions in different processes coordinate through two streams: the answer NAME, and the marker
// NAME/.next. A marker stands for a question that has called its model while the previous answer
// still occupies the name. So a refused question leaves the previous answer intact.
//
// `decideClaim` returns the next request, and `learn` adds its result to the state. claim.js
// repeats the two until the action is final. A question passes through up to three phases:
//
//   asking    before the model is called: join an answer, create one, or place the marker
//   waiting   with a marker, until the model responds: look for a stop or a newer answer
//   taking    end and delete the previous answer, and create the new one
//
// The order of the reads matters, because the two streams cannot be read at once:
//
// * The name is free for a moment while a question takes it. So a question that may be a repetition
//   reads the marker after the answer, and then confirms that the answer still exists.
// * A stop closes the marker before it ends the answer. So a question reads the marker once more
//   after it has created its answer.
//
// Requests whose order does not matter are sent together; claim.js lists them.
//
// Python's decide.py is the same function. test/claims.test.mjs checks all interleavings.
"use strict"

/**
 * @typedef {object} Seen An answer or a marker, as it was read.
 * @property {string | null} incarnation
 * @property {string | null} writer
 * @property {string | null} key
 * @property {string | null} ending `done` or the code of the last event; null while it runs
 * @property {boolean} isClosed
 * @property {boolean} hasEvent whether it contains the event of the request's `Last-Event-ID`
 */

/**
 * `unknown` may be created without a read, and `unread` must be read first. `refused` means that a
 * grant or a quota does not allow a marker.
 *
 * @template {Seen} [S=Seen]
 * @typedef {S | "unknown" | "unread" | "none" | "refused"} Fact
 */

/**
 * @template {Seen} [S=Seen]
 * @typedef {object} State
 * @property {string} writer the id of this question
 * @property {string | null} key
 * @property {boolean} join
 * @property {"asking" | "waiting" | "taking"} phase
 * @property {Fact<S>} answer
 * @property {Fact<S>} marker
 * @property {S | null} previous the answer that this question is going to replace
 * @property {boolean} isMarked whether this question has placed a marker
 * @property {boolean} isConfirmed whether the answer still existed after the marker was read
 * @property {number} conflicts how often another question was faster in this phase
 */

/**
 * @typedef {"createAnswer" | "readAnswer" | "confirmAnswer" | "endAnswer" | "deleteAnswer"
 *   | "placeMarker" | "readMarker" | "deleteMarker" | "withdrawMarker" | "wait"} Request
 */

const FINAL = /** @type {const} */ ([
  "join",
  "callModel",
  "takeName",
  "keepWaiting",
  "begin",
  "endStopped",
  "endReplaced",
  "fail",
])

/** @typedef {(typeof FINAL)[number]} Final */

const MAX_CONFLICTS = 20

/**
 * @param {Request | Final} action
 * @returns {action is Final}
 */
const isFinal = (action) => FINAL.some((final) => final === action)

/**
 * The state of a new question.
 * @param {{ writer: string, key?: string | null, join?: boolean }} question
 * @returns {State<never>}
 */
const start = ({ writer, key, join }) => ({
  writer,
  key: key || null,
  join: Boolean(join),
  phase: "asking",
  answer: "unknown",
  marker: "unknown",
  previous: null,
  isMarked: false,
  isConfirmed: false,
  conflicts: 0,
})

/**
 * Begins a later phase, from the state in which `asking` has ended.
 *
 * @template {Seen} S
 * @param {State<S>} state
 * @param {"waiting" | "taking"} phase
 * @returns {State<S>}
 */
function enter(state, phase) {
  const previous = isSeen(state.answer) ? state.answer : null
  /** @type {Fact<S>} */
  let answer = "unknown"
  // A closed answer cannot change, so it is deleted without another read.
  if (phase === "taking" && previous)
    answer = previous.isClosed && previous.incarnation ? previous : "unread"
  return { ...state, phase, answer, marker: "unknown", previous, isConfirmed: false, conflicts: 0 }
}

/**
 * @param {State} state
 * @returns {Request | Final}
 */
function decideClaim(state) {
  if (state.conflicts >= MAX_CONFLICTS) return "fail"
  if (state.phase === "asking") return whileAsking(state)
  return state.phase === "waiting" ? whileWaiting(state) : whileTaking(state)
}

/**
 * @param {State} state
 * @returns {Request | Final}
 */
function whileAsking(state) {
  const { answer, marker } = state
  if (answer === "unread") return "readAnswer"
  // The same question may have taken the name just before this one placed its marker. And a marker
  // that was placed early may stand beside this question's own answer, after a lost response.
  if (state.isMarked)
    return repeats(state, answer) || isOwn(state, answer) ? "withdrawMarker" : "callModel"
  if (!isSeen(answer)) return isTwinWaiting(state) ? "wait" : "createAnswer"

  const isMine = isOwn(state, answer)
  if (answer.hasEvent || (isMine && answer.ending)) return "join"
  if (isMine && !mayRepeat(state)) return "callModel"
  if (isMine || repeats(state, answer)) {
    if (marker === "unknown") return "readMarker"
    if (isTwinWaiting(state)) return isMine ? "deleteAnswer" : "wait"
    if (!state.isConfirmed) return "confirmAnswer"
    return isMine ? "callModel" : "join"
  }

  if (marker === "unread") return "readMarker"
  if (marker === "refused") return "takeName"
  if (!isSeen(marker)) return "placeMarker"
  return isTwinWaiting(state) ? "wait" : "deleteMarker"
}

/**
 * @param {State} state
 * @returns {Request | Final}
 */
function whileWaiting(state) {
  const { answer, marker } = state
  if (marker === "unknown" || marker === "unread") return "readMarker"
  // A newer question counts only when it has taken the name, because it may still be refused.
  if (answer === "unread" || (answer === "unknown" && !isOwn(state, marker))) return "readAnswer"
  if (hasChangedHands(state)) return "endReplaced"
  if (isStopped(marker)) return "endStopped"
  return marker === "none" ? "placeMarker" : "keepWaiting"
}

/**
 * @param {State} state
 * @returns {Request | Final}
 */
function whileTaking(state) {
  const { answer, marker, isMarked } = state
  if (answer === "unread") return "readAnswer"
  if (!isSeen(answer)) return "createAnswer"
  if (isOwn(state, answer)) {
    if (answer.ending) return answer.ending === "replaced" ? "endReplaced" : "endStopped"
    if (isMarked && marker === "unknown") return "readMarker"
    return isStopped(marker) ? "endStopped" : "begin"
  }
  if (isMarked && hasChangedHands(state)) {
    // The owner of the marker is the newest question.
    if (marker === "unknown") return "readMarker"
    if (!isOwn(state, marker)) return "endReplaced"
  }
  return answer.isClosed ? "deleteAnswer" : "endAnswer"
}

/**
 * The state after a request.
 *
 * @template {Seen} S
 * @param {State<S>} state
 * @param {Request} action
 * @param {Fact<S> | void} result the stream after a read or a creation, which gives `unread` if the
 *   stream existed. A confirmation gives the answer, or `none`
 * @returns {State<S>}
 */
function learn(state, action, result) {
  const fact = result ?? "unknown"
  const conflicts = state.conflicts + (fact === "unread" ? 1 : 0)
  switch (action) {
    case "createAnswer":
    case "readAnswer": {
      const marker = state.phase === "waiting" ? state.marker : "unknown"
      return { ...state, answer: fact, marker, isConfirmed: false, conflicts }
    }
    case "placeMarker":
    case "readMarker": {
      const next = { ...state, marker: fact, conflicts }
      if (!isOwn(state, fact) || (state.isMarked && action === "readMarker")) return next
      // The name may have changed hands before the marker existed.
      const answer = state.isMarked || mayRepeat(state) ? "unread" : state.answer
      return { ...next, answer, isMarked: true }
    }
    case "confirmAnswer":
      return isSeen(fact) ? { ...state, isConfirmed: true } : restart(state)
    case "endAnswer":
      return isSeen(state.answer)
        ? { ...state, answer: { ...state.answer, isClosed: true } }
        : state
    case "deleteAnswer":
      return { ...state, answer: "none" }
    case "deleteMarker":
      return { ...state, marker: "none" }
    case "withdrawMarker":
    case "wait":
      return restart(state)
  }
}

/**
 * @template {Seen} S
 * @param {State<S>} state
 * @returns {State<S>}
 */
const restart = (state) => ({ ...start(state), conflicts: state.conflicts + 1 })

/**
 * @template {Seen} S
 * @param {Fact<S>} fact
 * @returns {fact is S}
 */
const isSeen = (fact) => typeof fact === "object"

/**
 * @param {State} state
 * @param {Fact} fact
 */
const isOwn = (state, fact) => isSeen(fact) && fact.writer === state.writer

/** @param {Fact} marker */
const isStopped = (marker) => isSeen(marker) && marker.isClosed

/** @param {State} state */
const mayRepeat = (state) => Boolean(state.key || state.join)

/**
 * Whether the question may place its marker during its first read of the answer. It joins no other
 * answer, so it needs the marker whatever it finds.
 * @param {State} state
 */
const marksEarly = (state) =>
  state.phase === "asking" && state.answer === "unread" && state.conflicts <= 1 && !mayRepeat(state)

/**
 * The rule of the options `key` and `join`, for answers and markers alike.
 * @param {State} state
 * @param {Fact} other
 */
function repeats(state, other) {
  if (!isSeen(other)) return false
  if (state.key && state.key === other.key)
    return other.ending !== "failed" && other.ending !== "interrupted"
  return state.join && !other.ending
}

/**
 * Whether the marker belongs to the same question in another request. A marker whose question
 * already has the name is only left over.
 * @param {State} state
 */
function isTwinWaiting(state) {
  const { answer, marker } = state
  if (!isSeen(marker) || !repeats(state, marker)) return false
  return !(marker.writer && isSeen(answer) && answer.writer === marker.writer)
}

/**
 * Whether another question has taken the name since this one asked.
 * @param {State} state
 */
function hasChangedHands(state) {
  const { answer, previous } = state
  if (!isSeen(answer) || isOwn(state, answer)) return false
  return answer.incarnation !== (previous?.incarnation ?? null)
}

module.exports = { decideClaim, enter, isFinal, isOwn, isSeen, learn, marksEarly, mayRepeat, start }
