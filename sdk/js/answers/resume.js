// @ts-check
// Serves a stored answer as a response. The first client is served in the same way as all later ones.
"use strict"

const { hasStatus } = require("../client/error.js")
const { GONE, find } = require("../client/lives.js")
const { livePages, readable, storedPages } = require("../client/pages.js")
const { sleep } = require("../client/request.js")
const { detect, lastBlocks } = require("./endings.js")
const { Splitter, dataOf, idOf, isEvent } = require("./events.js")
const { end, join, open } = require("./stored.js")

/** @typedef {import("./options.js").Settings} Settings */
/** @typedef {import("./stored.js").Stored} Stored */
/** @typedef {import("../client/request.js").Stream} Stream */

/** Time between the deletion of an answer and the creation of the one that replaces it. */
const REPLACEMENT_MS = 500

/** @param {Stream} stream @param {Settings} settings @param {Pick<Request, "url" | "headers">} [request] */
async function resume(stream, settings, request) {
  const stored = await open(stream, settings)
  const seen = stored && (await countSeen(stored, request))
  if (!stored || seen === "all") return new Response(null, { status: 204, headers: { "Cache-Control": "no-store" } })
  return respond(stored, settings, { seen })
}

/** The id of an event that has none of its own. @param {Stored} stored @param {number} number */
const eventId = ({ life }, number) => `${life.id}:${number}`

/** Browsers send an id as UTF-8, and a header has one character for each byte. @param {string} header */
const decodeHeader = (header) => new TextDecoder().decode(Uint8Array.from(header, (byte) => byte.charCodeAt(0)))

/**
 * The number of events that the client has. It has none if it names an event that this answer lacks.
 *
 * @param {Stored} stored
 * @param {Pick<Request, "url" | "headers">} [request]
 * @returns {Promise<number | "all">}
 */
async function countSeen(stored, request) {
  const id = decodeHeader(request?.headers.get("last-event-id") ?? "")
  const sequence = request && new URL(request.url).searchParams.get("starting_after")
  if (!id && !sequence) return 0
  const splitter = new Splitter()
  let count = 0
  let seen = 0
  for await (const page of storedPages(stored.life.stream, stored.page)) {
    for (const block of splitter.push(page.text).filter(isEvent)) {
      if (seen) return seen
      count++
      if (id ? id === (idOf(block) ?? eventId(stored, count)) : sequence === String(dataOf(block)?.sequence_number)) seen = count
    }
    if (seen && page.isClosed) return "all"
  }
  return seen
}

/**
 * @param {Stored} stored
 * @param {Settings} settings
 * @param {{ seen?: number, headers?: Headers }} options the events to skip, and the headers of the application
 */
function respond(stored, settings, { seen = 0, headers }) {
  const encoder = new TextEncoder()
  const body = readable(async function* (signal) {
    for await (const text of texts(stored, settings, seen, signal)) if (text) yield encoder.encode(text)
  })
  return eventResponse(body, stored.format, headers)
}

/** @param {ReadableStream<Uint8Array> | string} body @param {Stored["format"]} format @param {Headers} [given] */
function eventResponse(body, format, given) {
  const headers = withoutBodyHeaders(given)
  headers.set("Content-Type", "text/event-stream")
  headers.set("Cache-Control", "no-cache, no-transform")
  headers.set("X-Accel-Buffering", "no")
  if (!given && (format ?? "ai-sdk") === "ai-sdk") headers.set("X-Vercel-AI-UI-Message-Stream", "v1")
  return new Response(body, { headers })
}

/** A copy without the headers that describe the body as the application had it. @param {Headers} [given] */
function withoutBodyHeaders(given) {
  const headers = new Headers(given)
  for (const name of ["content-length", "content-encoding", "transfer-encoding", "etag"]) headers.delete(name)
  return headers
}

/**
 * The text of a response. It never throws: the client learns of each failure by a last event.
 *
 * @param {Stored} stored
 * @param {Settings} settings
 * @param {number} seen
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<string, void, void>}
 */
async function* texts(stored, { heartbeatMs, deadAfterMs, retryMs, onError }, seen, signal) {
  const life = stored.life.retrying(retryMs)
  const splitter = new Splitter()
  let { format } = stored
  let count = 0
  let isDead = false

  /** @param {string} block */
  function numbered(block) {
    // After an id, OpenAI's Python SDK takes the empty line of a comment for an event.
    if (!isEvent(block)) return block
    if (++count <= seen) return ""
    return idOf(block) === undefined ? `${block}id: ${eventId(stored, count)}\n\n` : `${block}\n`
  }

  try {
    for await (const page of livePages(life.stream, stored.page, { waitMs: heartbeatMs, signal })) {
      const blocks = splitter.push(page.text)
      format ??= detect(blocks)
      yield blocks.map(numbered).join("")
      isDead = page.silenceMs >= deadAfterMs
      // The next page has the last event, or the data of a writer that was only slow.
      if (isDead) await end(life, "interrupted", format, page.offset)
      isDead = false
    }
  } catch (error) {
    if (signal.aborted) return
    if (hasStatus(error, ...GONE)) return yield join(lastBlocks(await whyGone(life), format))
    // A reader needs no grant to close.
    if (!(isDead && hasStatus(error, 403))) onError(error)
    yield join(lastBlocks(isDead ? "interrupted" : "unavailable", format))
  }
}

/** @param {import("../client/lives.js").Life} life @returns {Promise<"replaced" | "lost">} */
async function whyGone({ stream }) {
  const exists = () => find({ ...stream, retryMs: 0 }).catch(() => undefined)
  return (await exists()) || (await sleep(REPLACEMENT_MS).then(exists)) ? "replaced" : "lost"
}

module.exports = { eventResponse, respond, resume, withoutBodyHeaders }
