// @ts-check
// Finds streams by the server's listing, which needs the grant `list`.
"use strict"

const { AnswerError } = require("../../client/error.js")
const { attempt, request } = require("../../client/request.js")
const { parseObject } = require("../../client/text.js")

/** @typedef {import("../../client/request.js").Stream} Stream */
/**
 * @typedef {object} Prefix All names below a stream.
 * @property {Stream} root the base path, which is the route that takes a prefix
 * @property {string} prefix
 * @property {boolean} isSameServer whether the base path is known to lead to the server that
 *   stores these names
 */
/** @typedef {Partial<import("../../client/request.js").Reply>} Probed */

const DEFAULT_BASE_PATH = "/v1/stream"

/** Responses to a key without the grant, or of a gateway without the route. */
const NOT_OFFERED = [400, 401, 403, 404, 405]

const PROBE = { method: "GET", query: { limit: "0" }, accept: NOT_OFFERED }

/** Error codes of a server that takes a URL for that of a stream. */
const OF_A_STREAM = ["stream_not_found", "insufficient_scope", "unauthenticated"]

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
  const guess = guessBasePath(base)
  const isDefault = longest === guess && guess.endsWith(DEFAULT_BASE_PATH)
  const found = isDefault ? undefined : await findBasePath(parent, longest, guess)
  const { url, isSameServer } = found ?? { url: guess, isSameServer: false }
  const prefix = decodeURIComponent(`${parent.url}/`.slice(url.length + 1))
  return { root: { ...parent, url: `${url}/` }, prefix, isSameServer }
}

/** @param {string} base */
function guessBasePath(base) {
  const start = `${base}/`.indexOf(`${DEFAULT_BASE_PATH}/`)
  return start < 0 ? base : base.slice(0, start + DEFAULT_BASE_PATH.length)
}

/**
 * Tries the longest URL first, as servers and proxies do. A URL that is shorter than the guess may
 * belong to another application, so it receives the key only if the server has named it.
 * @param {Stream} parent
 * @param {string} longest
 * @param {string} guess
 */
async function findBasePath(parent, longest, guess) {
  let url = longest
  let reply = await probe(parent, url)
  const first = routeOf(reply)
  while (reply.problem !== "invalid_limit") {
    if (url.length <= guess.length && !OF_A_STREAM.includes(reply.problem ?? "")) return undefined
    if (new URL(url).pathname === "/") return undefined
    const named = namedBasePath(url, reply)
    url = named ?? url.slice(0, url.lastIndexOf("/"))
    if (url.length >= guess.length) reply = await probe(parent, url)
    else reply = await probeOnce(named ? parent : { ...parent, headers: {} }, url)
  }
  const isSameServer =
    first !== undefined &&
    first.server === routeOf(reply)?.server &&
    first.name === `${longest}/`.slice(url.length)
  return { url, isSameServer }
}

/**
 * Requests a listing of no streams. Only a base path refuses the limit, even without a key.
 * @param {Stream} stream
 * @param {string} folder
 * @returns {Promise<Probed>}
 */
async function probe(stream, folder) {
  try {
    return await request({ ...stream, url: `${folder}/` }, PROBE)
  } catch (error) {
    if (!(error instanceof AnswerError) || error.code === "unavailable") throw error
    return { problem: error.problem }
  }
}

/**
 * Like `probe`, for a URL at which another application may be down.
 * @param {Stream} stream
 * @param {string} folder
 * @returns {Promise<Probed>}
 */
async function probeOnce(stream, folder) {
  const reply = await attempt({ ...stream, url: `${folder}/` }, PROBE)
  return reply instanceof Error ? {} : reply
}

/**
 * How the server has read the URL of a probe. Servers before 0.1.12 do not say.
 * @param {Probed} reply
 */
function routeOf({ headers }) {
  const [server, basePath, name] = headers?.get("stream-route")?.split(" ") ?? []
  return name ? { server, basePath, name } : undefined
}

/**
 * The base path that the server names, unless a gateway has changed the path.
 * @param {string} folder
 * @param {Probed} reply
 */
function namedBasePath(folder, reply) {
  const route = routeOf(reply)
  if (!route || route.name === "/") return undefined
  const isUnchanged = new URL(`${folder}/`).pathname === route.basePath + route.name.slice(1)
  return isUnchanged ? `${folder}/`.slice(0, -route.name.length) : undefined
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
