// @ts-check
// The one route of a chat: GET follows it, and POST takes a turn or stops one.
"use strict"

const { checkedTools } = require("../../answers/untrusted.js")
const { track } = require("../../client/running.js")
const { toJson } = require("../../client/text.js")
const { ChatError } = require("../error.js")
const { copyOf, isObject } = require("../json.js")
const { parsePosition, parseRequest } = require("../requests.js")
const { Feed } = require("./feed.js")
const { readHistory } = require("./history.js")
const { json, problem, readJson } = require("./http.js")
const { writeRow } = require("./list.js")
const { addressOf, idsOf, invalidOption } = require("./options.js")
const { Claim, stop, storeAnswers } = require("./turns.js")
const { abandon, write } = require("./write.js")

/** @typedef {import("./options.js").Address} Address */
/** @typedef {import("../index").ChatHandlers<any> & { browserTools: string[] }} Handlers */

/** Ends a request with the response of `admit`. */
class Refusal extends Error {
  /** @param {Response} response */
  constructor(response) {
    super("`admit` has refused the turn")
    this.response = response
  }
}

/**
 * Makes `shutdown` wait for the log, too. The recording of a run ends it at the deadline.
 *
 * @template T
 * @param {Promise<T>} work
 */
const tracked = (work) => work.finally(track())

/**
 * @param {import("./options.js").Settings} settings
 * @param {import("../index").ChatName} name
 * @param {import("../index").ChatRequest} request
 * @param {import("../index").ChatAnswer<any> | import("../index").ChatHandlers<any>} given
 */
async function handle(settings, name, request, given) {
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
    const answers = { ...settings.answers, isRoute: true }
    chat = addressOf({ ...settings, answers }, name)
    return await respond(chat, request, handlers)
  } catch (error) {
    if (error instanceof Refusal) return error.response
    return problem(error, (chat ?? settings).answers.onError)
  }
}

/**
 * @param {Address} chat
 * @param {import("../index").ChatRequest} request
 * @param {Handlers} handlers
 */
async function respond(chat, request, handlers) {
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

/**
 * An edit may keep a link that `admit` or `add` has stored, although no browser could send it.
 * @param {Address} chat
 * @param {unknown} body
 */
async function parseBody(chat, body) {
  try {
    return parseRequest(chat.format, body)
  } catch (error) {
    if (!(error instanceof ChatError && isObject(body) && body.kind === "edit")) throw error
    return parseRequest(chat.format, body, (await readHistory(chat))?.messages)
  }
}

/**
 * @param {Address} chat
 * @param {{ body: Record<string, unknown>, message?: import("../records.js").Message }} request
 * @param {Handlers} handlers
 * @returns {import("./turns.js").Admit}
 */
const admission =
  (chat, { body, message: question }, { admit }) =>
  async (turn, prompt) => {
    if (!admit) return undefined
    const messages = copyOf(prompt)
    /** @type {any} */
    const result = await admit({ kind: turn.kind, messages, body, ...idsOf(chat, turn) })
    if (result === undefined || result === null) return undefined
    // Frameworks replace the class `Response`, so `instanceof` would refuse some responses.
    if (typeof result.status === "number" && result.headers) throw new Refusal(result)
    if (!isObject(result.message))
      throw invalidOption("`admit` must return nothing, a Response, or `{ message }`")
    return question && JSON.parse(toJson({ ...result.message, id: question.id, role: "user" }))
  }

/**
 * @param {Address} chat
 * @param {import("../requests.js").TurnRequest} request
 * @param {Handlers} handlers
 */
async function takeTurn(chat, request, handlers) {
  const { admit, answer, enqueue, browserTools } = handlers
  const { body } = request
  const wait = enqueue ? chat.queueMs : Math.ceil(chat.answers.deadAfterMs)
  const claim = new Claim(
    chat,
    request,
    wait,
    !enqueue,
    browserTools,
    admit && admission(chat, request, handlers),
  )
  const { run, reply, history, incarnation } = await claim.take()
  const fail = (/** @type {unknown} */ error) => abandon(chat, history, error)
  if (incarnation && answer) {
    const written = tracked(
      write(chat, history, incarnation, body, answer, claim.opened).catch(fail),
    )
    chat.answers.waitUntil?.(written)
  }
  const job = { name: [...chat.name], run, body, ...(browserTools.length > 0 && { browserTools }) }
  const queued = incarnation && enqueue && Promise.resolve(job).then(enqueue).catch(fail)
  // A repeated request also writes the row, because the first worker may have died before it did.
  const at = history.last.at ?? Date.now()
  const listed =
    request.kind !== "continue" && writeRow(chat, history.messages, at).catch(chat.answers.onError)
  await Promise.all([queued, listed])
  return { run, reply }
}

module.exports = { handle, tracked }
