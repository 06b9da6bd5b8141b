// Decides which question owns a name and which ones follow it. No I/O.
//
// Questions in different processes coordinate through two streams: the answer NAME, and the marker
// NAME/.next. A marker stands for a question that has called its model while the previous answer
// still occupies the name. So a refused question leaves the previous answer intact.
//
// `decideClaim` returns the next request, and `learn` adds its result to the state. claim.ts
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
// Requests whose order does not matter are sent together; claim.ts lists them.
//
// Python's decide.py is the same function. test/claims.test.mjs checks all interleavings.

/** An answer or a marker, as it was read. */
export interface Seen {
  incarnation: string | null
  writer: string | null
  key: string | null
  /** `done` or the code of the last event; null while it runs. */
  ending: string | null
  isClosed: boolean
  /** Whether it contains the event of the request's `Last-Event-ID`. */
  hasEvent: boolean
}

/**
 * `unknown` may be created without a read, and `unread` must be read first. `refused` means that a
 * grant or a quota does not allow a marker.
 */
export type Fact<S extends Seen = Seen> = S | "unknown" | "unread" | "none" | "refused"

export interface State<S extends Seen = Seen> {
  /** The id of this question. */
  writer: string
  key: string | null
  join: boolean
  phase: "asking" | "waiting" | "taking"
  answer: Fact<S>
  marker: Fact<S>
  /** The answer that this question is going to replace. */
  previous: S | null
  /** Whether this question has placed a marker. */
  isMarked: boolean
  /** Whether the answer still existed after the marker was read. */
  isConfirmed: boolean
  /** How often another question was faster in this phase. */
  conflicts: number
}

export type Request =
  | "createAnswer"
  | "readAnswer"
  | "confirmAnswer"
  | "endAnswer"
  | "deleteAnswer"
  | "placeMarker"
  | "readMarker"
  | "deleteMarker"
  | "withdrawMarker"
  | "wait"

const FINAL = [
  "join",
  "callModel",
  "takeName",
  "keepWaiting",
  "begin",
  "endStopped",
  "endReplaced",
  "fail",
] as const

export type Final = (typeof FINAL)[number]

const MAX_CONFLICTS = 20

export const isFinal = (action: Request | Final): action is Final =>
  FINAL.some((final) => final === action)

/** The state of a new question. */
export const start = ({
  writer,
  key,
  join,
}: {
  writer: string
  key?: string | null
  join?: boolean
}): State<never> => ({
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

/** Begins a later phase, from the state in which `asking` has ended. */
export function enter<S extends Seen>(state: State<S>, phase: "waiting" | "taking"): State<S> {
  const previous = isSeen(state.answer) ? state.answer : null
  let answer: Fact<S> = "unknown"
  // A closed answer cannot change, so it is deleted without another read.
  if (phase === "taking" && previous)
    answer = previous.isClosed && previous.incarnation ? previous : "unread"
  return { ...state, phase, answer, marker: "unknown", previous, isConfirmed: false, conflicts: 0 }
}

export function decideClaim(state: State): Request | Final {
  if (state.conflicts >= MAX_CONFLICTS) return "fail"
  if (state.phase === "asking") return whileAsking(state)
  return state.phase === "waiting" ? whileWaiting(state) : whileTaking(state)
}

function whileAsking(state: State): Request | Final {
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

function whileWaiting(state: State): Request | Final {
  const { answer, marker } = state
  if (marker === "unknown" || marker === "unread") return "readMarker"
  // A newer question counts only when it has taken the name, because it may still be refused.
  if (answer === "unread" || (answer === "unknown" && !isOwn(state, marker))) return "readAnswer"
  if (hasChangedHands(state)) return "endReplaced"
  if (isStopped(marker)) return "endStopped"
  return marker === "none" ? "placeMarker" : "keepWaiting"
}

function whileTaking(state: State): Request | Final {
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
 * @param result the stream after a read or a creation, which gives `unread` if the stream existed.
 *   A confirmation gives the answer, or `none`
 */
export function learn<S extends Seen>(
  state: State<S>,
  action: Request,
  result: Fact<S> | void,
): State<S> {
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

const restart = <S extends Seen>(state: State<S>): State<S> => ({
  ...start(state),
  conflicts: state.conflicts + 1,
})

export const isSeen = <S extends Seen>(fact: Fact<S>): fact is S => typeof fact === "object"

export const isOwn = (state: State, fact: Fact) => isSeen(fact) && fact.writer === state.writer

const isStopped = (marker: Fact) => isSeen(marker) && marker.isClosed

export const mayRepeat = (state: State) => Boolean(state.key || state.join)

/**
 * Whether the question may place its marker during its first read of the answer. It joins no other
 * answer, so it needs the marker whatever it finds.
 */
export const marksEarly = (state: State) =>
  state.phase === "asking" && state.answer === "unread" && state.conflicts <= 1 && !mayRepeat(state)

/** The rule of the options `key` and `join`, for answers and markers alike. */
function repeats(state: State, other: Fact) {
  if (!isSeen(other)) return false
  if (state.key && state.key === other.key)
    return other.ending !== "failed" && other.ending !== "interrupted"
  return state.join && !other.ending
}

/**
 * Whether the marker belongs to the same question in another request. A marker whose question
 * already has the name is only left over.
 */
function isTwinWaiting(state: State) {
  const { answer, marker } = state
  if (!isSeen(marker) || !repeats(state, marker)) return false
  return !(marker.writer && isSeen(answer) && answer.writer === marker.writer)
}

/** Whether another question has taken the name since this one asked. */
function hasChangedHands(state: State) {
  const { answer, previous } = state
  if (!isSeen(answer) || isOwn(state, answer)) return false
  return answer.incarnation !== (previous?.incarnation ?? null)
}
