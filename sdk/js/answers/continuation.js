// @ts-check
// The body of one response of `resumableFetch`, from as many connections as it takes.
//
// A silent connection may be dead, or the model may be thinking. So it remains open beside its
// replacement, and the page receives each unit from the connection that has it first. The oldest
// connection is the one that `fetch` would have, and it is closed only at the end.
//
// A proxy may end a broken body normally. So a normal end counts only if the body shows that it is
// whole, or the resume route confirms that. If the route cannot tell, it counts as with `fetch`.
"use strict"

const { LONGEST_BACKOFF_MS, backoffMs, isHidden, onPresence } = require("../client/reconnect.js")
const { Connection } = require("./connection.js")
const { Position } = require("./position.js")
const { ResumeError, disconnected, unavailable } = require("./resume-error.js")

/** @typedef {(position: string, signal: AbortSignal) => Promise<Response>} Connect */

/**
 * @typedef {object} Limits
 * @property {number} silenceMs
 * @property {number} retryMs
 * @property {number} patienceMs replaces `retryMs` while a connection is open
 */

/** Time for a connection to show that it has survived a locked screen or a change of network. */
const PROOF_MS = 1000

/** A connection that has lasted this long was no failure, even if the model was silent. */
const LASTING_MS = 5000

/** The comment before a last event of the package. The second form has no event before it. */
const LAST_EVENT = /^: streamkeeper \w+\n/m
const ONLY_LAST_EVENT = /^(?::.*\n|\n)*: streamkeeper \w+\n/

/** A final event without that comment. Others, such as `message_stop`, may precede a tool call. */
const FINAL_EVENT =
  /(^data: ?\[DONE\]|"(code|reason)":"(stopped|replaced)".*)\s*(id: .*\s*)?(?![^])/m

/** @param {string} ending */
const incomplete = (ending) => `The answer is incomplete (${ending}).`

class Continuation {
  #type
  #connect
  #limits
  /** The position of the page. */
  #page
  /**
   * The open connections, oldest first.
   * @type {Connection[]}
   */
  #connections
  /** Aborted when the page has aborted, has cancelled, or has received the end. */
  #ended = new AbortController()
  /** Ends the wait for a step. */
  #wake = () => {}
  /**
   * The pause before the next attempt, if the last one has failed.
   * @type {number | undefined}
   */
  #pauseMs
  #failures = 0
  #failingMs = 0
  #attemptedAt = 0
  /** The newest text that has advanced the page. */
  #newest = ""
  /**
   * The connection that has delivered a last event of the package.
   * @type {Connection | undefined}
   */
  #lastEventFrom
  /**
   * A connection that has ended normally, until the resume route has checked that end.
   * @type {Connection | undefined}
   */
  #unchecked
  /**
   * The text after the last whole unit, once the body is complete.
   * @type {string | undefined}
   */
  #rest

  /**
   * @param {string} answer
   * @param {Response} first
   * @param {Connect} connect
   * @param {Limits} limits
   */
  constructor(answer, first, connect, limits) {
    this.#type = first.headers.get("content-type") ?? ""
    this.#connect = connect
    this.#limits = limits
    this.#page = new Position(answer, this.#type)
    this.#connections = [new Connection(this.#page, this.#type, first)]
  }

  /**
   * @param {AbortSignal | null} [signal]
   * @returns {ReadableStream<Uint8Array>}
   */
  body(signal) {
    const ended = this.#ended
    const encoder = new TextEncoder()
    const leave = () => {
      ended.abort()
      this.#close(this.#connections)
      this.#wake()
    }
    onPresence(() => this.#forgetFailures(), ended.signal)
    return new ReadableStream({
      start(controller) {
        function abort() {
          controller.error(signal?.reason)
          leave()
        }
        signal?.addEventListener("abort", abort, { signal: ended.signal })
        if (signal?.aborted) abort()
      },
      pull: async (controller) => {
        try {
          const text = await this.#next()
          if (text) controller.enqueue(encoder.encode(text))
          if (this.#rest === undefined) return
          controller.close()
        } catch (error) {
          controller.error(error)
        }
        leave()
      },
      cancel: leave,
    })
  }

  /** Resolves with the next text for the page. */
  async #next() {
    for (;;) {
      const connection = await this.#wait()
      if (this.#ended.signal.aborted) return ""
      const text = connection ? this.#onStep(connection) : this.#onTimeout()
      if (text || this.#rest !== undefined) return text || this.#rest
    }
  }

  /** Resolves with a connection that has a step, or without one when the time is up. */
  async #wait() {
    const ready = () => this.#connections.find(({ step }) => step)
    const waiting = new AbortController()
    /** @type {ReturnType<typeof setTimeout>[]} */
    const timers = []
    await new Promise((resolve) => {
      const ms = this.#pauseMs ?? this.#limits.silenceMs
      const presentMs = this.#pauseMs === undefined ? PROOF_MS : 0
      // A connection that was closed meanwhile may report a step too.
      this.#wake = () => (ready() || this.#ended.signal.aborted) && resolve(undefined)
      for (const connection of this.#connections) connection.read(() => this.#wake())
      if (ms < Infinity) timers.push(setTimeout(resolve, ms))
      onPresence(() => isHidden() || timers.push(setTimeout(resolve, presentMs)), waiting.signal)
      this.#wake()
    })
    timers.forEach(clearTimeout)
    waiting.abort()
    return ready()
  }

  #onTimeout() {
    const newest = this.#connections.at(-1)
    if (!newest || newest.status) return this.#attempt()
    this.#close([newest])
    this.#fail(new Error("The connection is silent."))
  }

  /** @param {Connection} connection */
  #onStep(connection) {
    const { step } = connection
    connection.step = undefined
    if (step === "data") return this.#onData(connection)
    if (step === "head") return this.#onHead(connection)
    return this.#onEnd(connection, step === "end")
  }

  /** @param {Connection} connection */
  #onHead(connection) {
    if (connection.connectedAt === Infinity) return this.#onRefusal(connection)
    this.#close(this.#connections.slice(1, -1))
    const unchecked = this.#unchecked
    this.#unchecked = undefined
    if (unchecked && connection.confirms(unchecked)) this.#complete(unchecked)
  }

  /** @param {Connection} connection */
  #onRefusal(connection) {
    const { status, fields, explanation } = connection
    const [ending] = fields
    this.#close([connection])
    if (status === 410 && ending) {
      // The answer may have been whole, unless it ends with the package's last line.
      if (explanation && FINAL_EVENT.test(this.#newest)) this.#unchecked = undefined
      return this.#giveUp(disconnected(ending, incomplete(ending)))
    }
    const message = `The resume route did not continue the answer (status ${status}).`
    if (status >= 500 || status === 408 || status === 429) return this.#fail(new Error(message))
    if (status >= 400) return this.#fail(disconnected("refused", message), true)
    // The response may be from a proxy, or from a worker of an earlier version.
    this.#fail(new Error(`${message} Pass the request to \`resume\`.`), Boolean(this.#unchecked))
  }

  /** @param {Connection} connection */
  #onData(connection) {
    const page = this.#page
    const text = connection.take(page)
    if (text === undefined) return this.#onEnd(connection, false)
    const { count, sum } = connection.position
    if (count < page.count) return undefined
    if (connection.hasEvents && LAST_EVENT.test(text)) {
      this.#lastEventFrom ??= connection
      // A last event that is not stored has no position, so each continuation would repeat it.
      if (this.#lastEventFrom !== connection && ONLY_LAST_EVENT.test(text)) return this.#complete()
    }
    if (count > page.count) {
      this.#newest = text
      this.#unchecked = undefined
    }
    Object.assign(page, { count, sum })
    // This connection is alive, and needs no replacement.
    this.#close(this.#connections.slice(this.#connections.indexOf(connection) + 1))
    if (this.#hasWorked(connection)) this.#forgetFailures()
    this.#pauseMs = undefined
    return connection.withoutMarks(text)
  }

  /**
   * @param {Connection} connection
   * @param {boolean} isNormal
   */
  #onEnd(connection, isNormal) {
    const isNewest = connection === this.#connections.at(-1)
    const isOldest = connection === this.#connections.find((each) => this.#isCurrent(each))
    const hasWorked = connection.isFirst || this.#hasWorked(connection)
    this.#close([connection])
    if (this.#isCurrent(connection)) {
      if (isNormal && connection.isWhole(this.#showsEnd)) return this.#complete(connection)
      const ending = connection.deliberateEnding
      if (ending) throw new ResumeError(ending, incomplete(ending))
      // An older connection that is still open shows the end by itself.
      if (isNormal && hasWorked && isOldest && !connection.isCut) this.#unchecked = connection
    }
    if (!isNewest) return undefined
    if (!hasWorked) return this.#fail(connection.error)
    this.#forgetFailures()
    this.#attempt()
  }

  #attempt() {
    // The time of a suspended page does not count.
    const longestMs = this.#limits.silenceMs + LONGEST_BACKOFF_MS
    if (this.#failures) this.#failingMs += Math.min(Date.now() - this.#attemptedAt, longestMs)
    this.#attemptedAt = Date.now()
    this.#pauseMs = undefined
    this.#connections.push(new Connection(this.#page, this.#type, this.#connect))
  }

  /**
   * Pauses after a failed attempt, or gives up.
   * @param {unknown} cause
   * @param {boolean} [isFinal] whether a repetition would get the same response
   */
  #fail(cause, isFinal) {
    const { silenceMs, retryMs, patienceMs } = this.#limits
    const isOpen = this.#connections.length > 0
    const isSpent = isOpen ? this.#failingMs >= patienceMs : isFinal || this.#failingMs >= retryMs
    if (isSpent && (isFinal || this.#unchecked || !isHidden()))
      return this.#giveUp(cause instanceof ResumeError ? cause : unavailable(cause))
    // A hidden page may have no network. It tries again when it is shown.
    this.#pauseMs = isSpent ? Infinity : isFinal ? silenceMs : backoffMs(this.#failures)
    this.#failures++
  }

  /** @param {ResumeError} error */
  #giveUp(error) {
    if (!this.#unchecked && !this.#showsEnd) throw error
    this.#complete(this.#unchecked)
  }

  /** @param {Connection} [connection] the one whose unfinished unit belongs to the body */
  #complete(connection) {
    this.#rest = connection?.withoutMarks(connection.position.held) ?? ""
  }

  /** @param {Connection[]} closed */
  #close(closed) {
    for (const connection of closed) {
      connection.close()
      if (this.#hasWorked(connection)) this.#forgetFailures()
    }
    this.#connections = this.#connections.filter((connection) => !closed.includes(connection))
  }

  /** @param {Connection} connection */
  #hasWorked({ hasAdvanced, connectedAt }) {
    const lastingMs = Math.min(LASTING_MS, this.#limits.silenceMs / 2)
    return hasAdvanced || Date.now() - connectedAt >= lastingMs
  }

  /**
   * Whether a connection has delivered the answer up to the page's position.
   * @param {Connection} connection
   */
  #isCurrent({ connectedAt, position }) {
    return connectedAt < Infinity && String(position) === String(this.#page)
  }

  #forgetFailures() {
    this.#failures = this.#failingMs = 0
  }

  /** Whether the page has an event that ends the answer. */
  get #showsEnd() {
    const hasEvents = this.#type.startsWith("text/event-stream")
    return Boolean(this.#lastEventFrom) || (hasEvents && FINAL_EVENT.test(this.#newest))
  }
}

module.exports = { Continuation }
