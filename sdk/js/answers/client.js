// @ts-check
// The browser's side of an answer: a `fetch` whose responses survive a broken connection.
//
// The page receives only whole events. After a break, a GET of the resume route names the answer
// and the page's position in it. The application confirms both, and sends the rest.
"use strict"

const {
  LONGEST_BACKOFF_MS,
  MISSED_HEARTBEATS,
  backoffMs,
  isHidden,
  onPresence,
} = require("../client/reconnect.js")
const { HEADER, Position } = require("./position.js")

/** @typedef {import("./client").ResumeErrorCode} Code */
/** @typedef {(position: string, signal: AbortSignal) => Promise<Response>} Connect */
/** @typedef {{ silenceMs: number, retryMs: number }} Limits */

/** In seconds. The application's default `heartbeat` is 5. */
const TIMES = { silenceTimeout: MISSED_HEARTBEATS * 5, retryTimeout: 60 }

/** Seconds that a timer can wait. */
const LONGEST_TIMER = 2_000_000

/** Time for a connection to show that it has survived a locked screen or a change of network. */
const PROOF_MS = 1000

/** A connection that has lasted this long was no failure, even if the model was silent. */
const LASTING_MS = 5000

/** The comment before a last event of the package. The second form has no event before it. */
const LAST_EVENT = /^: streamkeeper \w+\n/m
const ONLY_LAST_EVENT = /^(?::.*\n|\n)*: streamkeeper \w+\n/

/** Takes the place of that comment in an exact answer, whose page must not receive it. */
const UNSTORED = /^: streamkeeper unstored\n/m

class ResumeError extends Error {
  /**
   * @param {Code} code
   * @param {string} message
   * @param {ErrorOptions} [options]
   */
  constructor(code, message, options) {
    super(message, options)
    this.name = "ResumeError"
    this.code = code
  }
}

/** @param {string} ending */
const incomplete = (ending) =>
  new ResumeError(/** @type {Code} */ (ending), `The answer is incomplete (${ending}).`)

/** The body of one response, from as many connections as it takes. */
class Continuation {
  #position
  #connect
  #limits
  /** Aborted when the page has aborted, has cancelled, or has received the end. */
  #ended = new AbortController()
  #failures = 0
  #failingMs = 0
  #hasLastEvent = false

  /**
   * @param {Position} position
   * @param {Connect} connect
   * @param {Limits} limits
   */
  constructor(position, connect, limits) {
    this.#position = position
    this.#connect = connect
    this.#limits = limits
  }

  /**
   * @param {Response} first
   * @param {AbortSignal | null} [signal]
   * @returns {ReadableStream<Uint8Array>}
   */
  body(first, signal) {
    const ended = this.#ended
    const encoder = new TextEncoder()
    const texts = this.#texts(first)
    function leave() {
      ended.abort()
      // These free a connection that has no pending read.
      texts.return()
      first.body?.cancel().catch(() => {})
    }
    onPresence(() => (this.#failures = this.#failingMs = 0), ended.signal)
    return new ReadableStream({
      start(controller) {
        function abort() {
          controller.error(signal?.reason)
          leave()
        }
        signal?.addEventListener("abort", abort, { signal: ended.signal })
        if (signal?.aborted) abort()
      },
      async pull(controller) {
        try {
          const { done, value } = await texts.next()
          if (!done) return controller.enqueue(encoder.encode(value))
          controller.close()
        } catch (error) {
          controller.error(error)
        }
        ended.abort()
      },
      cancel: leave,
    })
  }

  /**
   * @param {Response | undefined} first
   * @returns {AsyncGenerator<string, void, void>}
   */
  async *#texts(first) {
    const position = this.#position
    for (; ; first = undefined) {
      const connection = new AbortController()
      const { count } = position
      const startedAt = Date.now()
      let connectedAt = Infinity
      let ending
      let cause
      try {
        const response = first ?? (await this.#reconnect(connection.signal))
        connectedAt = Date.now()
        ending = response.headers.get(HEADER)?.split(" ")[1]
        return yield* this.#read(response, first ? 0 : 1)
      } catch (error) {
        this.#ended.signal.throwIfAborted()
        if (error instanceof ResumeError) throw error
        cause = error
      } finally {
        connection.abort()
      }
      const hasAdvanced = position.count > count
      // NDJSON and plain text have no last event, so the application breaks their connection.
      if (ending && !hasAdvanced) throw incomplete(ending)
      const hasLasted = Date.now() - connectedAt >= Math.min(LASTING_MS, this.#limits.silenceMs / 2)
      if (first || hasAdvanced || hasLasted) this.#failures = this.#failingMs = 0
      else await this.#pause(startedAt, cause)
    }
  }

  /**
   * Rejects with a `ResumeError` if a repetition would get the same response.
   * @param {AbortSignal} signal
   */
  async #reconnect(signal) {
    const position = String(this.#position)
    const response = await this.#inTime(this.#connect(position, signal))
    const { status } = response
    const named = response.headers.get(HEADER)
    if (named?.split(" ")[0] === position) return response
    if (status === 410 && named) throw incomplete(named)
    const message = `The resume route did not continue the answer (status ${status}).`
    if (status >= 400 && status < 500 && status !== 408 && status !== 429)
      throw new ResumeError("refused", message)
    // The response may be from a proxy, or from a worker of an earlier version.
    throw new Error(status < 400 ? `${message} Pass the request to \`resume\`.` : message)
  }

  /**
   * @param {Response} response
   * @param {number} padding characters that only made the application's server send the headers
   */
  async *#read({ body, headers }, padding) {
    const hasEvents = headers.get("content-type")?.startsWith("text/event-stream")
    const isAfterLastEvent = this.#hasLastEvent
    const reader = /** @type {ReadableStream<Uint8Array>} */ (body).getReader()
    const decoder = new TextDecoder("utf-8", { ignoreBOM: true })
    const position = this.#position
    position.held = ""
    try {
      for (let piece; !(piece = await this.#inTime(reader.read())).done; ) {
        const text = decoder.decode(piece.value, { stream: true })
        const whole = position.push(text.slice(padding))
        if (text) padding = 0
        // A last event that is not stored has no position, so each continuation would repeat it.
        if (isAfterLastEvent && ONLY_LAST_EVENT.test(whole)) return
        if (hasEvents && LAST_EVENT.test(whole)) this.#hasLastEvent = true
        if (whole) yield hasEvents ? whole.replace(UNSTORED, "") : whole
      }
      if (position.held) yield position.held
    } finally {
      reader.cancel().catch(() => {})
    }
  }

  /**
   * Waits after a failed attempt, or gives up.
   * @param {number} startedAt
   * @param {unknown} cause
   */
  async #pause(startedAt, cause) {
    const { silenceMs, retryMs } = this.#limits
    const isSpent = this.#failingMs >= retryMs
    if (isSpent && !isHidden())
      throw new ResumeError("unavailable", "The answer cannot be reached at the moment.", { cause })
    // A hidden page may have no network. It tries again when it is shown.
    await this.#wait(isSpent ? 1000 * LONGEST_TIMER : backoffMs(this.#failures++), 0)
    // The time of a suspended page does not count.
    if (this.#failures && !isSpent)
      this.#failingMs += Math.min(Date.now() - startedAt, silenceMs + LONGEST_BACKOFF_MS)
  }

  /**
   * @template {object} T
   * @param {Promise<T>} work
   */
  async #inTime(work) {
    const result = await this.#wait(this.#limits.silenceMs, PROOF_MS, work)
    if (!result) throw new Error("The connection is silent.")
    return result
  }

  /**
   * Resolves with the result of the work, or without one after the time.
   *
   * @template T
   * @param {number} ms
   * @param {number} presentMs the time that remains when the page is shown or back online
   * @param {Promise<T>} [work]
   * @returns {Promise<T | undefined>}
   */
  #wait(ms, presentMs, work) {
    const { signal } = this.#ended
    const waiting = new AbortController()
    /** @type {ReturnType<typeof setTimeout>[]} */
    const timers = []
    return new Promise((resolve, reject) => {
      work?.then(resolve, reject)
      signal.throwIfAborted()
      signal.addEventListener("abort", () => reject(signal.reason), { signal: waiting.signal })
      timers.push(setTimeout(resolve, ms))
      onPresence(() => isHidden() || timers.push(setTimeout(resolve, presentMs)), waiting.signal)
    }).finally(() => {
      timers.forEach(clearTimeout)
      waiting.abort()
    })
  }
}

/**
 * @param {import("./client").ResumableFetchOptions} options
 * @param {keyof typeof TIMES} name
 */
function milliseconds(options, name) {
  const seconds = options[name] ?? TIMES[name]
  if (typeof seconds === "number" && seconds > 0 && seconds <= LONGEST_TIMER) return 1000 * seconds
  throw new ResumeError("invalid_option", `\`${name}\` must be a number of seconds above 0.`)
}

/** @type {typeof import("./client").resumableFetch} */
function resumableFetch(resumeUrl, options = {}) {
  if (!(typeof resumeUrl === "string" || resumeUrl instanceof URL))
    throw new ResumeError("invalid_option", "`resumableFetch` needs the URL of the resume route.")
  const limits = {
    silenceMs: milliseconds(options, "silenceTimeout"),
    retryMs: milliseconds(options, "retryTimeout"),
  }
  let calls = 0

  /** @type {import("./client").ResumableFetch} */
  const resumable = Object.assign(send, { answer: "" })

  /**
   * @param {string | URL | Request} input
   * @param {RequestInit} [init]
   */
  async function send(input, init) {
    const { fetch: base = fetch } = options
    const request = input instanceof Request ? input : undefined
    const { credentials = request?.credentials, signal = request?.signal } = init ?? {}
    const headers = new Headers(init?.headers ?? request?.headers)
    const call = ++calls
    const previous = resumable.answer
    resumable.answer = ""
    headers.set(HEADER, "new")
    const response = await base(input, { ...init, headers })
    const answer = /^(\w+):0:0$/.exec(response.headers.get(HEADER) ?? "")?.[1]
    const type = response.headers.get("content-type") ?? ""
    // A refused question leaves the previous answer running.
    if (!response.ok && call === calls) resumable.answer = previous
    // A response that begins after an event has no position.
    const isWhole = response.ok && !headers.has("last-event-id")
    if (!answer && isWhole && type.startsWith("text/event-stream"))
      console.warn(
        `Not resumable: no header ${HEADER}. If the answer is kept, pass the request and check CORS.`,
      )
    if (!answer || !response.body) return response
    if (call === calls) resumable.answer = answer

    /** @type {Connect} */
    function connect(position, signal) {
      const own = new Headers(headers)
      for (const name of ["content-type", "content-length"]) own.delete(name)
      own.set(HEADER, position)
      return base(resumeUrl, { headers: own, credentials, signal, cache: "no-store" })
    }
    const position = new Position(answer, type)
    const body = new Continuation(position, connect, limits).body(response, signal)
    return Object.defineProperty(new Response(body, response), "url", { value: response.url })
  }
  return resumable
}

module.exports = { ResumeError, resumableFetch }
