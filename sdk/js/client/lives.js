// @ts-check
// Creates and replaces streams. A name is used again, so each write names the life of the stream that it is meant for.
"use strict"

const { AnswerError } = require("./error.js")
const { refusal, request } = require("./request.js")

/** @typedef {import("./request.js").Stream} Stream */
/** @typedef {{ contentType: string, ttl: number }} Settings `ttl` is in seconds. */

/** Statuses of a stream that does not exist, or no longer has this life. */
const GONE = [404, 410, 412]

/** Attempts to take a name that other writers take at the same time. */
const ROUNDS = 10

/** One life of a stream. All writes of the package go through this class. */
class Life {
  #headers

  /** @param {Stream} stream @param {Headers} headers of a response about this life */
  constructor(stream, headers) {
    this.#headers = headers
    this.stream = stream
    /** A page has it in its entity tag. Other servers do not name their lives. */
    this.id = headers.get("stream-incarnation") ?? /"([0-9a-f]{32}):/.exec(headers.get("etag") ?? "")?.[1]
    this.contentType = headers.get("content-type") ?? ""
    this.isClosed = headers.get("stream-closed") === "true"
    /** The end of the stream at the time of the response. */
    this.offset = headers.get("stream-next-offset") ?? "-1"
  }

  /** Sends a write, which the server refuses with 412 if the name has another life. @param {import("./request.js").Init} init */
  write(init) {
    return request(this.stream, { ...init, headers: { ...init.headers, ...(this.id && { "Stream-Incarnation": this.id }) } })
  }

  /** The same life, with another time for which its requests are repeated. @param {number} retryMs @returns {Life} */
  retrying(retryMs) {
    return new Life({ ...this.stream, retryMs }, this.#headers)
  }

  async delete() {
    await this.write({ method: "DELETE", accept: GONE })
  }
}

/** The current life of a stream, if it exists. @param {Stream} stream */
async function find(stream) {
  const { ok, headers } = await request(stream, { method: "HEAD", accept: GONE })
  return ok ? new Life(stream, headers) : undefined
}

/** Creates a stream, unless it exists. @param {Stream} stream @param {Settings} settings */
async function create(stream, { contentType, ttl }) {
  const headers = { "Content-Type": contentType, "Stream-TTL": String(ttl), "If-None-Match": "*" }
  // Servers that ignore the condition answer 200 or 409 for a stream that exists.
  const reply = await request(stream, { method: "PUT", headers, accept: [409, 412] })
  if (reply.text.includes("stream_soft_deleted")) throw refusal(stream, "PUT", reply)
  return reply.status === 201 ? new Life(stream, reply.headers) : undefined
}

/**
 * Creates a stream in place of the one that has its name.
 *
 * @param {Stream} stream
 * @param {Settings} settings
 * @param {(old: Life) => Promise<void>} [beforeDelete]
 */
async function replace(stream, settings, beforeDelete) {
  for (let round = 0; round < ROUNDS; round++) {
    const life = await create(stream, settings)
    if (life) return life
    const old = await find(stream)
    if (!old) continue
    await beforeDelete?.(old)
    await old.delete()
  }
  throw new AnswerError("replaced", `${stream.url} was created by other requests ${ROUNDS} times in a row`)
}

/** A random text that distinguishes writers. It is no secret. */
const uniqueId = () => Array.from({ length: 3 }, () => Math.random().toString(36).slice(2, 10)).join("")

module.exports = { GONE, Life, create, find, replace, uniqueId }
