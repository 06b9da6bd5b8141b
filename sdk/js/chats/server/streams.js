// @ts-check
// Finds streams by the server's listing, which needs the grant `list`.
"use strict"

const { AnswerError } = require("../../client/error.js")
const { request } = require("../../client/request.js")
const { parseObject } = require("../../client/text.js")

/** @typedef {import("../../client/request.js").Stream} Stream */
/**
 * @typedef {object} Prefix All names below a stream.
 * @property {Stream} root the base path, which is the route that takes a prefix
 * @property {string} prefix
 */

const DEFAULT_BASE_PATH = "/v1/stream"

/** Responses to a key without the grant, or of a gateway without the route. */
const NOT_OFFERED = [400, 401, 403, 404, 405]

/** Error codes of a server that takes a URL for that of a stream. */
const OF_A_STREAM = ["stream_not_found", "insufficient_scope"]

/**
 * Finds the server's base path in the URL of a stream. The configured URL does not show it: it may
 * end with a folder, and a proxy may send a folder to another server.
 *
 * @param {string} base the configured URL
 * @param {Stream} parent
 * @param {string} longest the longest URL that may be the base path
 * @returns {Promise<Prefix>}
 */
async function prefixOf(base, parent, longest) {
  const url = await findBasePath(parent, longest, guessBasePath(base))
  const prefix = decodeURIComponent(`${parent.url}/`.slice(url.length + 1))
  return { root: { ...parent, url: `${url}/` }, prefix }
}

/** @param {string} base */
function guessBasePath(base) {
  const start = `${base}/`.indexOf(`${DEFAULT_BASE_PATH}/`)
  return start < 0 ? base : base.slice(0, start + DEFAULT_BASE_PATH.length)
}

/**
 * Tries the longest URL first, as servers and proxies do. If none is a base path, the guess applies.
 * @param {Stream} parent
 * @param {string} longest
 * @param {string} guess
 */
async function findBasePath(parent, longest, guess) {
  if (longest === guess && guess.endsWith(DEFAULT_BASE_PATH)) return guess
  // The first three parts are the origin.
  for (const parts = longest.split("/"); parts.length >= 3; parts.pop()) {
    const url = parts.join("/")
    const code = await probe({ ...parent, url: `${url}/` })
    if (code === "invalid_limit") return url
    // Shorter URLs may belong to another application, which must not receive the key.
    if (url.length <= guess.length && !OF_A_STREAM.includes(code ?? "")) break
  }
  return guess
}

/**
 * The error code for a listing of no streams. Only a base path refuses the limit, and it does so
 * before it checks any grant.
 * @param {Stream} folder
 */
async function probe(folder) {
  try {
    await request(folder, { method: "GET", query: { limit: "0" } })
    return undefined
  } catch (error) {
    if (!(error instanceof AnswerError) || error.code === "unavailable") throw error
    return error.problem
  }
}

/**
 * The names with a prefix, without that prefix. Undefined if the key may not list them.
 * @param {Prefix} below
 */
async function namesBelow({ root, prefix }) {
  /** @type {string[]} */
  const names = []
  for (let after; ; ) {
    /** @type {Record<string, string>} */
    const query = { prefix, limit: "1000", ...(after && { after }) }
    const reply = await request(root, { method: "GET", query, accept: NOT_OFFERED })
    const page = parseObject(reply.text)
    if (!reply.ok || !Array.isArray(page?.streams)) return undefined
    for (const { name } of page.streams)
      if (name.startsWith(prefix)) names.push(name.slice(prefix.length))
    if (typeof page.next !== "string") return names
    after = page.next
  }
}

module.exports = { namesBelow, prefixOf }
