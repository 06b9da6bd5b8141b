// One request with `Stream-Append: live` to the batch route. Each of its lines stands for a request,
// at a fraction of the cost. It needs the modules of Node.js: `fetch` does not promise a response
// before its request has ended.

import type { IncomingMessage } from "node:http"
import { begin } from "./by-node.ts"
import { nameOf, type Stream } from "./credentials.ts"
import { networkError } from "./exchange.ts"
import { Failure } from "./failure.ts"
import { ATTEMPT_MS } from "./request.ts"

const HEADERS = {
  "stream-append": "live",
  "content-type": "application/x-ndjson",
  "accept-encoding": "identity",
  // Otherwise a proxy in Go, such as Traefik, holds the response back until the body has ended.
  connection: "close",
}

/**
 * Empty lines that must return before messages follow. Some proxies pass on the beginning of a body,
 * but nothing after the response has begun.
 */
const PROBES = 2

/** Statuses that say nothing about whether a live batch can pass. */
const TEMPORARY = [429, 502, 503, 504]

export interface Times {
  /** The limit for the empty lines. */
  probeMs: number
  /** The time for which lines are taken. */
  ageMs: number
}

/**
 * Why a live batch takes no more lines: its age, the server's end line, an outage or a broken
 * connection, refused credentials, or a server or proxy that cannot do it.
 */
export type Reason = "aged" | "ended" | "broken" | "denied" | "unsupported"

interface Owner {
  onOpen(): void
  /** Is called once. Lines that were sent may still be answered. */
  onRetired(reason: Reason): void
}

/** A line of the response. */
interface Received {
  id?: number
  results?: unknown
  end?: object
  running?: number[]
}

/** The answer to a line, in the form of a response. Nothing if the server has not run the line. */
type Answer = { status: number; json(): Received } | Failure | undefined

type Timer = ReturnType<typeof setTimeout>

export class LiveBatch {
  #route
  #times
  #owner
  #request
  #avoidConnections
  #state: "probing" | "open" | "retired" = "probing"
  #probes = 0
  /** By the wall clock, because timers stop while the machine is suspended. */
  #openedAt = 0
  /** Ends the state. */
  #stateTimer: Timer
  #silenceTimer: Timer | undefined
  #nextId = 0
  /** The oldest comes first. */
  #unanswered: Map<number, { sentAt: number; settle(answer: Answer): void }> = new Map()
  /** The beginning of the next line of the response. */
  #begun = ""

  constructor(route: Stream, times: Times, owner: Owner) {
    this.#route = route
    this.#times = times
    this.#owner = owner
    const headers = { ...route.headers, ...HEADERS }
    const { request, avoidConnections } = begin(route.url, { method: "POST", headers })
    this.#request = request
    this.#avoidConnections = avoidConnections
    this.#stateTimer = later(times.probeMs, () => this.#retire("unsupported"))
    request.on("socket", (socket) => socket.unref())
    request.on("error", (error) => this.#break(error))
    request.on("response", (response) => this.#receive(response))
    request.write("\n")
  }

  /** Whether it takes lines. */
  get isOpen() {
    if (this.#state === "open" && Date.now() - this.#openedAt >= this.#times.ageMs)
      this.#retire("aged")
    return this.#state === "open"
  }

  /** Sends the body of a batch request as a line. Never rejects. */
  send(body: string) {
    return new Promise<Answer>((settle) => {
      if (this.#state !== "open") return settle(undefined)
      const id = this.#nextId++
      if (!this.#unanswered.size) this.#request.socket?.ref()
      this.#unanswered.set(id, { sentAt: performance.now(), settle })
      if (!this.#silenceTimer) this.#watchSilence()
      this.#request.write(`{"id":${id},${body.slice(1)}\n`)
    })
  }

  #receive(response: IncomingMessage) {
    const { statusCode = 0, headers } = response
    response.on("error", (error) => this.#break(error))
    if (statusCode === 401 || statusCode === 403) return this.#retire("denied")
    if (TEMPORARY.includes(statusCode)) return this.#retire("broken")
    if (statusCode !== 200 || headers["stream-append"] !== "live")
      return this.#retire("unsupported")
    response.setEncoding("utf8")
    response.on("data", (text: string) => {
      const lines = (this.#begun + text).split("\n")
      this.#begun = lines.pop() ?? ""
      for (const line of lines) this.#read(line)
    })
    response.on("end", () => this.#break(new Error("the response has ended")))
  }

  #read(line: string) {
    if (!line) return this.#countProbe()
    const received = parse(line)
    if (received?.id !== undefined) {
      this.#settle(received.id, { status: 200, json: () => received })
    } else if (received?.end && Array.isArray(received.running)) {
      for (const id of this.#unanswered.keys())
        if (!received.running.includes(id)) this.#settle(id, undefined)
      this.#retire("ended")
    } else {
      this.#break(new Error("a line of the response is not from a stream server"))
    }
  }

  #countProbe() {
    if (this.#state !== "probing") return
    if (++this.#probes < PROBES) return void this.#request.write("\n")
    this.#state = "open"
    this.#openedAt = Date.now()
    clearTimeout(this.#stateTimer)
    this.#stateTimer = later(this.#times.ageMs, () => this.#retire("aged"))
    this.#owner.onOpen()
  }

  #settle(id: number, answer: Answer) {
    this.#unanswered.get(id)?.settle(answer)
    this.#unanswered.delete(id)
    if (!this.#unanswered.size) this.#request.socket?.unref()
  }

  /** One timer serves all lines. */
  #watchSilence = () => {
    this.#silenceTimer = undefined
    const [oldest] = this.#unanswered.values()
    const { limitMs = ATTEMPT_MS } = this.#route
    if (!oldest || limitMs === Infinity) return
    const leftMs = oldest.sentAt + limitMs - performance.now()
    if (leftMs > 0) return void (this.#silenceTimer = later(leftMs, this.#watchSilence))
    this.#avoidConnections()
    this.#break(new Error(`nothing has arrived for ${limitMs} ms`))
  }

  /** Takes no more lines. The server then answers the others, and ends its response. */
  #retire(reason: Reason) {
    if (this.#state === "retired") return
    const wasOpen = this.#state === "open"
    this.#state = "retired"
    clearTimeout(this.#stateTimer)
    this.#owner.onRetired(reason)
    if (!wasOpen) return void this.#request.destroy()
    // An abort would be an error in the logs of proxies.
    this.#request.end()
    this.#stateTimer = later(this.#times.probeMs, this.#closeIfAnswered)
  }

  #closeIfAnswered = () => {
    if (!this.#unanswered.size) this.#request.destroy()
    else this.#stateTimer = later(this.#times.probeMs, this.#closeIfAnswered)
  }

  /** Each unanswered line is a request that has failed. */
  #break(cause: Error) {
    this.#retire("broken")
    clearTimeout(this.#stateTimer)
    clearTimeout(this.#silenceTimer)
    this.#request.destroy()
    const { reason, isClosed } = networkError(cause)
    const message = `the server does not answer (${reason})`
    const failure = new Failure("unavailable", message, { cause, isStale: isClosed })
    const named = failure.about(`POST ${nameOf(this.#route)}`)
    for (const id of this.#unanswered.keys()) this.#settle(id, named)
  }
}

/** Sets a timer that keeps no program alive. Fake timers of tests may be numbers. */
function later(ms: number, run: () => void) {
  const timer = setTimeout(run, Math.ceil(ms))
  timer.unref?.()
  return timer
}

function parse(line: string): Received | undefined {
  try {
    return JSON.parse(line)
  } catch {
    return undefined
  }
}
