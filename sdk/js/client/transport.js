// @ts-check
// One HTTP exchange. On Node.js it calls the dispatcher behind `fetch`, which has the application's
// proxy and CA, and costs a fraction of `fetch` itself. Redirects are never followed here.
"use strict"

const { authorOf } = require("./foreign.js")

/** @typedef {Pick<Headers, "get" | "has">} ReplyHeaders Names are in lower case. */
/**
 * @typedef {{ method: string, headers: Record<string, string>, body?: string, isFrequent?: boolean
 *   }} Outgoing
 */

/**
 * @typedef {object} Receiver
 * @property {(status: number, headers: ReplyHeaders) => void} onHead
 * @property {(bytes: Uint8Array) => void} onData
 * @property {(error?: unknown) => void} onEnd
 */

/** @typedef {{ dispatch(options: object, handler: object): unknown }} Dispatcher */

const DISPATCHER = Symbol.for("undici.globalDispatcher.1")

/** Cloudflare Workers forbid I/O on behalf of another request, so answers share nothing there. */
const canShare = Reflect.get(globalThis, "navigator")?.userAgent !== "Cloudflare-Workers"

/**
 * Runs a function after the events that are due now, whose tokens can then share its work.
 * @type {(run: () => void) => unknown}
 */
const soon =
  globalThis.process?.versions?.node && canShare
    ? (Reflect.get(globalThis, "setImmediate") ?? setTimeout)
    : setTimeout

/** @type {{ fetch?: unknown, author?: ReturnType<typeof authorOf> }} */
let known = {}

/** The last URL, parsed. Most requests go to the batch route. */
let target = { url: "", origin: "", path: "" }

const isNext = () => "__nextPatched" in fetch

/**
 * An application that has replaced `fetch` expects to see all requests. Next.js only needs those
 * that a page may depend on.
 *
 * @param {Outgoing} outgoing
 * @returns {Dispatcher | undefined}
 */
function dispatcherFor({ isFrequent }) {
  if (known.fetch !== fetch) known = { fetch, author: authorOf(fetch) }
  const mayBypass = known.author === "node" || (isFrequent && known.author === "next")
  return mayBypass && canShare ? Reflect.get(globalThis, DISPATCHER) : undefined
}

/**
 * Starts a request, and returns the function that aborts it.
 *
 * @param {string} url
 * @param {Outgoing} outgoing
 * @param {Receiver} receiver
 * @returns {() => void}
 */
function exchange(url, outgoing, receiver) {
  const dispatcher = dispatcherFor(outgoing)
  if (dispatcher) return byDispatcher(dispatcher, url, outgoing, receiver)
  const aborted = new AbortController()
  byFetch(url, outgoing, receiver, aborted.signal).then(() => receiver.onEnd(), receiver.onEnd)
  return () => aborted.abort()
}

/**
 * @param {string} url
 * @param {Outgoing} outgoing
 * @param {Receiver} receiver
 * @param {AbortSignal} signal
 */
async function byFetch(url, { method, headers, body }, receiver, signal) {
  // Older Workers throw for the option `cache`.
  const response = await fetch(url, {
    method,
    headers,
    body,
    signal,
    redirect: "manual",
    ...(isNext() && { cache: "no-store" }),
  })
  receiver.onHead(response.status, response.headers)
  const reader = response.body?.getReader()
  if (reader)
    for (let piece = await reader.read(); !piece.done; piece = await reader.read())
      receiver.onData(piece.value)
}

/**
 * @param {Dispatcher} dispatcher
 * @param {string} url
 * @param {Outgoing} outgoing
 * @param {Receiver} receiver
 */
function byDispatcher(dispatcher, url, { method, headers, body }, receiver) {
  let isAborted = false
  let abort = () => {}
  const handler = {
    /** @param {() => void} abortRequest */
    onConnect(abortRequest) {
      abort = abortRequest
      if (isAborted) abort()
    },
    /**
     * @param {number} status
     * @param {Uint8Array[]} raw names and values in turn, as buffers
     */
    onHeaders(status, raw) {
      if (status >= 200) receiver.onHead(status, headersOf(raw))
      return true
    },
    /** @param {Uint8Array} bytes */
    onData(bytes) {
      receiver.onData(bytes)
      return true
    },
    onComplete: () => receiver.onEnd(),
    onError: receiver.onEnd,
  }
  try {
    if (target.url !== url) {
      const { origin, pathname, search } = new URL(url)
      target = { url, origin, path: pathname + search }
    }
    const all = { "user-agent": "streamkeeper", ...headers, "accept-encoding": "identity" }
    // Without `reset`, the connection is closed after a HEAD.
    dispatcher.dispatch(
      { origin: target.origin, path: target.path, method, headers: all, body, reset: false },
      handler,
    )
  } catch (error) {
    queueMicrotask(() => receiver.onEnd(error))
  }
  return () => {
    isAborted = true
    // The parser may be running now.
    queueMicrotask(() => abort())
  }
}

/**
 * @param {Uint8Array[]} raw
 * @returns {ReplyHeaders}
 */
function headersOf(raw) {
  /** @param {string} name */
  function get(name) {
    for (let at = 0; at < raw.length; at += 2) {
      if (raw[at].length === name.length && raw[at].toString().toLowerCase() === name)
        return raw[at + 1].toString()
    }
    return null
  }
  return { get, has: (name) => get(name) !== null }
}

module.exports = { canShare, exchange, soon }
