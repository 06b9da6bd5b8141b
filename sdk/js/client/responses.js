// @ts-check
// Decides which redirects are followed.
"use strict"

const MAX_REDIRECTS = 5

/**
 * The target of a redirect that asks for the same request at another place.
 * @param {string | URL} url of the request
 * @param {Pick<import("./request.js").Reply, "status" | "headers">} response
 */
function redirectOf(url, { status, headers }) {
  const location = (status === 307 || status === 308) && headers.get("location")
  return location ? new URL(location, url) : undefined
}

module.exports = { MAX_REDIRECTS, redirectOf }
