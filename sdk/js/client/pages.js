// @ts-check
// Reads a stream page by page. Long-polls pass every proxy, and a slow reader holds only one page.
"use strict"

const { request } = require("./request.js")

/** @typedef {import("./request.js").Stream} Stream */

/**
 * @typedef {object} Page
 * @property {string} text
 * @property {string} offset the position after the text
 * @property {boolean} isUpToDate
 * @property {boolean} isClosed
 * @property {import("./exchange.js").ReplyHeaders} headers
 * @property {boolean} isRepeated whether the server was away meanwhile
 */

const PAGE_BYTES = 1 << 20

/** Servers that ignore `timeout` hold a long-poll for their own time, commonly up to this one. */
const LONG_POLL_MS = 30_000

/**
 * Reads one page. With `waitMs` it waits for data, and the text is empty if none has come.
 *
 * @param {Stream} stream
 * @param {string} offset
 * @param {{ waitMs?: number, cursor?: string | null, signal?: AbortSignal }} [options]
 * @returns {Promise<Page>}
 */
async function readPage(stream, offset, { waitMs, cursor, signal } = {}) {
  const live = waitMs && {
    live: "long-poll",
    timeout: (waitMs / 1000).toFixed(3),
    ...(cursor && { cursor }),
  }
  const query = { offset, "page-size": String(PAGE_BYTES), ...live }
  const init = { method: "GET", query, signal, waitMs: waitMs && Math.max(waitMs, LONG_POLL_MS) }
  const { text, headers, isRepeated } = await request(stream, init)
  const isClosed = headers.get("stream-closed") === "true"
  const isUpToDate = isClosed || headers.has("stream-up-to-date")
  return {
    text,
    offset: headers.get("stream-next-offset") ?? offset,
    isUpToDate,
    isClosed,
    headers,
    isRepeated,
  }
}

/**
 * This page, and the following ones that are stored by now.
 *
 * @param {Stream} stream
 * @param {Page} page
 * @returns {AsyncGenerator<Page, void, void>}
 */
async function* storedPages(stream, page) {
  yield page
  while (!page.isUpToDate) {
    page = await readPage(stream, page.offset)
    yield page
  }
}

module.exports = { readPage, storedPages }
