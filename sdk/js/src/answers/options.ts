// Checks the options, and defines their defaults.

import { membersOf } from "../core/text.ts"
import { FORMATS, MESSAGES, type Ending } from "./endings.ts"
import { accessTo, defaultUrl } from "./environment.ts"
import { AnswerError, guarded, guardedOnError } from "./error.ts"
import type { AnswersOptions, ClientRequest, HistoryStore, KeepOptions } from "./types.ts"

export type Settings = ReturnType<typeof settle>

/** In seconds. */
const TIMES = {
  ttl: 86_400,
  heartbeat: 5,
  deadAfter: 20,
  startTimeout: 5,
  retryTimeout: 60,
  endTimeout: 10,
  flushInterval: 0,
}
const OTHERS = {
  url: "",
  auth: "",
  headers: "",
  fetch: "",
  format: "",
  onError: "function",
  onEnd: "function",
  waitUntil: "function",
  exact: "boolean",
  keepAlive: "boolean",
  runAhead: "boolean",
  lastEvent: "function",
  history: "",
}

const LONGEST_KEY = 1024

/** Seconds that a timer can wait. Longer ones fire at once. */
const LONGEST_TIMER = 2_000_000

const invalid = (message: string) => new AnswerError("invalid_option", message)

export function settle(options: AnswersOptions) {
  check(options, { ...OTHERS, ...Object.fromEntries(Object.keys(TIMES).map((name) => [name, ""])) })
  const { format, ttl = TIMES.ttl, onEnd, exact = false, keepAlive, waitUntil } = options
  const onError = guardedOnError(options.onError ?? console.error)
  const time = (name: keyof typeof TIMES, least?: number) =>
    milliseconds(name, options[name] ?? TIMES[name], least)
  if (format !== undefined && !FORMATS.includes(format))
    throw invalid(`\`format\` must be one of ${FORMATS.join(", ")}`)
  if (!Number.isSafeInteger(ttl) || ttl < 1)
    throw invalid(`\`ttl\` must be a whole number of seconds, not ${ttl}`)
  const heartbeatMs = time("heartbeat", 0.001)
  const deadAfterMs = time("deadAfter")
  if (deadAfterMs <= heartbeatMs) throw invalid("`deadAfter` must be longer than `heartbeat`")
  const flushMs = Math.min(time("flushInterval"), heartbeatMs)

  const url = baseUrl(options.url ?? defaultUrl() ?? "http://localhost:4437/v1/stream")
  return {
    url,
    ...accessTo(url, options),
    format,
    ttl,
    heartbeatMs,
    deadAfterMs,
    startMs: time("startTimeout"),
    retryMs: time("retryTimeout"),
    endMs: time("endTimeout", 0.001),
    flushMs,
    exact,
    isIdFirst: false,
    /** Whether the request shows that its client is `resumableFetch`. */
    isResumable: false,
    runAhead: options.runAhead ?? false,
    lastEvent: options.lastEvent && guardedLastEvent(options.lastEvent, onError),
    history: checkedStore(options.history),
    keepAlive,
    onEnd,
    onError,
    waitUntil: waitUntil && guarded(waitUntil, onError),
  }
}

function checkedStore(store?: HistoryStore) {
  if (store === undefined || store === null) return undefined
  if (typeof store.load === "function" && typeof store.update === "function") return store
  throw invalid("`history` must have the functions `load` and `update`")
}

/** The application's last event as a function that never throws. A failure gives no text. */
const guardedLastEvent =
  (
    lastEvent: NonNullable<AnswersOptions["lastEvent"]>,
    onError: (error: unknown) => void,
  ): ((ending: Ending) => string | undefined) =>
  (ending) => {
    try {
      const text = lastEvent(ending, MESSAGES[ending]) ?? ""
      if (typeof text !== "string") throw invalid("`lastEvent` must return a string, or nothing")
      return text || undefined
    } catch (error) {
      return void onError(error)
    }
  }

/** @param types of the known options. An empty one is checked elsewhere */
export function check(options: object, types: Record<string, string>) {
  for (const [name, value] of Object.entries(options)) {
    if (!Object.hasOwn(types, name))
      throw invalid(
        `there is no option \`${name}\`. The options are ${Object.keys(types).join(", ")}`,
      )
    if (types[name] && value !== undefined && !types[name].includes(typeof value))
      throw invalid(`\`${name}\` must be a ${types[name]}`)
  }
}

const isRequest = (given: unknown): given is ClientRequest => "headers" in membersOf(given)

/** The third argument of `keep`. */
export function keepOptions(given: KeepOptions | ClientRequest | null | undefined): KeepOptions {
  if (isRequest(given)) return { request: given }
  // A missing header is null.
  const options = { ...given, key: given?.key ?? undefined }
  check(options, {
    request: "object",
    key: "string",
    join: "boolean",
    onEnd: "function",
    exact: "boolean",
  })
  if (options.key && options.key.length > LONGEST_KEY)
    throw invalid(`\`key\` must not be longer than ${LONGEST_KEY} characters`)
  return options
}

export function milliseconds(name: string, seconds: unknown, least = 0) {
  if (typeof seconds === "number" && seconds >= least && seconds <= LONGEST_TIMER)
    return 1000 * seconds
  throw invalid(
    `\`${name}\` must be a number of seconds from ${least} to ${LONGEST_TIMER}, not ${seconds}`,
  )
}

/** The URL is not quoted in the error: it may have a password. */
function baseUrl(text: string) {
  const url = URL.parse(text)
  if (url && /^https?:$/.test(url.protocol) && url.href === url.origin + url.pathname)
    return url.href.replace(/\/+$/, "")
  throw invalid(
    "`url` or STREAM_URL must have the form http://localhost:4437/v1/stream, without a user, a query or a fragment",
  )
}
