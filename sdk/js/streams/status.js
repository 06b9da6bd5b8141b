// @ts-check
// Tells the application whether a reader or writer is connected.
"use strict"

/** @typedef {import("./index").Status} Status */

/** @param {Status} status */
const warn = ({ error }) => error && console.warn(`Trying again. ${error.message}`)

/**
 * Returns a function that takes a failure, or nothing for a success, and reports each change.
 * @param {(status: Status) => unknown} [onStatus]
 * @returns {(error?: import("./error.js").StreamError) => void}
 */
function statusReporter(onStatus = warn) {
  /** @type {string | undefined} */
  let reported
  return (error) => {
    const message = error?.message ?? ""
    if (message === reported) return
    reported = message
    const tell = async () => onStatus(error ? { connected: false, error } : { connected: true })
    tell().catch((thrown) => console.error("`onStatus` has thrown", thrown))
  }
}

module.exports = { statusReporter }
