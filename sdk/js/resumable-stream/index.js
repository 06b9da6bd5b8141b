// @ts-check
// The functions of the npm package `resumable-stream`, with a Durable Streams server in place of
// Redis.
"use strict"

const { accessTo, defaultUrl } = require("../client/environment.js")
const { guardedOnError } = require("../client/error.js")
const { create, find, replace, uniqueId } = require("../client/lives.js")
const { follow } = require("./follower.js")
const { produce } = require("./producer.js")

/** Seconds without a reader or writer after which a stream is deleted. */
const TIME_TO_LIVE = 86_400

/** Time in which a server may restart. */
const RETRY_MS = 30_000

/** @type {typeof import("../resumable-stream").createResumableStreamContext} */
function createResumableStreamContext({ keyPrefix = "resumable-stream", ...options } = {}) {
  const url = options.url ?? defaultUrl()?.trim()
  if (typeof url !== "string" || !url) {
    throw new TypeError(
      "createResumableStreamContext needs the option `url` or STREAM_URL, such as http://localhost:4437/v1/stream",
    )
  }
  // `url` may name any server of the protocol, so only STREAM_URL shows whose the key is.
  const access = accessTo(url, { headers: options.headers, auth: defaultUrl() ? undefined : "" })
  const heartbeatMs = options.heartbeatMs ?? 10_000
  const onError = guardedOnError(options.onError ?? console.error)
  const waitUntil = options.waitUntil ?? (() => {})
  if (keyPrefix.split("/").some(isDots))
    throw new TypeError(`keyPrefix cannot be ${JSON.stringify(keyPrefix)}`)
  const base = `${url.replace(/\/+$/, "")}/${encodeURI(keyPrefix).replace(/[#?]/g, encodeURIComponent)}`

  /** @param {string} id */
  function locate(id) {
    if (isDots(id)) throw new TypeError(`a stream cannot have the id ${JSON.stringify(id)}`)
    return { url: `${base}/${encodeURIComponent(id)}`, ...access, retryMs: RETRY_MS }
  }

  /**
   * @param {typeof create} makeIncarnation
   * @param {string} id
   * @param {() => ReadableStream<string>} makeStream
   */
  async function start(makeIncarnation, id, makeStream) {
    // Each page has the content type, so a follower notices a new incarnation
    // even if the server's offsets do not name it.
    const contentType = `application/json; life=${uniqueId()}`
    const incarnation = await makeIncarnation(locate(id), { contentType, ttl: TIME_TO_LIVE })
    if (!incarnation) return null
    const { stream, stored } = await produce(incarnation, makeStream, {
      contentType,
      heartbeatMs,
      onError,
    })
    waitUntil(stored)
    return stream
  }

  /**
   * @param {string} id
   * @param {number} [skipCharacters]
   */
  async function resumeExistingStream(id, skipCharacters = 0) {
    const incarnation = await find(locate(id))
    return (
      incarnation &&
      (incarnation.isClosed ? null : follow(incarnation, skipCharacters, heartbeatMs))
    )
  }

  return {
    resumeExistingStream,
    createNewResumableStream: (id, makeStream) => start(replace, id, makeStream),
    async resumableStream(id, makeStream, skipCharacters) {
      return (
        (await start(create, id, makeStream)) ??
        (await resumeExistingStream(id, skipCharacters)) ??
        null
      )
    },
    async hasExistingStream(id) {
      const incarnation = await find(locate(id))
      if (!incarnation) return null
      return incarnation.isClosed ? "DONE" : true
    },
  }
}

/**
 * Whether a URL drops this segment, and so names another stream.
 * @param {string} segment
 */
const isDots = (segment) => segment === "." || segment === ".."

module.exports = { createResumableStreamContext }
