// @ts-check
// Chooses the connections for a request. When one has gone silent, the idle ones beside it are
// probably dead too, and with HTTP/2 an abort does not even close it. Browsers handle that
// themselves. In Node.js and Deno, later requests use a new pool.
"use strict"

/** @typedef {{ dispatch(options: { origin: string }, handler: object): unknown }} Dispatcher */

/**
 * @typedef {object} Pool
 * @property {number} number
 * @property {{ dispatcher: Dispatcher, client?: { close(): void } }} [options] for `fetch`
 */

/** By the time a number is used again, its idle connections have been closed. */
const NUMBERS = 8

/** @type {Record<string | symbol, any>} */
const scope = globalThis

/** @type {Pool} */
let current = { number: 0 }

const currentPool = () => current

/**
 * The dispatcher behind the `fetch` of Node.js. Through this name, it speaks only HTTP/1.1.
 * @returns {Dispatcher | undefined}
 */
const globalDispatcher = () => scope[Symbol.for("undici.globalDispatcher.1")]

/** @param {Pool | undefined} silent the pool of a request that has timed out */
function replacePool(silent) {
  if (silent !== current || !(scope.Deno || globalDispatcher())) return
  const number = (silent.number % NUMBERS) + 1
  // A new dispatcher would lack the application's proxy and CA. The global one keeps a pool for each
  // spelling of an origin.
  /** @type {Dispatcher["dispatch"]} */
  const dispatch = (options, handler) =>
    globalDispatcher()?.dispatch(
      { ...options, origin: options.origin + "/.".repeat(number) },
      handler,
    )
  silent.options?.client?.close()
  current = {
    number,
    options: { dispatcher: { dispatch }, client: scope.Deno?.createHttpClient?.({}) },
  }
}

module.exports = { currentPool, globalDispatcher, replacePool }
