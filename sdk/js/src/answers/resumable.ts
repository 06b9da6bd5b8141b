// The browser's side of an answer: a `fetch` whose responses survive a broken connection.
//
// The page receives only whole events. After a break, a GET of the resume route names the answer
// and the page's position in it. The application confirms both, and sends the rest.

import { membersOf } from "../core/text.ts"
import type { Connect } from "./connection.ts"
import { Continuation, type Limits } from "./continuation.ts"
import { HEADER, WHICH } from "./position.ts"
import { MISSED_HEARTBEATS } from "./reconnect.ts"
import { ResumeError, unavailable } from "./resume-error.ts"
import { Watcher } from "./watcher.ts"

/** Options of {@link resumableFetch}. All times are in seconds. */
export interface ResumableFetchOptions {
  /** Sends each request, so it can add a fresh token. Default: the global `fetch`. */
  fetch?: typeof fetch
  /**
   * Time without data after which a connection is replaced. It remains open until the headers of
   * the new one arrive. If the silence continues, the new one gets twice the time. It should be
   * three times the application's `heartbeat`. Default: 15.
   *
   * A new connection receives only stored text, even if the answer has the option `runAhead`.
   */
  silenceTimeout?: number
  /**
   * Time for which a visible page tries to reconnect. A hidden page does not give up. Default: 60.
   *
   * A silent connection that cannot be replaced may be healthy. It is given up only after eight
   * times the sum of both options. So is a request whose response does not begin.
   */
  retryTimeout?: number
  /**
   * Time between two checks for the answers of other devices. A page also checks when it is shown or
   * comes online, and after each answer. Default: 4.
   */
  checkInterval?: number
}

/** A `fetch` for the routes of one chat. */
export type ResumableFetch = typeof fetch & {
  /**
   * The id of the answer that the newest call has received, for the option `answer` of `stop`. It
   * is empty until the response arrives. After a refusal such as 429, it has its previous value.
   */
  answer: string
}

/** In seconds. The application's default `heartbeat` is 5. */
const TIMES = { silenceTimeout: MISSED_HEARTBEATS * 5, retryTimeout: 60, checkInterval: 4 }

/** Seconds that a timer can wait. */
const LONGEST_TIMER = 2_000_000

/**
 * A silent connection that cannot be replaced may still be healthy. The page gives it up after this
 * multiple of `silenceTimeout + retryTimeout`, which is ten minutes by default.
 */
const PATIENCE = 8

function milliseconds(options: ResumableFetchOptions, name: keyof typeof TIMES) {
  const seconds = options[name] ?? TIMES[name]
  if (typeof seconds === "number" && seconds > 0 && seconds <= LONGEST_TIMER) return 1000 * seconds
  throw new ResumeError("invalid_option", `\`${name}\` must be a number of seconds above 0.`)
}

/** Limits the wait for the first headers. The request may be a question, so it is not repeated. */
function inTime(
  responded: Promise<Response>,
  { silenceMs, patienceMs }: Limits,
): Promise<Response> {
  return new Promise((resolve, reject) => {
    let leftMs = patienceMs
    // Count timer ticks instead of elapsed time, so that a suspension of the page uses up at most
    // one tick.
    const timer = setInterval(() => {
      leftMs -= silenceMs
      if (leftMs > 0) return
      clearInterval(timer)
      reject(unavailable())
      responded.then(({ body }) => body?.cancel()).catch(() => {})
    }, silenceMs)
    responded.then(resolve, reject).finally(() => clearInterval(timer))
  })
}

function withBody(response: Response, body: ReadableStream<Uint8Array>) {
  const result = Object.defineProperty(new Response(body, response), "url", { value: response.url })
  if (result.body) return result
  // React Native's `Response` cannot contain a stream.
  async function text() {
    const reader = body.getReader()
    // Each piece has whole characters.
    const decoder = new TextDecoder()
    let all = ""
    for (let piece; !(piece = await reader.read()).done;) all += decoder.decode(piece.value)
    return all
  }
  return Object.defineProperties(result, { body: { value: body }, text: { value: text } })
}

/** Returns the `fetch`, and the watcher that knows what this `fetch` has received. */
export function createResumable(resumeUrl: string | URL, options: ResumableFetchOptions) {
  if (!(typeof resumeUrl === "string" || resumeUrl instanceof URL))
    throw new ResumeError("invalid_option", "`resumableFetch` needs the URL of the resume route.")
  const silenceMs = milliseconds(options, "silenceTimeout")
  const retryMs = milliseconds(options, "retryTimeout")
  const limits = { silenceMs, retryMs, patienceMs: PATIENCE * (silenceMs + retryMs) }
  let calls = 0
  /** The watcher's checks use the headers and credentials of the newest call. */
  let connectAsNewest = connector(new Headers())
  const watcher = new Watcher(
    (signal) => connectAsNewest(WHICH, signal),
    milliseconds(options, "checkInterval"),
  )

  const resumable: ResumableFetch = Object.assign(send, { answer: "" })

  function connector(headers: Headers, credentials?: RequestInit["credentials"]): Connect {
    return (position, signal) => {
      const { fetch: base = fetch } = options
      const own = new Headers(headers)
      for (const name of ["content-type", "content-length"]) own.delete(name)
      own.set(HEADER, position)
      return base(resumeUrl, { headers: own, credentials, signal, cache: "no-store" })
    }
  }

  /** @param error of a body. With any other code, the page has all that there is */
  function onError(error: unknown) {
    const { code } = membersOf(error)
    if (code === "unavailable" || code === "refused") watcher.onFailure()
  }

  async function send(input: string | URL | Request, init?: RequestInit) {
    const { fetch: base = fetch } = options
    const request = input instanceof Request ? input : undefined
    const { credentials = request?.credentials, signal = request?.signal } = init ?? {}
    const headers = new Headers(init?.headers ?? request?.headers)
    const call = ++calls
    const previous = resumable.answer
    resumable.answer = ""
    headers.set(HEADER, "new")
    const connect = (connectAsNewest = connector(headers, credentials))
    const responded = inTime(Promise.resolve(base(input, { ...init, headers })), limits)
    watcher.onRequest(init?.method ?? request?.method ?? "GET", responded)
    const response = await responded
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
    if (call === calls) watcher.onAnswer((resumable.answer = answer))
    const continuation = new Continuation(answer, response, connect, limits)
    return withBody(response, continuation.body(signal, onError))
  }
  return { resumable, watcher }
}
