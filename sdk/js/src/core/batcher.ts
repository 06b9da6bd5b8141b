// Sends the appends of all writers that have the same server and the same credentials in shared
// requests, or in the lines of a live batch while one is open.

import { hasEnough, pauseOf, verdictOf } from "./batch-rules.ts"
import type { InContext } from "./context.ts"
import { identityOf, nameOf } from "./credentials.ts"
import { Failure, refused } from "./failure.ts"
import type { Incarnation } from "./incarnation.ts"
import type { Answer, LiveBatch } from "./live-batch.ts"
import { liveRouteOf, type LiveRoute } from "./live-route.ts"
import { attempt } from "./request.ts"
import { canShare, soon } from "./runtime.ts"

/** An append, or with `head` a look at the stream, as the batch route takes it. */
export interface Entry {
  stream?: string
  incarnation?: string
  contentType?: string
  text?: string
  /** In place of `text`. The batch route takes them as `base64`. */
  bytes?: Uint8Array
  producer?: { id: string; epoch: number; seq: number }
  note?: string
  ifMatch?: string
  seq?: string
  close?: boolean
  head?: boolean
}

export type Result = { status: number; offset?: string; closed?: boolean }
export type Outcome = Result | Failure

export interface Job {
  incarnation: Incarnation
  /** Of its writer. The batcher itself runs in that of whichever writer has woken it. */
  inContext: InContext
  /** Is called when the request leaves, so the entry has all that waits by then. */
  take: (now: number) => Entry | undefined
  settle: (outcome: Outcome) => void
  /** Ends a single request, but not a shared one. */
  signal?: AbortSignal
  /** Is called if the entry is repeated, although it may be stored. */
  doubt?: () => void
}

/** Longest wait of an entry for others. A request costs a worker as much as ten tokens. */
const PACE_MS = 20

/** About the time that a request costs the process. */
const REQUEST_MS = 0.1

/** Period of the appends that no client waits for. */
export const LAZY_MS = 100

/**
 * Shared requests in flight. Beyond them entries wait, so requests grow under overload. Urgent ones
 * may double it.
 */
const IN_FLIGHT = 4

/** The part of a request as which a line of a live batch counts among those. */
const LINE_WEIGHT = 1 / 8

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

/** The times at which proven batchers have ended. */
const proofs: Map<string, number> = new Map()

const batchers: Map<string, Batcher> = new Map()

export class Batcher {
  #key
  #route
  #live
  #writers = 0
  #waiting: Job[] = []
  #isUrgent = false
  #isDue = false
  #timer: ReturnType<typeof setTimeout> | undefined
  #lazySends: Set<() => void> = new Set()
  #lazyTimer: ReturnType<typeof setTimeout> | undefined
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
  /** Whether an answer has joined, whose tokens reach their client only after they are stored. */
  hasTokens = false

  constructor(key: string, { batch, stream }: Incarnation) {
    this.#key = key
    // The batcher belongs to no writer, so it keeps the credentials of its key. If the route is
    // refused, single requests follow.
    this.#route = { ...stream, url: batch?.url ?? "", renew: undefined, isEndless: false }
    this.#live = liveRouteOf(key, this.#route)
    this.#singleUntil = batch ? -Infinity : Infinity
  }

  /** The batcher for one more writer, which calls `leave` at its end. */
  static join(incarnation: Incarnation) {
    const { batch, stream } = incarnation
    const key = canShare && batch ? `${batch.url} ${stream.limitMs} ${identityOf(stream)}` : ""
    const batcher = batchers.get(key) ?? new Batcher(key, incarnation)
    if (key) batchers.set(key, batcher)
    batcher.#writers++
    return batcher
  }

  /** Accepts the proof of a batcher that has ended, and keeps this one's for the next. */
  rememberProof() {
    this.#remembersProof = true
    this.isProven ||= performance.now() - (proofs.get(this.#key) ?? -Infinity) < PROOF_MS
    proofs.delete(this.#key)
  }

  leave() {
    if (--this.#writers > 0) return
    clearTimeout(this.#lazyTimer)
    batchers.delete(this.#key)
    if (proofs.size >= MAX_PROOFS) proofs.clear()
    if (this.#key && this.#remembersProof && this.isProven) proofs.set(this.#key, performance.now())
  }

  /** @param isUrgent whether it must not wait for others */
  send(job: Job, isUrgent?: boolean) {
    if (isUrgent) this.#waiting.unshift(job)
    else this.#waiting.push(job)
    this.#isUrgent ||= Boolean(isUrgent)
    if (isUrgent || !this.#timer || hasEnough(this.#waiting.length, this.#answers)) this.#schedule()
  }

  /** Lets the entries that wait for others leave now. */
  hurry() {
    this.#isUrgent ||= this.#waiting.length > 0
    this.#schedule()
  }

  /**
   * Calls a function at the end of the period that all lazy writers share, so that their appends
   * share a request. Returns the function that cancels the call.
   */
  afterLazyPeriod(send: () => void) {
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

  get #answers() {
    return this.hasTokens ? this.#writers : 0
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

  #pause() {
    const now = performance.now()
    return pauseOf({
      waiting: this.#waiting.length,
      isUrgent: this.#isUrgent,
      answers: this.#answers,
      idleMs: now - this.#sentAt,
      wasShared: this.#wasShared,
      load: this.#live?.loadAt(now),
      roundMs: REQUEST_MS * batchers.size,
      paceMs: PACE_MS,
      lingerMs: PACE_MS,
    })
  }

  #flush = () => {
    clearTimeout(this.#timer)
    this.#timer = undefined
    this.#isDue = false
    this.#sentAt = performance.now()
    const isRefused = this.#sentAt < this.#singleUntil
    const route = isRefused ? undefined : this.#live
    const live = route?.use(this.#sentAt, this.#waiting.length)
    const isSingle = isRefused || (!live && this.#writers < 2)
    const jobs: Job[] = []
    const entries: object[] = []
    let taken = 0
    let length = 0
    while (taken < this.#waiting.length && length < this.#longest) {
      const job = this.#waiting[taken++]
      const entry = job.take(this.#sentAt)
      if (!entry) continue
      const body = entry.text?.length ?? 2 * (entry.bytes?.length ?? 0)
      const own = ENTRY_LENGTH + (entry.stream?.length ?? 0) + body
      if (isSingle || own > this.#longest / 8) {
        sendAlone(job, route)
      } else {
        length += own
        jobs.push(job)
        entries.push(entry.bytes ? withBase64(entry, entry.bytes) : entry)
      }
    }
    this.#waiting.splice(0, taken)
    this.#wasShared = jobs.length > 1
    this.#isUrgent = this.#waiting.length > 0
    if (jobs.length) this.#send(jobs, JSON.stringify(entries), live)
    this.#schedule()
  }

  #send(jobs: Job[], entries: string, live?: LiveBatch) {
    const weight = live ? LINE_WEIGHT : 1
    this.#inFlight += weight
    const onAnswer = (answer: Answer) => {
      this.#inFlight -= weight
      if (answer) this.#settle(jobs, answer, entries.length)
      else this.#send(jobs, entries)
      this.#schedule()
    }
    if (live) return live.send(entries, this.#sentAt, onAnswer)
    // The application's `fetch` runs in the context of a writer whose append it sends.
    jobs[0].inContext(() => this.#post(entries).then(onAnswer))
  }

  /** Never rejects. */
  async #post(entries: string): Promise<Answer> {
    const headers = { "Content-Type": "application/json" }
    const body = `{"entries":${entries}}`
    const init = { method: "POST", headers, body, result: "results", isBackground: true }
    const reply = await (this.#live ?? ORDINARY).attempt(this.#route, init)
    return reply instanceof Failure ? reply : { results: reply.json()?.results }
  }

  #settle(jobs: Job[], answer: NonNullable<Answer>, length: number) {
    const failure = answer instanceof Failure ? answer : undefined
    const results = answer instanceof Failure ? undefined : answer.results
    if (
      Array.isArray(results) &&
      results.length === jobs.length &&
      results.every((result) => result?.status >= 200)
    )
      return jobs.forEach((job, at) => settleShared(job, outcomeOf(job.incarnation, results[at])))
    const verdict = verdictOf(failure)
    if (failure && verdict === "outage") return jobs.forEach((job) => settleShared(job, failure))
    if (verdict === "too_large") this.#longest = Math.min(this.#longest, length / 2)
    else this.#singleUntil = performance.now() + SINGLE_MS
    for (const job of jobs) {
      if (verdict !== "too_large") job.doubt?.()
      sendAlone(job)
    }
  }
}

const settleShared = (job: Job, outcome: Outcome) => job.inContext(() => job.settle(outcome))

/** @param bytes few enough to be the arguments of a call */
function withBase64(entry: Entry, bytes: Uint8Array) {
  const base64 = btoa(Reflect.apply(String.fromCharCode, undefined, bytes))
  return { ...entry, bytes: undefined, base64 }
}

/** What the batch route reports for an entry. `retryAfter` is in seconds. */
type EntryResult = Result & { code?: string; detail?: string; retryAfter?: number }

function outcomeOf({ stream }: Incarnation, result: EntryResult): Outcome {
  if (result.status < 300) return result
  const { status, code, detail = "", retryAfter = 0 } = result
  const details = { status, problem: code, detail, retryAfterMs: 1000 * retryAfter }
  return refused(details, stream).about(`POST ${nameOf(stream)}`)
}

/** Sends the requests that cannot lead to a live batch. */
const ORDINARY: Pick<LiveRoute, "attempt"> = { attempt }

/** Sends an entry as the request that every server of the protocol knows. Never rejects. */
export const sendAlone = (job: Job, route = ORDINARY) => job.inContext(() => postAlone(job, route))

async function postAlone({ incarnation, take, settle, signal }: Job, route: typeof ORDINARY) {
  const entry = take(performance.now())
  if (!entry) return
  const init = {
    method: entry.head ? "HEAD" : "POST",
    headers: headersOf(entry),
    body: entry.text ?? entry.bytes,
    isBackground: true,
    signal,
  }
  const reply = await route.attempt(incarnation.stream, incarnation.bound(init))
  if (reply instanceof Failure) return settle(reply)
  const { status, headers } = reply
  settle({
    status,
    offset: headers.get("stream-next-offset") ?? undefined,
    closed: headers.get("stream-closed") === "true",
  })
}

export const headersOf = ({
  contentType,
  producer,
  note,
  ifMatch,
  seq,
  close,
}: Entry): Record<string, string> => ({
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
