// @ts-check
// Finds streams by the server's listing, which needs the grant `list`.
"use strict"

const { AnswerError, hasStatus } = require("../../client/error.js")
const { request } = require("../../client/request.js")

/** @typedef {import("../../client/request.js").Stream} Stream */

/**
 * The names below a stream, relative to it.
 * @param {Stream} parent
 */
async function namesBelow(parent) {
  const folder = { ...parent, url: `${parent.url}/` }
  /** @type {string[]} */
  const names = []
  for (let after; ;) {
    const page = await readPage(folder, after)
    for (const { name } of page.streams) names.push(name)
    if (page.next === undefined) return names
    after = page.next
  }
}

/**
 * Whether the key may not list a folder, or the server has no listing.
 * @param {unknown} error
 * @returns {error is AnswerError}
 */
const isListingRefused = (error) => hasStatus(error, 403) || Object(error).problem === "not_found"

/**
 * Without its query, the request would read the stream with the folder's name, or repeat a page.
 * @param {Stream} folder
 * @param {string | undefined} after
 * @returns {Promise<{ streams: { name: string }[], next?: string }>}
 */
async function readPage(folder, after) {
  const query = { list: "true", limit: "1000", ...(after && { after }) }
  const init = { method: "GET", query, result: "streams", accept: [404, 410] }
  const reply = await request(folder, init)
  /** @type {any} */
  const page = reply.json()
  const isList = page?.prefix === "" && !reply.headers.has("stream-next-offset")
  if (isList && (after === undefined || page.next !== after)) return page
  throw new AnswerError(
    "refused",
    `GET ${folder.url}: the response is not the list of this folder. ` +
      "Check that each proxy forwards the query unchanged",
  )
}

module.exports = { isListingRefused, namesBelow }
