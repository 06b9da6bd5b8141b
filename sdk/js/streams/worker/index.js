// @ts-check
// A worker for a pull-wake subscription.
//
// The server gives one lease for all streams of a subscription, and wakes the workers whenever work
// is pending and no lease is held. A worker repeats these steps (`run.js`):
//
// 1. It claims the work. In the background, it sends acknowledgements, which also extend the lease
//    (`lease.js`).
// 2. It passes each batch to the handler, and then queues its acknowledgement (`claim.js`).
// 3. It skips a stream that has failed until its pause has ended (`unfinished.js`).
// 4. It ends the lease, when no handler is running any more.
//
// No handler starts without a lease, and data is never acknowledged before it was handled or
// reported as skipped.
"use strict"

const { statusReporter } = require("../status.js")
const { Run } = require("./run.js")
const { Subscription } = require("./subscription.js")

/**
 * @typedef {object} Settings
 * @property {import("../work").WorkHandler<any>} handler
 * @property {import("../work").Subscription | undefined} create
 * @property {number} concurrency
 * @property {string} name
 * @property {number} retryPause
 * @property {AbortSignal} signal
 * @property {(event: import("../work").WorkEvent) => void} onEvent
 * @property {ReturnType<typeof statusReporter>} report
 */

/** @param {import("../work").WorkEvent} event */
function warnOfEvent(event) {
  const { stream } = event
  if (event.type === "failed")
    console.warn("%s has failed. Trying again in %d ms.", stream, event.pause, event.error)
  else
    console.warn(`${stream}: skipped the removed data from ${event.startOffset} to ${event.offset}`)
}

/** @type {typeof import("../work").work} */
function work(url, handler, options = {}) {
  const {
    create,
    concurrency = 1,
    name = "worker",
    retryPause = 1000,
    onEvent = warnOfEvent,
  } = options
  if (typeof handler !== "function") throw new TypeError("`handler` must be a function")
  if (!Number.isInteger(concurrency) || concurrency < 1)
    throw new TypeError("`concurrency` must be a whole number above 0")
  if (!(retryPause > 0)) throw new TypeError("`retryPause` must be milliseconds above 0")
  if (create && !(create.wakeStream && (create.pattern || create.streams?.length)))
    throw new TypeError("`create` needs a `wakeStream`, and a `pattern` or `streams`")
  if (create?.wakeStream.startsWith("/"))
    throw new TypeError("`wakeStream` is the name of a stream, and must not begin with a slash")
  /** @type {Settings["onEvent"]} */
  function notify(event) {
    const tell = async () => onEvent(event)
    tell().catch((thrown) => console.error("`onEvent` has thrown", thrown))
  }
  const settings = {
    handler,
    create,
    concurrency,
    name,
    retryPause,
    signal: options.signal ?? new AbortController().signal,
    onEvent: notify,
    report: statusReporter(options.onStatus),
  }
  return new Run(new Subscription(url, options), settings).untilStopped()
}

module.exports = { work }
