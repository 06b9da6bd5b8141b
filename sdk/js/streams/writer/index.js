// @ts-check
// A writer that stores each message once and in order, for browsers and servers.
//
// `claim.js` binds the writer to one incarnation of its stream, and starts an epoch of its producer.
// `sender.js` then numbers the appends, and repeats each until the server answers; `link.js` decides
// what a failure means. An append carries the count of all messages so far as its note, so the next
// claim learns exactly what is stored.
"use strict"

const { StreamError } = require("../error.js")
const { claim } = require("./claim.js")
const { formatOf } = require("./format.js")
const { Link } = require("./link.js")
const { Sender } = require("./sender.js")

/** @typedef {import("../writer").WriterOptions} Options */

/** Text that a header carries unchanged. */
const HEADER_VALUE = /^[!-~]([ -~]*[!-~])?$/

/** @param {unknown} value */
const isHeaderValue = (value) => typeof value === "string" && HEADER_VALUE.test(value)

/**
 * Refuses the mistakes that no retry can correct.
 * @param {Options} options
 */
function settingsOf({ name, replay, contentType = "application/json", ttl }) {
  if (name !== undefined && !isHeaderValue(name))
    throw new TypeError("`name` must be printable ASCII, without spaces at its ends")
  if (replay && !name) throw new TypeError("`replay` needs a `name`, whose appends are counted")
  if (!isHeaderValue(contentType))
    throw new TypeError('`contentType` must be a type such as "text/plain"')
  if (ttl !== undefined && !(Number.isInteger(ttl) && ttl > 0))
    throw new TypeError("`ttl` must be a whole number of seconds above 0")
  return { name, replay, contentType, ttl }
}

/**
 * The signals of React Native have no reason.
 * @param {AbortSignal | undefined} signal
 */
const reasonOf = (signal) =>
  signal?.reason ?? Object.assign(new Error("The writer was aborted."), { name: "AbortError" })

class Writer {
  #sender
  #encode
  #toSkip
  #refusal
  /** @type {{ closes: boolean, done: Promise<void> } | undefined} */
  #ending

  /**
   * @param {Sender} sender
   * @param {{ encode: import("./format.js").Format["encode"], toSkip: number,
   *   refusal: () => StreamError }} parts
   */
  constructor(sender, { encode, toSkip, refusal }) {
    this.#sender = sender
    this.#encode = encode
    this.#toSkip = toSkip
    this.#refusal = refusal
  }

  get count() {
    return this.#sender.count
  }

  /** @param {unknown} message */
  async append(message) {
    const sender = this.#sender
    sender.check()
    if (this.#ending) throw this.#refusal()
    // A message that was refused in the last run has not counted, so it is refused again.
    const data = this.#encode(message)
    if (this.#toSkip) return void this.#toSkip--
    sender.add(data)
    if (sender.isFull) await sender.ready()
  }

  flush() {
    return this.#sender.flush()
  }

  async close() {
    this.#ending ??= { closes: true, done: this.#end(true) }
    await this.#ending.done
    if (!this.#ending.closes) throw this.#refusal()
  }

  detach() {
    this.#ending ??= { closes: false, done: this.#end(false) }
    return this.#ending.done
  }

  /** @param {boolean} closes */
  async #end(closes) {
    try {
      await this.#sender.flush()
      if (closes) await this.#sender.close()
    } finally {
      this.#sender.abandon()
    }
  }
}

/** @type {typeof import("../writer").openWriter} */
async function openWriter(url, options = {}) {
  const { signal } = options
  const settings = settingsOf(options)
  const format = formatOf(settings.contentType)
  const link = new Link(url, options)
  /** @type {Sender | undefined} */
  let sender
  const stop = () => (sender ? sender.stop(reasonOf(signal)) : link.abort(reasonOf(signal)))
  signal?.addEventListener("abort", stop)
  link.init.signal.addEventListener("abort", () => signal?.removeEventListener("abort", stop))
  try {
    if (signal?.aborted) throw reasonOf(signal)
    const claimed = await claim(link, settings)
    if (signal?.aborted) throw reasonOf(signal)
    sender = new Sender(link, claimed, format)
  } catch (error) {
    link.abort()
    throw error
  }
  return new Writer(sender, {
    encode: format.encode,
    toSkip: settings.replay ? Number(sender.count) : 0,
    refusal: () => link.error("closed", "this writer has ended"),
  })
}

module.exports = { StreamError, openWriter }
