// @ts-check
// Reads a stream that `producer.js` writes.
"use strict"

const { AnswerError } = require("../client/error.js")
const { livePages, readPage, readable } = require("../client/pages.js")

/** A producer is taken for dead after this number of missing heartbeats. */
const MISSED_HEARTBEATS = 3

/** The parameter of a content type that names a life, if the server keeps it. @param {string | null} contentType */
const lifeOf = (contentType) => /life="?(\w+)/.exec(contentType ?? "")?.[1]

/**
 * The text of a stream from its start, without the first `skip` UTF-16 units. It fails if its source has failed, its
 * producer has died or it was replaced, after all text that there is.
 *
 * @param {import("../client/lives.js").Life} life
 * @param {number} skip
 * @param {number} heartbeatMs
 * @returns {ReadableStream<string>}
 */
function follow({ stream, contentType }, skip, heartbeatMs) {
  return readable(async function* (signal) {
    const first = await readPage(stream, "-1", { signal })
    for await (const page of livePages(stream, first, { waitMs: heartbeatMs, signal })) {
      if (page.silenceMs >= MISSED_HEARTBEATS * heartbeatMs) {
        throw new Error(`${stream.url} is incomplete: its producer has ended without closing it`)
      }
      if (!page.text) continue
      const life = lifeOf(page.headers.get("content-type"))
      if (life && life !== lifeOf(contentType)) throw new AnswerError("replaced", `${stream.url} was replaced`)
      /** @type {(string | { error: string })[]} */
      const messages = JSON.parse(page.text)
      for (const message of messages) {
        if (typeof message !== "string") throw new Error(message.error)
        const text = message.slice(skip)
        skip -= message.length - text.length
        if (text) yield text
      }
    }
  })
}

module.exports = { follow }
