// @ts-check
// Creates and replaces streams. A name is used again, so each write names the incarnation of the
// stream that it is meant for.
"use strict"

const { AnswerError } = require("./error.js")
const { refusal, request } = require("./request.js")

/** @typedef {import("./request.js").Stream} Stream */
/** @typedef {import("./request.js").Init} Init */
/** @typedef {import("./request.js").Reply} Reply */
/** @typedef {{ contentType: string, ttl?: number, body?: string }} Settings `ttl` is in seconds. */

/** Statuses of a stream that does not exist, or no longer has this incarnation. */
const GONE = [404, 410, 412]

/** Attempts to take a name that other writers take at the same time. */
const ROUNDS = 10

const ASK_FOR_BATCH = { "Stream-Batch": "true" }

/** One incarnation of a stream. All writes of the package go through this class. */
class Incarnation {
  #headers

  /**
   * @param {Stream} stream
   * @param {Reply["headers"]} headers of a response about this incarnation
   */
  constructor(stream, headers) {
    this.#headers = headers
    this.stream = stream
    /** A page has it in its entity tag. Other servers do not name their incarnations. */
    this.id =
      headers.get("stream-incarnation") ?? /"([0-9a-f]{32}):/.exec(headers.get("etag") ?? "")?.[1]
    this.contentType = headers.get("content-type") ?? ""
    this.isClosed = headers.get("stream-closed") === "true"
    /** The end of the stream at the time of the response. */
    this.offset = headers.get("stream-next-offset") ?? "-1"
    this.batch = batchRoute(stream.url, headers.get("stream-batch-name"))
  }

  /**
   * Binds a write: the server refuses it with 412 if the name has another incarnation.
   * @param {Init} init
   * @returns {Init}
   */
  bound(init) {
    const headers = { ...init.headers, ...(this.id && { "Stream-Incarnation": this.id }) }
    return { ...init, headers }
  }

  /** @param {Init} init */
  write(init) {
    return request(this.stream, this.bound(init))
  }

  /**
   * The same incarnation, with another time for which its requests are repeated.
   * @param {number} retryMs
   * @returns {Incarnation}
   */
  retrying(retryMs) {
    return this.#copy({ ...this.stream, retryMs }, this.offset)
  }

  /**
   * The same incarnation, with another address or other credentials.
   * @param {Stream} stream
   * @returns {Incarnation}
   */
  through(stream) {
    return this.#copy(stream, this.offset)
  }

  /**
   * The same incarnation after an append.
   * @param {string} offset
   * @returns {Incarnation}
   */
  at(offset) {
    return this.#copy(this.stream, offset)
  }

  /**
   * @param {Stream} stream
   * @param {string} offset
   * @returns {Incarnation}
   */
  #copy(stream, offset) {
    return Object.assign(new Incarnation(stream, this.#headers), { offset })
  }

  async delete() {
    await this.write({ method: "DELETE", accept: GONE })
  }
}

/**
 * The batch route, and the name that a stream has there.
 * @param {string} url
 * @param {string | null} name
 */
function batchRoute(url, name) {
  if (!name) return undefined
  const segments = url.split("/")
  const own = segments.splice(-name.split("/").length).join("/")
  try {
    // A gateway may have changed the path.
    const isSame = segments.length >= 3 && decodeURIComponent(own) === decodeURIComponent(name)
    return isSame ? { url: `${segments.join("/")}/__ds/batch`, name } : undefined
  } catch {
    return undefined
  }
}

/**
 * The current incarnation of a stream, if it exists.
 * @param {Stream} stream
 */
async function find(stream) {
  const { ok, headers } = await request(stream, {
    method: "HEAD",
    headers: ASK_FOR_BATCH,
    accept: GONE,
  })
  return ok ? new Incarnation(stream, headers) : undefined
}

/**
 * The request that creates a stream, unless it exists.
 * @param {Settings} settings
 */
function creation({ contentType, ttl, body }) {
  const headers = {
    "Content-Type": contentType,
    ...(ttl && { "Stream-TTL": String(ttl) }),
    "If-None-Match": "*",
    ...ASK_FOR_BATCH,
  }
  // Servers that ignore the condition answer 200 or 409 for a stream that exists.
  return { method: "PUT", headers, body, accept: [409, 412] }
}

/**
 * Creates a stream, unless it exists.
 * @param {Stream} stream
 * @param {Settings} settings
 */
async function create(stream, settings) {
  const reply = await request(stream, creation(settings))
  if (reply.problem === "stream_soft_deleted") throw refusal(stream, "PUT", reply)
  return reply.status === 201 ? new Incarnation(stream, reply.headers) : undefined
}

/**
 * Creates a stream in place of the one that has its name.
 *
 * @param {Stream} stream
 * @param {Settings} settings
 */
async function replace(stream, settings) {
  for (let round = 0; round < ROUNDS; round++) {
    const incarnation = await create(stream, settings)
    if (incarnation) return incarnation
    const old = await find(stream)
    await old?.delete()
  }
  throw new AnswerError(
    "replaced",
    `${stream.url} was created by other requests ${ROUNDS} times in a row`,
  )
}

/** A random text that distinguishes writers. It is no secret. */
const uniqueId = () =>
  Array.from({ length: 3 }, () => Math.random().toString(36).slice(2, 10)).join("")

exports.ASK_FOR_BATCH = ASK_FOR_BATCH
exports.GONE = GONE
exports.Incarnation = Incarnation
exports.create = create
exports.creation = creation
exports.find = find
exports.replace = replace
exports.uniqueId = uniqueId
