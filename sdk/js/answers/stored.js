// @ts-check
// An answer as its stream has it: opens it, and ends it from outside of its writer.
"use strict"

const { AnswerError, hasStatus } = require("../client/error.js")
const { GONE, Life } = require("../client/lives.js")
const { readPage } = require("../client/pages.js")
const { detect, lastBlocks } = require("./endings.js")
const { Splitter, isEventStream } = require("./events.js")

/** @typedef {import("../client/request.js").Stream} Stream */
/** @typedef {import("./endings.js").Format} Format */

/**
 * @typedef {object} Stored
 * @property {Life} life
 * @property {import("../client/pages.js").Page} page the first one
 * @property {Format | undefined} format
 */

const CONTENT_TYPE = "text/event-stream"

/** The body of an append. @param {string[]} blocks */
const join = (blocks) => `${blocks.join("\n")}\n`

/**
 * Reads the first page of an answer, if it exists. The offset of a life's start finds only that life.
 *
 * @param {Stream} stream
 * @param {{ format?: Format }} settings
 * @returns {Promise<Stored | undefined>}
 */
async function open(stream, { format }, offset = "-1") {
  try {
    const page = await readPage(stream, offset)
    const life = new Life(stream, page.headers)
    expectAnswer(life)
    return { life, page, format: format ?? detect(new Splitter().push(page.text)) }
  } catch (error) {
    if (isMissing(error)) return undefined
    throw error
  }
}

/** Whether a read has found no stream. Any other 404 comes from a wrong URL. @param {unknown} error */
const isMissing = (error) =>
  hasStatus(error, 404) ? String(error).includes(" 404 stream_not_found:") : hasStatus(error, ...GONE)

/** A name that is used by mistake must not close or delete other data. @param {Life} life */
function expectAnswer({ stream, contentType }) {
  if (isEventStream(contentType)) return
  throw new AnswerError("not_event_stream", `${stream.url} is not an answer: its type is ${contentType}. It was left as it is`)
}

/**
 * Closes an answer with its last event. Does nothing if it has ended, or if it no longer ends at `tail`.
 *
 * @param {Life} life
 * @param {import("./endings.js").Ending} ending
 * @param {Format | undefined} format
 * @param {string} [tail]
 */
async function end(life, ending, format, tail) {
  const headers = { "Content-Type": life.contentType || CONTENT_TYPE, "Stream-Closed": "true", ...(tail && { "If-Match": tail }) }
  await life.write({ method: "POST", headers, body: join(lastBlocks(ending, format)), accept: [409, ...GONE] })
}

module.exports = { CONTENT_TYPE, end, expectAnswer, isMissing, join, open }
