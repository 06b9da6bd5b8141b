// The one route of a chat: GET follows it, and POST takes a turn or stops one.

import type { Message } from "../../answers/message.ts"
import { track } from "../../answers/running.ts"
import { checkedTools } from "../../answers/untrusted.ts"
import { hasCode } from "../../core/failure.ts"
import { membersOf, toJson } from "../../core/text.ts"
import { ChatError } from "../error.ts"
import { copyOf, isObject } from "../json.ts"
import { parsePosition, parseRequest, type TurnRequest } from "../requests.ts"
import { Feed } from "./feed.ts"
import { readHistory, type History } from "./history.ts"
import { json, problem, readJson } from "./http.ts"
import { writeRow } from "./list.ts"
import {
  addressOf,
  idsOf,
  invalidOption,
  retrying,
  type Address,
  type Settings,
} from "./options.ts"
import { Claim, stop, storeAnswers, type Admit } from "./turns.ts"
import type { ChatAnswer, ChatHandlers, ChatName, ChatRequest } from "./types.ts"
import { abandon, write } from "./write.ts"

type Handlers = ChatHandlers<Message> & { browserTools: string[] }

/** Ends a request with the response of `admit`. */
class Refusal extends Error {
  response

  constructor(response: Response) {
    super("`admit` has refused the turn")
    this.response = response
  }
}

/** Makes `shutdown` wait for the log, too. The recording of a run ends it at the deadline. */
export const tracked = <T>(work: Promise<T>) => work.finally(track())

export async function handle(
  settings: Settings,
  name: ChatName,
  request: ChatRequest,
  given: ChatAnswer<Message> | ChatHandlers<Message>,
) {
  const { browserTools, ...functions } =
    typeof given === "function" ? { answer: given } : { ...given }
  const handlers = { ...functions, browserTools: checkedTools(browserTools) }
  const names = Object.entries(functions).flatMap(([key, value]) =>
    value === undefined ? [] : [typeof value === "function" ? key : "?"],
  )
  if (!/^(admit,)?(answer|enqueue)$/.test(names.sort().join())) {
    throw invalidOption(
      "`handle` takes a function, or an object with one of the functions `answer` and `enqueue`, and optionally `admit` and `browserTools`",
    )
  }
  if (!request?.headers || !request.method)
    throw invalidOption("`handle` takes a Request, or the request of Node.js, Express or Fastify")
  let chat
  try {
    const answers = { ...settings.answers, isBackground: true }
    chat = addressOf({ ...settings, answers }, name)
    return await respond(chat, request, handlers)
  } catch (error) {
    if (error instanceof Refusal) return error.response
    return problem(error, (chat ?? settings).answers.onError)
  }
}

async function respond(chat: Address, request: ChatRequest, handlers: Handlers) {
  if (request.method === "GET") {
    const { searchParams } = new URL(request.url ?? "", "http://localhost")
    return new Feed(chat, parsePosition(searchParams)).respond()
  }
  if (request.method !== "POST")
    throw new ChatError("method_not_allowed", "The route of a chat takes GET and POST.")
  const asked = await parseBody(chat, await readJson(request, chat.maxBody))
  if (asked.kind === "stop") return json(200, { stopped: await stop(chat, asked.id) })
  if (asked.kind !== "answer") return json(202, await tracked(takeTurn(chat, asked, handlers)))
  const admit = admission(chat, asked, handlers)
  return json(200, { stored: await storeAnswers(chat, asked, handlers.browserTools, admit) })
}

/** An edit may keep a link that `admit` or `add` has stored, although no browser could send it. */
async function parseBody(chat: Address, body: unknown) {
  try {
    return parseRequest(chat.format, body)
  } catch (error) {
    if (!(error instanceof ChatError && isObject(body) && body.kind === "edit")) throw error
    return parseRequest(chat.format, body, (await readHistory(chat))?.messages)
  }
}

/** Frameworks replace the class `Response`, so `instanceof` would refuse some responses. */
function isResponse(result: unknown): result is Response {
  const { status, headers } = membersOf(result)
  return typeof status === "number" && Boolean(headers)
}

const admission =
  (
    chat: Address,
    { body, message: question }: { body: Record<string, unknown>; message?: Message },
    { admit }: Handlers,
  ): Admit =>
  async (turn, prompt) => {
    if (!admit) return undefined
    const messages = copyOf(prompt)
    const result = await admit({ kind: turn.kind, messages, body, ...idsOf(chat, turn) })
    if (result === undefined || result === null) return undefined
    if (isResponse(result)) throw new Refusal(result)
    if (!isObject(result.message))
      throw invalidOption("`admit` must return nothing, a Response, or `{ message }`")
    return question && JSON.parse(toJson({ ...result.message, id: question.id, role: "user" }))
  }

async function takeTurn(chat: Address, request: TurnRequest, handlers: Handlers) {
  const { admit, answer, enqueue, browserTools } = handlers
  const { body } = request
  const { deadAfterMs, retryMs } = chat.answers
  // An outage may delay the first append of a living writer.
  const wait = enqueue ? chat.queueMs : Math.ceil(deadAfterMs + retryMs)
  const claim = new Claim(
    chat,
    request,
    wait,
    !enqueue,
    browserTools,
    admit && admission(chat, request, handlers),
  )
  const { run, reply, history, incarnation } = await claim.take()
  const fail = (error: unknown) => abandon(chat, history, error)
  if (incarnation && answer) {
    const written = tracked(
      write(chat, history, incarnation, body, answer, claim.opened).catch(fail),
    )
    chat.answers.waitUntil?.(written)
  }
  const job = { name: [...chat.name], run, body, ...(browserTools.length > 0 && { browserTools }) }
  const queued = incarnation && enqueue && Promise.resolve(job).then(enqueue).catch(fail)
  // A repeated request also writes the row, because the first worker may have died before it did.
  const listed = request.kind !== "continue" && listChat(chat, history)
  await Promise.all([queued, listed])
  return { run, reply }
}

/** Never rejects. After `startTimeout`, it resolves and continues in the background. */
async function listChat(chat: Address, { messages, last }: History) {
  const { onError, waitUntil } = chat.answers
  const at = last.at ?? Date.now()
  try {
    await writeRow(chat, messages, at)
  } catch (error) {
    if (!hasCode(error, "unavailable")) return onError(error)
    const written = tracked(writeRow(retrying(chat), messages, at).catch(onError))
    waitUntil?.(written)
  }
}
