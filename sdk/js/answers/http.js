// @ts-check
// The requests and responses of applications, as the web's classes or as those of Node.js.
"use strict"

const { AnswerError } = require("../client/error.js")
const { isEventStream, kindOf } = require("./events.js")
const { HEADER } = require("./position.js")

/**
 * @typedef {{ id?: string, sequence?: string | null }} Position The last event that a client has.
 */

const NO_STORE = { "Cache-Control": "no-store" }

/**
 * A header of a request, or an empty text.
 * @param {unknown} request
 * @param {string} name in lower case
 */
function headerOf(request, name) {
  const { headers } = Object(request)
  return String((typeof headers?.get === "function" ? headers.get(name) : headers?.[name]) ?? "")
}

/**
 * @param {import("../answers").ClientRequest | null} [request]
 * @returns {Position}
 */
function positionOf(request) {
  if (!request) return {}
  const { headers, url = "" } = Object(request)
  if (typeof headers !== "object" || !headers) {
    throw new AnswerError(
      "invalid_option",
      "`request` must be a Request, or the request of Node.js, Express or Fastify",
    )
  }
  const header = headerOf(request, "last-event-id")
  // Browsers send an id as UTF-8, and a header has one character for each byte.
  const id = new TextDecoder().decode(Uint8Array.from(header, (byte) => byte.charCodeAt(0)))
  return { id, sequence: new URLSearchParams(/\?[^#]*/.exec(url)?.[0]).get("starting_after") }
}

/**
 * Whether a response can be kept.
 * @param {Response} response
 */
function isAnswer({ status, body, headers }) {
  const kind = kindOf(headers.get("content-type"))
  return Boolean(body && kind && (status === 200 || (status === 201 && kind !== "text")))
}

/**
 * Returns a refusal for the client, and throws for a success that cannot be kept.
 * @param {Response} response
 */
function passOn(response) {
  unlock(response)
  if (response.status === 200) {
    discardBody(response)
    const kinds = "only server-sent events, NDJSON and plain text in UTF-8 can be kept"
    throw new AnswerError(
      "not_event_stream",
      `${kinds}, and the response has the type ${response.headers.get("content-type")}`,
    )
  }
  // `fetch` decompresses a body, but keeps the headers that describe the compressed one.
  if (!response.url || !response.headers.has("content-encoding")) return response
  return new Response(response.body, {
    status: response.status,
    headers: withoutBodyHeaders(response.headers),
  })
}

/** @type {WeakMap<object, ReadableStreamDefaultReader<Uint8Array>>} */
const locks = new WeakMap()

/**
 * Locks a body until `unlock`. Node.js empties an unlocked one when it collects the fetched
 * response that it came from.
 * @param {Response} response
 */
function lock({ body }) {
  if (body?.locked === false) locks.set(body, body.getReader())
}

/** @param {Response} response */
function unlock(response) {
  if (response?.body) locks.get(response.body)?.releaseLock()
  return response
}

/**
 * Stops the model behind a response that will not be read.
 * @param {Response | Function} answer
 * @returns {undefined}
 */
function discardBody(answer) {
  if (typeof answer !== "function")
    unlock(answer)
      ?.body?.cancel?.()
      .catch(() => {})
}

/**
 * @param {ReadableStream<Uint8Array> | string} body
 * @param {import("./endings.js").Format | undefined} format
 * @param {Headers} [given] the headers of the application
 * @param {{ type?: string, status?: number, position?: string }} [options]
 */
function eventResponse(body, format, given, options = {}) {
  const { type = "text/event-stream", status = 200, position } = options
  const headers = withoutBodyHeaders(given)
  if (position) headers.set(HEADER, position)
  headers.set("Content-Type", /^text\/(?!.*charset)/i.test(type) ? `${type}; charset=utf-8` : type)
  headers.set("Cache-Control", "no-cache, no-transform")
  headers.set("X-Accel-Buffering", "no")
  // Browsers hold plain text back to guess its type.
  if (!isEventStream(type)) headers.set("X-Content-Type-Options", "nosniff")
  else if (!given && (format ?? "ai-sdk").startsWith("ai-sdk"))
    headers.set("X-Vercel-AI-UI-Message-Stream", "v1")
  return new Response(body, { status, headers })
}

/**
 * A copy without the headers that describe the body as the application had it.
 * @param {Headers} [given]
 */
function withoutBodyHeaders(given) {
  const headers = new Headers(given)
  for (const name of ["content-length", "content-encoding", "transfer-encoding", "etag", HEADER])
    headers.delete(name)
  return headers
}

/** @type {typeof import("../answers").pipe} */
async function pipe(source, target) {
  const { status, headers, body } = await source
  const reader = body?.getReader()
  let resume = () => {}
  const leave = () => {
    reader?.cancel().catch(() => {})
    resume()
  }
  if (target.destroyed) return leave()
  target.on("close", leave)
  target.on("drain", () => resume())
  target.statusCode = status
  headers.forEach((value, name) => {
    const cookies = name === "set-cookie" && target.getHeader(name)
    target.setHeader(name, cookies ? [cookies, value].flat().map(String) : value)
  })
  try {
    if (reader) target.flushHeaders?.()
    for (let piece = await reader?.read(); piece && !piece.done; piece = await reader?.read()) {
      if (!target.write(piece.value) && !target.destroyed)
        await new Promise((resolve) => (resume = () => resolve(undefined)))
    }
    target.end()
  } catch {
    // A broken body is the ending of a cut text, and the client must see it.
    target.destroy()
  }
}

module.exports = {
  NO_STORE,
  discardBody,
  eventResponse,
  headerOf,
  isAnswer,
  lock,
  passOn,
  pipe,
  positionOf,
  unlock,
  withoutBodyHeaders,
}
