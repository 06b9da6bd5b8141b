// All that is between one page and the workers: a browser's `fetch`, a network, a proxy and a login.

import { now, sleep } from "./clock.mjs"

const LATENCY_MS = 40

/** One request, with its response. */
class Link {
  #proxy
  #controller
  /** The deliveries that wait while the link stalls. */
  #delayed = []
  #stalls = 0
  #idleTimer
  #leave
  #resolve
  #reject
  isOpen = true
  /** Whether the page has received the worker's whole response. */
  hasEndedWell = false
  /** The times at which the page has received the headers, and has lost or left the connection. */
  respondedAt = Infinity
  releasedAt = Infinity
  /** Whether the page has seen a normal end, which may be a proxy's. */
  hasClosed = false
  /** Whether the worker has sent more than the LF that begins a continuation. */
  hasText = false
  /** If set, the link ends in this way in the middle of the next piece, or in place of its end. */
  tearing

  constructor(proxy, worker, call) {
    this.#proxy = proxy
    this.worker = worker
    this.response = new Promise((resolve, reject) => {
      this.#resolve = resolve
      this.#reject = reject
    })
    this.#leave = worker.backend.serve({ ...call, worker: worker.id }, this)
  }

  head(status, headers) {
    const start = (controller) => {
      this.#controller = controller
      this.respondedAt = now
    }
    const cancel = () => this.abort()
    this.#deliver(() =>
      this.#resolve(new Response(status === 204 ? null : new ReadableStream({ start, cancel }), { status, headers })),
    )
  }

  data(bytes) {
    const piece = this.tearing ? bytes.subarray(0, bytes.length >> 1) : bytes
    this.hasText ||= String(Buffer.from(piece)).trim() !== ""
    this.#deliver(() => this.#controller.enqueue(piece))
    if (this.tearing) this.cut(this.tearing)
  }

  end(isBroken) {
    if (!isBroken && !this.tearing) this.#deliver(() => (this.hasEndedWell = true))
    this.cut(this.tearing ?? (isBroken && !this.#proxy.hidesBreaks ? "reset" : "close"))
  }

  /** `close` ends the body normally. */
  cut(how) {
    this.#deliver(() => {
      if (how !== "close" || !this.#controller) return this.abort(new TypeError("network error"))
      this.#controller.close()
      this.hasClosed = true
      this.releasedAt = now
    })
    this.#disconnect()
  }

  abort(error) {
    this.releasedAt = Math.min(this.releasedAt, now)
    this.#reject(error)
    this.#controller?.error(error)
    this.#delayed.length = 0
    this.#disconnect()
  }

  async stall(ms) {
    this.#stalls++
    if (ms === Infinity) return
    await sleep(ms)
    this.#stalls--
    this.#flush()
  }

  #deliver(delivery) {
    if (!this.isOpen) return
    this.#delayed.push(delivery)
    this.#flush()
    clearTimeout(this.#idleTimer)
    const { idleMs, idleCut } = this.#proxy
    if (idleMs) this.#idleTimer = setTimeout(() => this.cut(idleCut), idleMs)
  }

  #flush() {
    while (!this.#stalls && this.#delayed.length) this.#delayed.shift()()
  }

  #disconnect() {
    if (this.isOpen) this.#leave()
    this.isOpen = false
    clearTimeout(this.#idleTimer)
  }
}

export class Network {
  #proxy
  #workers
  #call
  links = []
  /** The time of each request. */
  requests = []
  /** Whether a request has failed before it reached a worker. */
  hasRefused = false
  /** While they last, new requests fail: `offline`, `silent` or `bad gateway`. */
  outages = []

  /** The first worker receives the question, and the others take turns. */
  constructor(proxy, workers, call) {
    this.#proxy = proxy
    this.#workers = workers
    this.#call = call
  }

  fetch = async (url, { method, headers: given, signal }) => {
    const isQuestion = method === "POST"
    const turn = this.requests.push(now) - 1
    const headers = Object.fromEntries(new Headers(given))
    await sleep(LATENCY_MS)
    signal?.throwIfAborted()
    const [outage] = this.outages
    const hasExpired = now > Number(headers.authorization.split(" ")[1])
    this.hasRefused ||= Boolean(outage) || hasExpired
    if (outage === "offline") throw new TypeError("Failed to fetch")
    if (outage === "silent") return new Promise(() => {})
    if (outage || hasExpired) return new Response("", { status: outage ? 502 : 401 })

    const alive = this.#workers.filter(({ isKilled }) => !isKilled)
    const link = new Link(this.#proxy, alive[turn % alive.length], {
      ...this.#call,
      headers,
      verb: isQuestion ? "ask" : "resume",
    })
    this.links.push(link)
    signal?.addEventListener("abort", () => link.abort(signal.reason))
    return link.response
  }
}
