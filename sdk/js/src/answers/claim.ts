// Sends the requests that decide.ts asks for, until a question owns its name or follows another.
//
// A user waits for each round trip, so these requests overlap:
//
// * A question that may be a repetition reads the answer while it tries to create it.
// * Any other question places its marker while it reads the answer.
// * A question appends to its marker while it takes the name. If that succeeds, the question was
//   not stopped until then, and its key may append. So the answer begins during the last read of
//   the marker, and only its end waits for that read.

import type { Stream } from "../core/credentials.ts"
import { Failure } from "../core/failure.ts"
import { GONE, create, find, type Incarnation } from "../core/incarnation.ts"
import { sleep } from "../core/time.ts"
import { HEARTBEAT, noteBlock, type Note } from "./blocks.ts"
import {
  decideClaim,
  enter,
  isFinal,
  isOwn,
  isSeen,
  learn,
  marksEarly,
  mayRepeat,
  start,
  type Fact,
  type Final,
  type Request,
  type Seen,
  type State,
} from "./decide.ts"
import { isMarkerRefused, markerType, untilUnmarked } from "./marker.ts"
import { markerOf, refuseDerived } from "./names.ts"
import type { Settings } from "./options.ts"
import { countSeen } from "./resume.ts"
import { CONTENT_TYPE, halt, join, open, outcomeOf, type Stored } from "./stored.ts"

type Found = Seen & { handle: Incarnation; stored?: Stored }

interface Outcome {
  /** The answer to serve instead of calling the model. */
  joined?: Stored
  /** The new, empty stream of this question. */
  incarnation?: Incarnation
  ending?: "stopped" | "replaced"
  /** The result of the last read of the marker, if the answer may begin without it. */
  lateEnding?: Promise<Outcome["ending"]>
}

/** Period of a waiting question's reads. They also keep its marker from expiring. */
const WATCH_MS = 400
const LOOKS_PER_HEARTBEAT = 3
const MIN_MARKER_TTL = 2

const ENDINGS: Partial<Record<Final, Outcome["ending"]>> = {
  endStopped: "stopped",
  endReplaced: "replaced",
}

/**
 * Call `ask`. If `isMarked` is then true, call `take` for a response, and `release` in any case.
 */
export class Claim {
  #stream
  #retrying
  #settings
  #note
  #lastEventId
  #tryToBegin
  /** The state in which `ask` has ended. */
  #asked: State<Found>
  #marker: Incarnation | undefined
  #watched = new AbortController()
  #isReleased = false
  /** A save may look at the name while the question takes it, so calls run one after the other. */
  #queue: Promise<unknown> = Promise.resolve()
  /**
   * Whether another question may have written to the history while this one waited for the name.
   * This is the case if the other question held the name's marker, or if its answer may still have
   * been running.
   */
  isContested = false

  /**
   * @param tryToBegin makes the first append to a new stream, which also confirms that it still
   *   exists
   */
  constructor(
    stream: Stream,
    settings: Settings,
    {
      join,
      lastEventId,
      ...note
    }: {
      writer: string
      key?: string | null
      hook?: number
      ahead?: boolean
      join?: boolean
      lastEventId?: string
    },
    tryToBegin: (incarnation: Incarnation) => Promise<boolean>,
  ) {
    this.#tryToBegin = tryToBegin
    this.#stream = stream
    // Once the model runs, an outage may last as long as for a running answer.
    this.#retrying = { ...stream, retryMs: settings.retryMs }
    this.#settings = settings
    this.#note = note
    this.#lastEventId = lastEventId
    this.#asked = start({ ...note, join })
  }

  /** Whether the question waits behind a marker, or has waited. */
  get isMarked() {
    return this.#asked.isMarked
  }

  get mayRepeat() {
    return mayRepeat(this.#asked)
  }

  /** Joins an answer, creates one, or places the marker. */
  async ask() {
    await refuseDerived(this.#settings, this.#stream)
    const { action, state } = await this.#drive(this.#asked, this.#stream)
    this.#asked = state
    return action === "takeName" ? this.take() : outcome(action, state)
  }

  /** The ending of a waiting question, if it has one. */
  async look() {
    if (!this.isMarked) return undefined
    const { action } = await this.#drive(enter(this.#asked, "waiting"), this.#retrying)
    return ENDINGS[action]
  }

  /** Resolves with the ending of a waiting question, or without one after `take` or `release`. */
  async watch() {
    const { signal } = this.#watched
    for (let looks = 1; ; looks++) {
      await sleep(WATCH_MS, signal)
      if (signal.aborted) return undefined
      const ending = await this.look()
      if (ending) return ending
      if (looks % LOOKS_PER_HEARTBEAT === 0) await this.#beat()
    }
  }

  /** Replaces the previous answer, unless a newer question has done so. */
  async take(): Promise<Outcome> {
    this.#watched.abort()
    const stream = this.isMarked ? this.#retrying : this.#stream
    const { action, state } = await this.#drive(enter(this.#asked, "taking"), stream)
    if (action !== "begin" || decideClaim(state) === "begin") return outcome(action, state)
    const lateEnding = this.#drive(state, stream).then((end) => ENDINGS[end.action])
    return { ...outcome(action, state), lateEnding }
  }

  /** Deletes the marker, so that waiting readers continue. Never rejects. */
  async release() {
    this.#watched.abort()
    this.#isReleased = true
    await this.#queue
    await this.#withdrawMarker().catch(this.#settings.onError)
  }

  #drive(state: State<Found>, stream: Stream): Promise<{ action: Final; state: State<Found> }> {
    const driven = this.#queue.then(async () => {
      for (;;) {
        const action = decideClaim(state)
        if (action === "fail") {
          const message = `${stream.url}: other requests keep taking this name. Try again`
          throw new Failure("replaced", message)
        }
        if (isFinal(action)) return { action, state }
        if (action === "deleteMarker" || (action === "readAnswer" && state.phase === "taking"))
          this.isContested = true
        if (action === "createAnswer" && state.isMarked) {
          const [answer, isUnstopped] = await Promise.all([
            this.#createAnswer(state, stream),
            this.#beat(this.#stream.retryMs).catch(() => false),
          ])
          state = learn(state, action, answer)
          // Without an incarnation, only an awaited first append protects the next answer.
          if (isUnstopped && isSeen(answer) && answer.incarnation)
            return { action: "begin" as const, state }
        } else {
          state = await this.#step(action, state, stream)
        }
      }
    })
    this.#queue = driven.catch(() => {})
    return driven
  }

  /** The state after a request, and after any other one that may overlap with it. */
  async #step(action: Request, state: State<Found>, stream: Stream) {
    const sent = this.#send(action, state, stream)
    // A client with the id of an event probably joins the answer.
    if (marksEarly(state) && !this.#lastEventId) {
      const placed = this.#send("placeMarker", state, stream)
      // `release` must find the marker, even if the read fails.
      await Promise.allSettled([sent, placed])
      return learn(learn(state, action, await sent), "placeMarker", await placed)
    }
    if (action === "createAnswer" && state.phase === "asking" && mayRepeat(state)) {
      const read = this.#readAnswer(state, stream)
      read.catch(() => {})
      const after = learn(state, action, await sent)
      // A read that finds nothing may have come before the other question's creation.
      const answer = after.answer === "unread" ? await read : "none"
      return isSeen(answer) ? learn(after, "readAnswer", answer) : after
    }
    return learn(state, action, await sent)
  }

  async #send(action: Request, state: State<Found>, stream: Stream): Promise<Fact<Found> | void> {
    const answer = state.answer as Found
    switch (action) {
      case "createAnswer":
        return this.#createAnswer(state, stream)
      case "readAnswer":
        return this.#readAnswer(state, stream)
      case "confirmAnswer":
        if (isOwn(state, answer) && (await this.#tryToBegin(answer.handle))) return answer
        return (await stillExists(answer.handle)) ? answer : "none"
      case "endAnswer":
        return halt(answer.stored as Stored, "replaced")
      case "deleteAnswer":
        return answer.handle.retrying(stream.retryMs).delete()
      case "placeMarker":
        return this.#track(state, this.#placeMarker(stream))
      case "readMarker":
        return this.#track(state, this.#readMarker(stream))
      case "deleteMarker":
        return (state.marker as Found).handle.delete()
      case "withdrawMarker":
        return this.#withdrawMarker()
      case "wait":
        await untilUnmarked(stream)
    }
  }

  async #createAnswer(state: State<Found>, stream: Stream): Promise<Fact<Found>> {
    // After a lost response, the note shows that the stream is this question's.
    const hasNote = this.#note.hook || this.#note.ahead || mayRepeat(state) || state.isMarked
    const body = hasNote ? join([noteBlock(this.#note)]) : undefined
    const incarnation = await create(stream, {
      contentType: CONTENT_TYPE,
      ttl: this.#settings.ttl,
      body,
    })
    return incarnation ? found(incarnation, this.#note) : "unread"
  }

  async #readAnswer(state: State<Found>, stream: Stream): Promise<Fact<Found>> {
    const stored = await open(stream, this.#settings)
    if (!stored) return "none"
    const answer = {
      ...found(stored.incarnation, stored.note),
      isClosed: stored.page.isClosed,
      stored,
    }
    // These two facts cost a read of all pages, so they are read only where they can matter.
    const isAsking = state.phase === "asking"
    const mayJoin = isAsking && (state.join || (state.key && state.key === answer.key))
    if (mayJoin || isOwn(state, answer)) answer.ending = (await outcomeOf(stored)) ?? null
    if (isAsking) answer.hasEvent = Boolean(await countSeen(stored, { id: this.#lastEventId }))
    return answer
  }

  async #placeMarker(stream: Stream): Promise<Fact<Found>> {
    if (this.#isReleased) return "refused"
    const { writer, key } = this.#note
    const incarnation = await create(markerOf(stream), {
      contentType: markerType(writer),
      ttl: Math.max(Math.ceil(this.#settings.deadAfterMs / 1000), MIN_MARKER_TTL),
      body: join([noteBlock({ writer, key })]),
    })
    return incarnation ? found(incarnation, this.#note) : "unread"
  }

  async #readMarker(stream: Stream): Promise<Fact<Found>> {
    const stored = await open(markerOf(stream), {})
    if (!stored) return "none"
    const { isClosed } = stored.page
    return {
      ...found(stored.incarnation, stored.note),
      isClosed,
      ending: isClosed ? "stopped" : null,
    }
  }

  /** Remembers this question's marker for `release`. */
  async #track(state: State<Found>, request: Promise<Fact<Found>>): Promise<Fact<Found>> {
    try {
      const marker = await request
      if (isSeen(marker)) this.#marker = isOwn(state, marker) ? marker.handle : undefined
      return marker
    } catch (error) {
      if (isMarkerRefused(error)) return "refused"
      throw error
    }
  }

  async #withdrawMarker() {
    const marker = this.#marker
    this.#marker = undefined
    await marker?.retrying(this.#stream.retryMs).delete()
  }

  /** Shows waiting readers that this process is alive. Returns whether the marker has taken it. */
  async #beat(retryMs = this.#retrying.retryMs) {
    try {
      const reply = await this.#marker?.retrying(retryMs).write({
        method: "POST",
        headers: { "Content-Type": CONTENT_TYPE },
        body: join([HEARTBEAT]),
        accept: [409, ...GONE],
      })
      return Boolean(reply?.ok)
    } catch (error) {
      if (!isMarkerRefused(error)) throw error
      return false
    }
  }
}

const found = (incarnation: Incarnation, note?: Note): Found => ({
  handle: incarnation,
  incarnation: incarnation.id ?? null,
  writer: note?.writer ?? null,
  key: note?.key ?? null,
  ending: null,
  isClosed: false,
  hasEvent: false,
})

function outcome(action: Final, state: State<Found>): Outcome {
  const answer = isSeen(state.answer) ? state.answer : undefined
  if (action === "join") return { joined: answer?.stored }
  const isOpen = answer && isOwn(state, answer) && !answer.ending
  return { incarnation: isOpen ? answer.handle : undefined, ending: ENDINGS[action] }
}

async function stillExists({ stream, id }: Incarnation) {
  const current = await find(stream)
  return Boolean(current && (!id || current.id === id))
}
