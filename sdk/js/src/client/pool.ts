// Chooses the connections for a request. When one has gone silent, the idle ones beside it are
// probably dead too, and with HTTP/2 an abort does not even close it. Browsers handle that
// themselves. In Node.js and Deno, later requests use a new pool.

type Dispatcher = { dispatch(options: { origin: string }, handler: object): unknown }

export interface Pool {
  number: number
  /** For `fetch`. */
  options?: { dispatcher: Dispatcher; client?: { close(): void } }
}

/** By the time a number is used again, its idle connections have been closed. */
const NUMBERS = 8

const scope: Record<string | symbol, any> = globalThis

let current: Pool = { number: 0 }

export const currentPool = () => current

/** The dispatcher behind the `fetch` of Node.js. Through this name, it speaks only HTTP/1.1. */
export const globalDispatcher = (): Dispatcher | undefined =>
  scope[Symbol.for("undici.globalDispatcher.1")]

/** @param silent the pool of a request that has timed out */
export function replacePool(silent: Pool | undefined) {
  if (silent !== current || !(scope.Deno || globalDispatcher())) return
  const number = (silent.number % NUMBERS) + 1
  // A new dispatcher would lack the application's proxy and CA. The global one keeps a pool for each
  // spelling of an origin.
  const dispatch: Dispatcher["dispatch"] = (options, handler) =>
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
