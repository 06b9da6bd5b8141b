// The writing half of one answer. However it ends, the steps are the same: abort the model, store
// what there is, run the hook, close the stream.

import { Failure, hasCode } from "../core/failure.ts"
import { type Incarnation } from "../core/incarnation.ts"
import { uniqueId } from "../core/random.ts"
import { deferred, sleep, within } from "../core/time.ts"
import { FAILURE, HEARTBEAT, OPENER, directive, parsed } from "./blocks.ts"
import { Cutter } from "./cutters.ts"
import { MESSAGES, detect, lastBlocks, type Ending } from "./endings.ts"
import { AnswerError, answerErrorOf, isAbort, throwAnswerError } from "./error.ts"
import { FailureFinder } from "./failures.ts"
import { Lead } from "./lead.ts"
import type { Settings } from "./options.ts"
import { track } from "./running.ts"
import { CONTENT_TYPE, end, join, open, outcomeOf, whyGone } from "./stored.ts"
import type { EndReason as Reason } from "./types.ts"
import { Writer, isFenced, isReplaced } from "./writer.ts"

type Cause = { reason: Reason; error?: unknown }

interface Options {
  /** For messages. */
  name?: unknown
  onEnd?: (cause: Cause) => unknown
  /** Ends the answer at a shutdown. */
  interrupt?: () => unknown
  /** Changes a block before it is stored. */
  map?: (block: string) => string
  /** Whether an error event of the application fails the answer. */
  notesFailure?: boolean
}

/** How an answer begins. */
export interface Condition {
  ifMatch?: string
  /**
   * No other writer competes for the stream, or the model runs already. Then the check of another
   * answer with the same credentials counts.
   */
  isOwn?: boolean
  /** The caller has checked the credentials. */
  isProven?: boolean
  /** The caller has appended the opener. */
  isOpened?: boolean
  /** If the stream is taken or ended, `begin` may be called again. */
  isTentative?: boolean
}

/**
 * Time for a response to end by itself after the abort, so that its callbacks run. Then it is
 * cancelled.
 */
const GRACE_MS = 200

/**
 * A source that never waits for I/O would hold up all appends and stops. It is paused after this
 * time.
 */
const TURN_MS = 50

export class Recording {
  #settings
  #options
  #format
  #untrack
  #aborted = new AbortController()
  #state: "starting" | "running" | "ending" = "starting"
  #ended = deferred<Reason>()
  #writer: Writer | undefined
  /** The cause of the writer's failure, once it has failed. */
  #failure: Promise<Cause> | undefined
  /** The result of `endIf`. */
  #checked: Promise<Cause | undefined> | undefined
  #source:
    | { reader: ReadableStreamDefaultReader<Uint8Array>; cutter: Cutter; copied: Promise<void> }
    | undefined
  /** Writes besides the appends, one after the other. It never rejects. */
  #chores: Promise<unknown> = Promise.resolve()
  #lead: Lead | undefined
  /** The application's error event. It is the last event, so the package adds none. */
  #reported: Error | undefined

  producer = uniqueId()
  signal = this.#aborted.signal
  /** Resolves with the reason after the stream is closed. */
  ended = this.#ended.promise
  /** Set by `begin`. */
  incarnation: Incarnation | undefined

  constructor(settings: Settings, options: Options = {}) {
    this.#settings = settings
    this.#options = options
    this.#format = settings.format
    this.#untrack = track(
      options.interrupt ?? (() => this.end("interrupted")),
      options.onEnd ? settings.endMs : 0,
    )
  }

  /** The acknowledged appends, for the first client. */
  get feed() {
    return this.#writer?.feed
  }

  /**
   * Writes and reads once, so that a missing grant is found before the model is asked. Unless it
   * returns true, the recording is over: another client has taken or ended the stream.
   */
  async begin(incarnation: Incarnation, condition?: Condition) {
    if (this.#state === "ending") {
      await end(incarnation, await this.ended, this.#format, condition?.ifMatch)
      return false
    }
    const { heartbeatMs, retryMs, flushMs, runAhead } = this.#settings
    const format = {
      contentType: CONTENT_TYPE,
      join,
      heartbeat: HEARTBEAT,
      producer: this.producer,
    }
    const onFailure = (error: unknown) => {
      // Whoever has fenced the first append waits for the hook and the close.
      const isAwaited = isFenced(error) && !condition?.isTentative
      if (this.#state === "starting" && !isAwaited) return
      this.incarnation = incarnation
      this.#onFailure(incarnation, writer, error)
    }
    const writer: Writer = new Writer(incarnation, {
      ...format,
      heartbeatMs,
      retryMs,
      flushMs,
      watches: true,
      remembersProof: runAhead,
      onFailure,
    })
    this.#writer = writer
    if (condition?.isProven) writer.prove()
    if (condition?.isOpened) writer.takeOver()
    if (condition?.isOpened || (condition?.isOwn && writer.openIfProven(OPENER))) {
      this.incarnation = incarnation
      this.#state = "running"
      return true
    }
    try {
      const [stored] = await Promise.all([
        open(incarnation.stream, {}, incarnation.offset),
        writer.open(OPENER, condition),
      ])
      this.incarnation = incarnation
      if (stored && !stored.page.isClosed && writer.isOpen && this.#state === "starting")
        this.#state = "running"
      if (this.#state === "running") writer.prove()
      return this.#state === "running"
    } finally {
      if (this.#state === "starting" && condition?.isTentative) {
        writer.abandon()
        this.#writer = this.incarnation = undefined
      } else if (this.#state === "starting") {
        this.abandon()
      }
    }
  }

  /**
   * Ends the answer if a running check gives a reason. The hook and the close wait for that check.
   */
  endIf(check: Promise<Reason | undefined>) {
    this.#checked = check.then(
      (reason) => reason && { reason },
      (error) => (this.#settings.onError(error), { reason: "failed", error }),
    )
    this.#checked.then((cause) => cause && this.end(cause.reason, cause.error))
  }

  /** Stores the content type of an exact answer. */
  async declare(exactType: string) {
    this.#writer?.add(directive("exact", exactType))
    await this.#writer?.flush()
  }

  /** Lets the asking client receive the body before it is stored. Call it before `record`. */
  runAhead() {
    this.#writer?.setLazy(true)
    return (this.#lead = new Lead(() => this.#writer?.setLazy(false)))
  }

  /**
   * Stores a body, and closes the stream. Never rejects.
   * @param exactType as given to `declare`
   */
  record({ body }: Pick<Response, "body">, exactType?: string) {
    try {
      if (!body) throw new AnswerError("not_event_stream", "the response has no body")
      const reader = body.getReader()
      const cutter = new Cutter(exactType)
      this.#source = { reader, cutter, copied: this.#copy(reader, cutter, exactType) }
      if (this.#state === "ending") return this.#closeSource().then(() => this.ended)
    } catch (error) {
      this.fail(error)
    }
    return this.ended
  }

  /** Reports an error, and ends the answer after the events so far. Never rejects. */
  fail(error: unknown) {
    if (!(this.signal.aborted && isAbort(error))) this.#settings.onError(error)
    return this.end("failed", error)
  }

  /** Ends the answer, unless it is ending already. Never rejects. */
  end(reason: Reason, error?: unknown) {
    if (this.#state === "ending") return this.ended
    this.#state = "ending"
    this.#lead?.end()
    if (reason !== "done") this.abortModel(reason)
    this.#finish({ reason, error }).then(this.#ended.resolve).finally(this.#untrack)
    return this.ended
  }

  /** Frameworks know an abort by the name of its reason. */
  abortModel(ending: Ending) {
    this.#aborted.abort(new DOMException(MESSAGES[ending], "AbortError"))
  }

  /** Gives up an answer that has not begun, without a hook or a last event. */
  abandon() {
    if (this.#state === "ending") return
    this.#state = "ending"
    this.#writer?.abandon()
    this.#untrack()
    this.#ended.resolve("replaced")
  }

  /** Runs a write for the application after the earlier ones, and before the stream is closed. */
  chore<T>(write: () => Promise<T>) {
    const written = this.#chores.then(write).catch(throwAnswerError)
    // The caller may not wait for it.
    this.#chores = written.catch(this.#settings.onError)
    return written
  }

  /** The reason for which the stream has refused this writer, if it has. */
  async refusal() {
    return (await this.#failure)?.reason
  }

  /** Never rejects. */
  async #copy(reader: ReadableStreamDefaultReader<Uint8Array>, cutter: Cutter, exactType?: string) {
    const writer = this.#writer
    const { map, notesFailure } = this.#options
    const failures = notesFailure ? new FailureFinder(this.#format, exactType) : undefined
    const emit = (block: string) => {
      const event = exactType && block.startsWith("event: streamkeeper") ? parsed(block) : block
      const failure = !this.#reported && failures?.find(block, event)
      if (failure) this.#noteFailure(failure)
      this.#format ??= detect([event])
      writer?.add(map ? map(block) : block)
      this.#lead?.add(block, event)
    }
    try {
      let pausedAt = 0
      for (let piece = await reader.read(); !piece.done; piece = await reader.read()) {
        const isBehind = writer?.isBehind
        if (this.#state === "running") cutter.push(piece.value, emit)
        if (writer?.isFull) await writer.ready()
        if (this.#state !== "running" || (isBehind && performance.now() - pausedAt > TURN_MS)) {
          await sleep(0)
          pausedAt = performance.now()
        }
      }
      if (this.#state === "running") cutter.end(emit)
      this.end("done")
    } catch (error) {
      this.fail(error)
    }
  }

  /** The comment is stored before any client sees the event, so a retry never joins this answer. */
  #noteFailure(event: string) {
    this.#reported = new Error(`the response reports an error: ${event.slice(0, 500).trim()}`)
    this.#lead?.end()
    this.#writer?.add(FAILURE)
  }

  #onFailure(incarnation: Incarnation, writer: Writer, error: unknown) {
    this.#failure = causeOf(incarnation, writer, error).then((cause) => {
      if (cause.error) this.#settings.onError(cause.error)
      return cause
    })
    this.end(isReplaced(error) ? "stopped" : "failed")
  }

  /**
   * Never rejects.
   * @param own the cause, unless the writer fails
   */
  async #finish(own: Cause) {
    const { onEnd } = this.#options
    const isBeforeResponse = own.reason !== "done" && !this.#source
    if (own.reason !== "done") await this.#closeSource()
    if (onEnd) await this.#writer?.flush()
    const checked = await this.#checked
    let cause = (await this.#failure) ?? checked ?? own
    if (onEnd) await this.#runHook(onEnd, this.#withReported(cause))
    if (isBeforeResponse) await this.#closeLateSource()
    await this.#chores
    await this.#writer?.close(
      ...(cause.reason === "done" ? [] : lastBlocks(cause.reason, this.#format)),
    )
    const failure = await this.#failure
    if (failure && this.incarnation) {
      // A stop that comes during the hook is too late.
      if (!onEnd || failure.error) cause = failure
      // The failure is reported. If this fails too, readers notice that the heartbeats are missing.
      await end(
        this.incarnation,
        cause.reason === "unavailable" ? "failed" : cause.reason,
        this.#format,
      ).catch(() => {})
    }
    await this.#chores
    return this.#withReported(cause).reason
  }

  #withReported(cause: Cause): Cause {
    const error = this.#reported
    return error && cause.reason === "done" ? { reason: "failed", error } : cause
  }

  /**
   * Closes a response that the application returns after its answer has ended. The application may
   * respond as soon as its writes have finished, and save when that response ends. This save must
   * precede the close of the stream, because pages then load the history.
   */
  async #closeLateSource() {
    await this.#chores
    await sleep(0)
    await this.#closeSource()
  }

  async #closeSource() {
    if (!this.#source) return
    const { reader, cutter, copied } = this.#source
    if (cutter.isUnframed) {
      const advice =
        "Events end with an empty line. Give other text the type text/plain or application/x-ndjson"
      this.#settings.onError(
        new AnswerError(
          "not_event_stream",
          `the body had no complete event, so its text was dropped. ${advice}`,
        ),
      )
    }
    await within(GRACE_MS, copied)
    // It rejects for a body that has failed, which is reported already.
    await within(GRACE_MS, reader.cancel(this.signal.reason)).catch(() => {})
    // If the body is piped, the cancellation reaches its source only after `cancel` has resolved.
    await sleep(0)
  }

  async #runHook(onEnd: NonNullable<Options["onEnd"]>, cause: Cause) {
    const { endMs, onError } = this.#settings
    const exposed = cause.error ? { ...cause, error: answerErrorOf(cause.error) } : cause
    if (await within(endMs, Promise.resolve(exposed).then(onEnd).catch(onError))) return
    const message = `\`onEnd\` of ${JSON.stringify(this.#options.name)} takes longer than \`endTimeout\` (${endMs / 1000} s)`
    onError(new DOMException(`${message}. The answer ends without it`, "TimeoutError"))
  }
}

/** Finds out why an append was refused. Never rejects. */
async function causeOf(incarnation: Incarnation, writer: Writer, error: unknown): Promise<Cause> {
  if (!isReplaced(error))
    return { reason: hasCode(error, "unavailable") ? "unavailable" : "failed", error }
  try {
    const rest = await open(incarnation.stream, {}, writer.offset)
    const outcome = rest ? ((await outcomeOf(rest)) ?? "replaced") : await whyGone(incarnation)
    // A browser with a signed URL stops an answer by a plain close.
    const reason = outcome === "done" ? "stopped" : outcome
    const isIntended =
      reason === "stopped" || reason === "replaced" || (reason === "lost" && !writer.wasAway)
    if (isIntended) return { reason }
    return {
      reason,
      error: new Failure(
        "refused",
        `${incarnation.stream.url} has ended as ${reason} while it was written`,
        { cause: error },
      ),
    }
  } catch (error) {
    return { reason: "failed", error }
  }
}
