// @ts-check
// Sends the appends of all writers that have the same server and the same credentials in shared
// requests.
"use strict"

const { ForeignResponse, attempt, describe } = require("./request.js")
const { canShare, soon } = require("./transport.js")

/** @typedef {import("./lives.js").Incarnation} Incarnation */

/**
 * @typedef {object} Entry An append, or with `head` a look at the stream, as the batch route takes
 *   it.
 * @property {string} [stream]
 * @property {string} [incarnation]
 * @property {string} [contentType]
 * @property {string} [text]
 * @property {Uint8Array} [bytes] in place of `text`. The batch route takes them as `base64`
 * @property {{ id: string, epoch: number, seq: number }} [producer]
 * @property {string} [note]
 * @property {string} [ifMatch]
 * @property {string} [seq]
 * @property {boolean} [close]
 * @property {boolean} [head]
 */

/** @typedef {{ status: number, offset?: string, closed?: boolean }} Result */
/** @typedef {Result | import("./error.js").Failure} Outcome */

/**
 * @typedef {object} Job
 * @property {Incarnation} incarnation
 * @property {(now: number) => Entry | undefined} take is called when the request leaves, so the
 *   entry has all that waits by then
 * @property {(outcome: Outcome) => void} settle
 * @property {Partial<import("./request.js").Init>} [init] further settings of a single request
 * @property {() => void} [doubt] is called if the entry is repeated, although it may be stored
 */

/** Longest wait of a token for others. A request costs a worker as much as ten tokens. */
const PACE_MS = 20

/** Period of the appends that no client waits for. */
const LAZY_MS = 100

/** Entries that wait for no more. The request is a small part of their cost. */
const ENOUGH = 128

/**
 * Shared requests in flight. Beyond them entries wait, so requests grow under overload. Urgent ones
 * may double it.
 */
const IN_FLIGHT = 4

/** Characters of a request. Even at three bytes each, they pass the 1 MB that nginx allows. */
const REQUEST_LENGTH = 1 << 18

/**
 * Characters of an entry besides its name and text. This also keeps a request below the server's
 * 1,000 entries.
 */
const ENTRY_LENGTH = 270

/** Time with single appends after the batch route was refused, as by a gateway. */
const SINGLE_MS = 5000

/** Time for which credentials remain proven after their last writer has ended. */
const PROOF_MS = 60_000

/** Credentials whose proof is remembered. Each user may have their own. */
const MAX_PROOFS = 1000

/**
 * The times at which proven channels have ended.
 * @type {Map<string, number>}
 */
const proofs = new Map()

/** @type {Map<string, Channel>} */
const channels = new Map()

class Channel {
  #key
  #route
  #writers = 0
  /** @type {Job[]} */
  #waiting = []
  #isUrgent = false
  #isDue = false
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer
  /** @type {Set<() => void>} */
  #lazySends = new Set()
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #lazyTimer
  #inFlight = 0
  #sentAt = -Infinity
  #wasShared = false
  #singleUntil
  #longest = REQUEST_LENGTH
  /**
   * Whether a writer has appended and read with these credentials, and no append has failed since.
   */
  isProven = false
  #remembersProof = false

  /**
   * @param {string} key
   * @param {Incarnation} incarnation
   */
  constructor(key, { batch, stream }) {
    this.#key = key
    // The channel belongs to no writer, so it keeps the credentials of its key.
    this.#route = { ...stream, url: batch?.url ?? "", renew: undefined }
    this.#singleUntil = batch ? -Infinity : Infinity
  }

  /**
   * The channel for one more writer, which calls `leave` at its end.
   * @param {Incarnation} incarnation
   */
  static join(incarnation) {
    const { batch, stream } = incarnation
    const { headers, credentials, limitMs } = stream
    const key = canShare && batch ? JSON.stringify([batch.url, headers, credentials, limitMs]) : ""
    const channel = channels.get(key) ?? new Channel(key, incarnation)
    if (key) channels.set(key, channel)
    channel.#writers++
    return channel
  }

  /** Accepts the proof of a channel that has ended, and keeps this one's for the next. */
  rememberProof() {
    this.#remembersProof = true
    this.isProven ||= performance.now() - (proofs.get(this.#key) ?? -Infinity) < PROOF_MS
    proofs.delete(this.#key)
  }

  leave() {
    if (--this.#writers > 0) return
    clearTimeout(this.#lazyTimer)
    channels.delete(this.#key)
    if (proofs.size >= MAX_PROOFS) proofs.clear()
    if (this.#key && this.#remembersProof && this.isProven) proofs.set(this.#key, performance.now())
  }

  /**
   * @param {Job} job
   * @param {boolean} [isUrgent] whether it must not wait for others
   */
  send(job, isUrgent) {
    if (isUrgent) this.#waiting.unshift(job)
    else this.#waiting.push(job)
    this.#isUrgent ||= Boolean(isUrgent)
    if (isUrgent || !this.#timer || this.#hasEnough) this.#schedule()
  }

  /** Lets the entries that wait for others leave now. */
  hurry() {
    this.#isUrgent ||= this.#waiting.length > 0
    this.#schedule()
  }

  /**
   * Calls a function at the end of the period that all lazy writers share, so that their appends
   * share a request. Returns the function that cancels the call.
   *
   * @param {() => void} send
   */
  afterLazyPeriod(send) {
    this.#lazySends.add(send)
    this.#lazyTimer ??= setTimeout(this.#endLazyPeriod, LAZY_MS)
    return () => void this.#lazySends.delete(send)
  }

  #endLazyPeriod = () => {
    const sends = this.#lazySends
    this.#lazySends = new Set()
    this.#lazyTimer = undefined
    for (const send of sends) send()
  }

  /** A model server makes its tokens in step, so often all writers wait. */
  get #hasEnough() {
    return this.#waiting.length >= Math.min(this.#writers, ENOUGH)
  }

  #schedule() {
    if (
      this.#isDue ||
      !this.#waiting.length ||
      this.#inFlight >= (this.#isUrgent ? 2 : 1) * IN_FLIGHT
    )
      return
    const pause = this.#pause()
    this.#isDue = pause <= 0
    if (this.#isDue) soon(this.#flush)
    else this.#timer ??= setTimeout(this.#flush, Math.ceil(pause))
  }

  /** A token waits only where the last request shows that others will join it. */
  #pause() {
    if (this.#isUrgent || this.#hasEnough) return 0
    const idleMs = performance.now() - this.#sentAt
    return this.#wasShared && idleMs < 2 * PACE_MS ? PACE_MS : PACE_MS - idleMs
  }

  #flush = () => {
    clearTimeout(this.#timer)
    this.#timer = undefined
    this.#isDue = false
    this.#sentAt = performance.now()
    const isSingle = this.#sentAt < this.#singleUntil || this.#writers < 2
    const jobs = []
    const entries = []
    let taken = 0
    let length = 0
    while (taken < this.#waiting.length && length < this.#longest) {
      const job = this.#waiting[taken++]
      const entry = job.take(this.#sentAt)
      if (!entry) continue
      const body = entry.text?.length ?? 2 * (entry.bytes?.length ?? 0)
      const own = ENTRY_LENGTH + (entry.stream?.length ?? 0) + body
      if (isSingle || own > this.#longest / 8) {
        sendAlone(job)
      } else {
        length += own
        jobs.push(job)
        entries.push(entry.bytes ? withBase64(entry, entry.bytes) : entry)
      }
    }
    this.#waiting.splice(0, taken)
    this.#wasShared = jobs.length > 1
    this.#isUrgent = this.#waiting.length > 0
    if (jobs.length) this.#post(jobs, JSON.stringify({ entries }))
    this.#schedule()
  }

  /**
   * Never rejects.
   * @param {Job[]} jobs
   * @param {string} body
   */
  async #post(jobs, body) {
    this.#inFlight++
    const headers = { "Content-Type": "application/json" }
    const init = { method: "POST", headers, body, result: "results", isFrequent: true }
    const reply = await attempt(this.#route, init)
    this.#inFlight--
    const results = reply instanceof Error ? undefined : reply.json()?.results
    if (
      Array.isArray(results) &&
      results.length === jobs.length &&
      results.every((result) => result?.status >= 200)
    ) {
      jobs.forEach(({ incarnation, settle }, at) =>
        settle(
          results[at].status < 300
            ? results[at]
            : describe(incarnation.stream, "POST", results[at]),
        ),
      )
    } else if (isOutage(reply)) {
      for (const job of jobs) job.settle(reply)
    } else {
      if (reply.status === 413) this.#longest = Math.min(this.#longest, body.length / 2)
      else this.#singleUntil = performance.now() + SINGLE_MS
      for (const job of jobs) {
        if (reply.status !== 413) job.doubt?.()
        sendAlone(job)
      }
    }
    this.#schedule()
  }
}

/**
 * @param {Entry} entry
 * @param {Uint8Array} bytes few enough to be the arguments of a call
 */
function withBase64(entry, bytes) {
  const base64 = btoa(Reflect.apply(String.fromCharCode, undefined, bytes))
  return { ...entry, bytes: undefined, base64 }
}

/**
 * A gateway may lack only the batch route, so a foreign response is no outage here.
 * @param {unknown} reply
 * @returns {reply is import("./error.js").Failure & { code: "unavailable" }}
 */
const isOutage = (reply) =>
  Object(reply).code === "unavailable" && !(reply instanceof ForeignResponse)

/**
 * Sends an entry as the request that every server of the protocol knows. Never rejects.
 * @param {Job} job
 */
async function sendAlone({ incarnation, take, settle, init: own }) {
  const entry = take(performance.now())
  if (!entry) return
  const init = {
    method: entry.head ? "HEAD" : "POST",
    headers: headersOf(entry),
    body: entry.text ?? entry.bytes,
    isFrequent: true,
    ...own,
  }
  const reply = await attempt(incarnation.stream, incarnation.bound(init))
  if (reply instanceof Error) return settle(reply)
  const { status, headers } = reply
  settle({
    status,
    offset: headers.get("stream-next-offset") ?? undefined,
    closed: headers.get("stream-closed") === "true",
  })
}

/**
 * @param {Entry} entry
 * @returns {Record<string, string>}
 */
const headersOf = ({ contentType, producer, note, ifMatch, seq, close }) => ({
  ...(contentType && { "Content-Type": contentType }),
  ...(producer && {
    "Producer-Id": producer.id,
    "Producer-Epoch": `${producer.epoch}`,
    "Producer-Seq": `${producer.seq}`,
  }),
  ...(note && { "Producer-Note": note }),
  ...(ifMatch && { "If-Match": ifMatch }),
  ...(seq && { "Stream-Seq": seq }),
  ...(close && { "Stream-Closed": "true" }),
})

module.exports = { Channel, LAZY_MS, headersOf, sendAlone }
