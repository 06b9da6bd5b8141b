// @ts-check
// The writing half of one answer. However it ends, the steps are the same: abort the model, store
// what there is, run the hook, close the stream.
"use strict"

const { AnswerError, isAbort } = require("../client/error.js")
const { uniqueId } = require("../client/lives.js")
const { track } = require("../client/running.js")
const { deferred, sleep, within } = require("../client/time.js")
const { Writer, isFenced, isReplaced } = require("../client/writer.js")
const { FAILURE, HEARTBEAT, OPENER, directive, parsed } = require("./blocks.js")
const { Cutter } = require("./cutters.js")
const { MESSAGES, detect, lastBlocks } = require("./endings.js")
const { FailureFinder } = require("./failures.js")
const { Lead } = require("./lead.js")
const { CONTENT_TYPE, end, join, open, outcomeOf, whyGone } = require("./stored.js")

/** @typedef {import("../client/lives.js").Incarnation} Incarnation */
/** @typedef {import("../answers").EndReason} Reason */
/** @typedef {{ reason: Reason, error?: unknown }} Cause */

/**
 * @typedef {object} Options
 * @property {unknown} [name] for messages
 * @property {(cause: Cause) => unknown} [onEnd]
 * @property {() => unknown} [interrupt] ends the answer at a shutdown
 * @property {(block: string) => string} [map] changes a block before it is stored
 * @property {boolean} [notesFailure] whether an error event of the application fails the answer
 */

/**
 * @typedef {object} Condition How an answer begins.
 * @property {string} [ifMatch]
 * @property {boolean} [isOwn] no other writer competes for the stream, or the model runs already.
 *   Then the check of another answer with the same credentials counts
 * @property {boolean} [isProven] the caller has checked the credentials
 * @property {boolean} [isOpened] the caller has appended the opener
 * @property {boolean} [isTentative] if the stream is taken or ended, `begin` may be called again
 */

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

class Recording {
  #settings
  #options
  #format
  #untrack
  #aborted = new AbortController()
  /** @type {"starting" | "running" | "ending"} */
  #state = "starting"
  #ended = /** @type {typeof deferred<Reason>} */ (deferred)()
  /** @type {Writer | undefined} */
  #writer
  /**
   * The cause of the writer's failure, once it has failed.
   * @type {Promise<Cause> | undefined}
   */
  #failure
  /**
   * The result of `endIf`.
   * @type {Promise<Cause | undefined> | undefined}
   */
  #checked
  /**
   * @type {{ reader: ReadableStreamDefaultReader<Uint8Array>, cutter: Cutter, copied: Promise<void>
   *   } | undefined}
   */
  #source
  /**
   * Writes besides the appends, one after the other. It never rejects.
   * @type {Promise<unknown>}
   */
  #chores = Promise.resolve()
  /** @type {Lead | undefined} */
  #lead
  /**
   * The application's error event. It is the last event, so the package adds none.
   * @type {Error | undefined}
   */
  #reported

  producer = uniqueId()
  signal = this.#aborted.signal
  /** Resolves with the reason after the stream is closed. */
  ended = this.#ended.promise
  /**
   * Set by `begin`.
   * @type {Incarnation | undefined}
   */
  incarnation

  /**
   * @param {import("./options.js").Settings} settings
   * @param {Options} [options]
   */
  constructor(settings, options = {}) {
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
   *
   * @param {Incarnation} incarnation
   * @param {Condition} [condition]
   */
  async begin(incarnation, condition) {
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
    const onFailure = (/** @type {unknown} */ error) => {
      // Whoever has fenced the first append waits for the hook and the close.
      const isAwaited = isFenced(error) && !condition?.isTentative
      if (this.#state === "starting" && !isAwaited) return
      this.incarnation = incarnation
      this.#onFailure(incarnation, writer, error)
    }
    /** @type {Writer} */
    const writer = new Writer(incarnation, {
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
   * @param {Promise<Reason | undefined>} check
   */
  endIf(check) {
    this.#checked = check.then(
      (reason) => reason && { reason },
      (error) => (this.#settings.onError(error), { reason: "failed", error }),
    )
    this.#checked.then((cause) => cause && this.end(cause.reason, cause.error))
  }

  /**
   * Stores the content type of an exact answer.
   * @param {string} exactType
   */
  async declare(exactType) {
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
   *
   * @param {Pick<Response, "body">} response
   * @param {string} [exactType] as given to `declare`
   */
  record({ body }, exactType) {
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

  /**
   * Reports an error, and ends the answer after the events so far. Never rejects.
   * @param {unknown} error
   */
  fail(error) {
    if (!(this.signal.aborted && isAbort(error))) this.#settings.onError(error)
    return this.end("failed", error)
  }

  /**
   * Ends the answer, unless it is ending already. Never rejects.
   * @param {Reason} reason
   * @param {unknown} [error]
   */
  end(reason, error) {
    if (this.#state === "ending") return this.ended
    this.#state = "ending"
    this.#lead?.end()
    if (reason !== "done") this.abortModel(reason)
    this.#finish({ reason, error }).then(this.#ended.resolve).finally(this.#untrack)
    return this.ended
  }

  /**
   * Frameworks know an abort by the name of its reason.
   * @param {import("./endings.js").Ending} ending
   */
  abortModel(ending) {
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

  /**
   * Runs a write after the earlier ones, and before the stream is closed.
   * @template T
   * @param {() => Promise<T>} write
   */
  chore(write) {
    const written = this.#chores.then(write)
    // The caller may not wait for it.
    this.#chores = written.catch(this.#settings.onError)
    return written
  }

  /** The reason for which the stream has refused this writer, if it has. */
  async refusal() {
    return (await this.#failure)?.reason
  }

  /**
   * Never rejects.
   * @param {ReadableStreamDefaultReader<Uint8Array>} reader
   * @param {Cutter} cutter
   * @param {string} [exactType]
   */
  async #copy(reader, cutter, exactType) {
    const writer = this.#writer
    const { map, notesFailure } = this.#options
    const failures = notesFailure ? new FailureFinder(this.#format, exactType) : undefined
    const emit = (/** @type {string} */ block) => {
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

  /**
   * The comment is stored before any client sees the event, so a retry never joins this answer.
   * @param {string} event
   */
  #noteFailure(event) {
    this.#reported = new Error(`the response reports an error: ${event.slice(0, 500).trim()}`)
    this.#lead?.end()
    this.#writer?.add(FAILURE)
  }

  /**
   * @param {Incarnation} incarnation
   * @param {Writer} writer
   * @param {unknown} error
   */
  #onFailure(incarnation, writer, error) {
    this.#failure = causeOf(incarnation, writer, error).then((cause) => {
      if (cause.error) this.#settings.onError(cause.error)
      return cause
    })
    this.end(isReplaced(error) ? "stopped" : "failed")
  }

  /**
   * Never rejects.
   * @param {Cause} own the cause, unless the writer fails
   */
  async #finish(own) {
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

  /**
   * @param {Cause} cause
   * @returns {Cause}
   */
  #withReported(cause) {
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

  /**
   * @param {NonNullable<Options["onEnd"]>} onEnd
   * @param {Cause} cause
   */
  async #runHook(onEnd, cause) {
    const { endMs, onError } = this.#settings
    if (await within(endMs, Promise.resolve(cause).then(onEnd).catch(onError))) return
    const message = `\`onEnd\` of ${JSON.stringify(this.#options.name)} takes longer than \`endTimeout\` (${endMs / 1000} s)`
    onError(new DOMException(`${message}. The answer ends without it`, "TimeoutError"))
  }
}

/**
 * Finds out why an append was refused. Never rejects.
 * @param {Incarnation} incarnation
 * @param {Writer} writer
 * @param {unknown} error
 * @returns {Promise<Cause>}
 */
async function causeOf(incarnation, writer, error) {
  if (!isReplaced(error))
    return { reason: Object(error).code === "unavailable" ? "unavailable" : "failed", error }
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
      error: new AnswerError(
        "refused",
        `${incarnation.stream.url} has ended as ${reason} while it was written`,
        { cause: error },
      ),
    }
  } catch (error) {
    return { reason: "failed", error }
  }
}

exports.Recording = Recording
