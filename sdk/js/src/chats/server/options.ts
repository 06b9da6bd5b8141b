// Checks the options of `createChats`, and finds the streams of a chat.

import { AnswerError, guardedOnError } from "../../answers/error.ts"
import type { Message } from "../../answers/message.ts"
import { chatListOf, historyOf, locate, runStreamOf } from "../../answers/names.ts"
import { settle } from "../../answers/options.ts"
import type { AnswersOptions } from "../../answers/types.ts"
import { aiSdk } from "../formats/ai-sdk.ts"
import { pick } from "../json.ts"
import type { Format } from "../records.ts"
import { Cache } from "./cache.ts"
import type { ChatErrorContext, ChatIds, ChatName, ChatsOptions } from "./types.ts"

export type Settings = ReturnType<typeof settingsOf>
export type Address = ReturnType<typeof addressOf>

/** Options that mean the same as in `createAnswers`. */
const SHARED = [
  "url",
  "auth",
  "headers",
  "fetch",
  "heartbeat",
  "deadAfter",
  "startTimeout",
  "retryTimeout",
  "flushInterval",
  "onError",
  "waitUntil",
] as const

const LIMITS = {
  maxBody: 4 << 20,
  cacheBytes: 32 << 20,
  queueTimeout: 300,
  followFor: 60,
  runTtl: 30 * 86_400,
}

const FORMAT_FUNCTIONS = ["question", "draft", "answer", "repair", "isWaiting", "text"] as const

/** Timers overflow after 24 days. */
const MAX_SECONDS = 2_000_000

export const invalidOption = (message: string) => new AnswerError("invalid_option", message)

export function settingsOf(options: ChatsOptions<Message>) {
  const known = ["format", "onEnd", ...Object.keys(LIMITS), ...SHARED]
  const unknown = Object.keys(options).find((name) => !known.includes(name))
  if (unknown)
    throw invalidOption(`there is no option \`${unknown}\`. The options are ${known.join(", ")}`)
  const format: Format = options.format ?? aiSdk
  if (FORMAT_FUNCTIONS.some((name) => typeof format[name] !== "function")) {
    throw invalidOption(
      `\`format\` is aiSdk, plainText, or an object with the functions ${FORMAT_FUNCTIONS.join(", ")}`,
    )
  }
  function limit(name: keyof typeof LIMITS, unit: string, most: number) {
    const value = options[name] ?? LIMITS[name]
    if (typeof value === "number" && value > 0 && value <= most) return value
    throw invalidOption(
      `\`${name}\` is a number of ${unit} above 0 and up to ${most}, not ${value}`,
    )
  }
  if (typeof (options.onEnd ?? (() => {})) !== "function")
    throw invalidOption("`onEnd` must be a function")
  const onError = options.onError ?? console.error
  return {
    answers: settle(pick(options, ...SHARED) as AnswersOptions),
    report: (error: unknown, context: ChatErrorContext) =>
      guardedOnError((cause) => onError(cause, context))(error),
    cache: new Cache(options.cacheBytes === 0 ? 0 : limit("cacheBytes", "bytes", 2 ** 40)),
    runTtl: Math.ceil(limit("runTtl", "seconds", 2 ** 31)),
    format,
    onEnd: options.onEnd,
    maxBody: limit("maxBody", "bytes", 1 << 28),
    queueMs: Math.ceil(1000 * limit("queueTimeout", "seconds", MAX_SECONDS)),
    followMs: Math.ceil(1000 * limit("followFor", "seconds", MAX_SECONDS)),
  }
}

export const partsOf = (name: ChatName) =>
  typeof name === "string" ? name.split("/") : [name].flat()

/** The stream that lists the chats of an owner. */
export const listOf = (settings: Settings, owner: ChatName) =>
  chatListOf(settings.answers, partsOf(owner))

/**
 * The streams of one chat, with the settings.
 * @param retryMs time for which requests wait for the server
 */
export function addressOf(
  settings: Settings,
  name: ChatName,
  retryMs: number = settings.answers.startMs,
) {
  const root = { ...locate(settings.answers, name), retryMs }
  // A number and its text name the same streams, so they must also name the same row.
  const parts = partsOf(name).map(String)
  return {
    ...settings,
    answers: reporting(settings, { name: [...parts] }),
    name: parts,
    id: parts[parts.length - 1],
    /** The last answer of `keep`. */
    kept: root,
    log: historyOf(root),
    list: { ...listOf(settings, parts.slice(0, -1)), retryMs },
    run: (run: string) => runStreamOf(root, run),
  }
}

/** The same chat, whose requests wait for the server as long as a writer does. */
export const retrying = (chat: Address): Address => addressOf(chat, chat.name, chat.answers.retryMs)

/** The same chat, whose errors name a run. */
export const duringRun = (chat: Address, turn: { run: string; reply: string }): Address => ({
  ...chat,
  answers: reporting(chat, idsOf(chat, turn)),
})

export const idsOf = (
  { name }: { name: string[] },
  { run, reply }: { run: string; reply: string },
): ChatIds => ({ name: [...name], run, reply })

/** The options of answers, with an `onError` that passes this context. */
const reporting = ({ answers, report }: Settings, context: ChatErrorContext) => ({
  ...answers,
  onError: (error: unknown) => report(error, context),
})
