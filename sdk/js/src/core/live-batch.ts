// One request with `Stream-Append: live` to the batch route. Each of its lines stands for a request,
// at a fraction of the cost. It needs the modules of Node.js: `fetch` does not promise a response
// before its request has ended.

import type { IncomingMessage } from "node:http"
import { begin, isDirect } from "./by-node.ts"
import { nameOf, type Stream } from "./credentials.ts"
import { networkError } from "./exchange.ts"
import { Failure } from "./failure.ts"
import { ATTEMPT_MS } from "./request.ts"

/** Asks the server for the port from which the request has arrived. */
export const ASK_FOR_PORT = { "stream-batch": "live" }

const HEADERS = {
  "stream-append": "live",
  "content-type": "application/x-ndjson",
  "accept-encoding": "identity",
  // The way may have changed since the ordinary request that has shown it.
  ...ASK_FOR_PORT,
}

/** A line of the response. */
interface Received {
  id?: number
  results?: unknown
  end?: object
  running?: number[]
}

/** The answer to a line. Nothing if the server has not run the line. */
export type Answer = Pick<Received, "results"> | Failure | undefined

type Timer = ReturnType<typeof setTimeout>

export class LiveBatch {
  #route
  #ageMs
  #onRetired
  #request
  #avoidConnections
  #state: "opening" | "open" | "retired" = "opening"
  /** By the wall clock, because timers stop while the machine is suspended. */
  #begunAt = Date.now()
  /** Retires it, and later closes it. */
  #stateTimer: Timer
  #silenceTimer: Timer | undefined
  #nextId = 0
  /** The oldest comes first. */
  #unanswered: Map<number, { sentAt: number; settle(answer: Answer): void }> = new Map()
  /** The beginning of the next line of the response. */
  #begun = ""

  /**
   * @param ageMs the time after which it takes no lines
   * @param onRetired is called once. Lines that were sent may still be answered
   */
  constructor(route: Stream, ageMs: number, onRetired: (hasFailed: boolean) => void) {
    this.#route = route
    this.#ageMs = ageMs
    this.#onRetired = onRetired
    const headers = { ...route.headers, ...HEADERS }
    const { request, avoidConnections } = begin(route.url, { method: "POST", headers })
    this.#request = request
    this.#avoidConnections = avoidConnections
    this.#stateTimer = later(ageMs, () => this.#retire(!this.isOpen))
    request.on("socket", (socket) => socket.unref())
    request.on("error", (error) => this.#break(error))
    request.on("response", (response) => this.#receive(response))
    request.flushHeaders()
  }

  /** Whether the server has accepted it, and it is not retired. */
  get isOpen() {
    return this.#state === "open"
  }

  /** As `isOpen`, but also checks its age. */
  takesLine() {
    if (this.isOpen && Date.now() - this.#begunAt >= this.#ageMs) this.#retire(false)
    return this.isOpen
  }

  /**
   * Sends a line.
   *
   * @param entries a JSON array
   * @param sentAt the present time, by `performance.now`
   */
  send(entries: string, sentAt: number, settle: (answer: Answer) => void) {
    if (!this.isOpen) return settle(undefined)
    const id = this.#nextId++
    if (!this.#unanswered.size) this.#request.socket?.ref()
    this.#unanswered.set(id, { sentAt, settle })
    if (!this.#silenceTimer) this.#watchSilence()
    const line = `{"id":${id},"entries":${entries}}\n`
    const size = globalThis.Buffer.byteLength(line).toString(16)
    // `request.write` would pass this chunk to the socket in four pieces, and in a later tick.
    this.#request.socket?.write(`${size}\r\n${line}\r\n`)
  }

  #receive(response: IncomingMessage) {
    response.on("error", (error) => this.#break(error))
    const isAccepted = response.statusCode === 200 && response.headers["stream-append"] === "live"
    if (this.#state !== "opening" || !isAccepted || !isDirect(response)) return this.#retire(true)
    this.#state = "open"
    response.setEncoding("utf8")
    response.on("data", (text: string) => {
      const lines = (this.#begun + text).split("\n")
      this.#begun = lines.pop() ?? ""
      for (const line of lines) this.#read(line)
    })
    response.on("end", () => this.#break(new Error("the response has ended")))
  }

  #read(line: string) {
    const received = parse(line)
    if (received?.id !== undefined) {
      this.#settle(received.id, received)
    } else if (received?.end && Array.isArray(received.running)) {
      this.#retire(true)
      for (const id of this.#unanswered.keys())
        if (!received.running.includes(id)) this.#settle(id, undefined)
    } else {
      this.#break(new Error("a line of the response is not from a stream server"))
    }
  }

  #settle(id: number, answer: Answer) {
    const line = this.#unanswered.get(id)
    this.#unanswered.delete(id)
    if (!this.#unanswered.size) this.#request.socket?.unref()
    line?.settle(answer)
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
  #retire(hasFailed: boolean) {
    if (this.#state === "retired") return
    const wasOpen = this.isOpen
    this.#state = "retired"
    clearTimeout(this.#stateTimer)
    this.#onRetired(hasFailed)
    if (!wasOpen) return void this.#request.destroy()
    this.#request.end()
    this.#stateTimer = later(this.#ageMs, this.#closeIfAnswered)
  }

  #closeIfAnswered = () => {
    if (!this.#unanswered.size) this.#request.destroy()
    else this.#stateTimer = later(this.#ageMs, this.#closeIfAnswered)
  }

  /** Each unanswered line is a request that has failed. */
  #break(cause: Error) {
    this.#retire(true)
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
