// @ts-check
// Decides whether a response is the server's own, and which redirects are followed. A proxy may
// send a page with 200, a 404 or a redirect to its login while the server restarts. The rule keeps
// no state; sdk/cases/responses.json has its cases.
"use strict"

const { saysMissing } = require("./foreign.js")

/** Statuses of a stream that does not exist. */
const MISSING = [404, 410]

const MAX_REDIRECTS = 5

/**
 * @param {Pick<import("./request.js").Init, "method" | "result">} request
 * @param {Pick<import("./request.js").Reply, "status" | "headers" | "text" | "json">} reply
 */
function isFromServer({ method, result }, reply) {
  const { status, headers, text } = reply
  if (headers.has("stream-next-offset") || headers.has("producer-epoch")) return true
  if (status < 300 && method === "DELETE") return status === 204
  if (status < 300) return result !== undefined && reply.json()?.[result] !== undefined
  const type = headers.get("content-type") ?? ""
  // Other servers report conflicts in plain text.
  if (status === 409 || status === 412) return !type.startsWith("text/html")
  if (!MISSING.includes(status)) return status !== 302 && status !== 303
  if (type.startsWith("application/problem+json"))
    return method === "HEAD" || typeof reply.json()?.code === "string"
  return headers.has("stream-earliest-offset") || saysMissing(text)
}

/**
 * The target of a redirect that asks for the same request at another place.
 * @param {string | URL} url of the request
 * @param {Pick<import("./request.js").Reply, "status" | "headers">} response
 */
function redirectOf(url, { status, headers }) {
  const location = (status === 307 || status === 308) && headers.get("location")
  return location ? new URL(location, url) : undefined
}

module.exports = { MAX_REDIRECTS, MISSING, isFromServer, redirectOf }
