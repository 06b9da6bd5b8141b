// Calls that wait for a writer's progress. Each costs constant time, however many there are.

import type { WaitOptions } from "./types.ts"

/** The result of a call that need not wait. */
export const DONE = Promise.resolve()

/** The signals of React Native have no reason. */
export const reasonOf = (signal: AbortSignal | undefined) =>
  signal?.reason ?? Object.assign(new Error("The writer was aborted."), { name: "AbortError" })

const isSignal = (value: unknown) =>
  typeof (value as Partial<AbortSignal> | null)?.aborted === "boolean"

/**
 * Refuses the options whose time limit would be ignored. Other values pass, because a method that
 * serves as a callback receives further arguments, such as an index.
 */
export function signalOf(options: WaitOptions | undefined) {
  if (!options || typeof options !== "object") return undefined
  const signal = options.signal ?? undefined
  if (signal === undefined ? isSignal(options) || "timeout" in options : !isSignal(signal))
    throw new TypeError("a time limit must have the form `{ signal: AbortSignal.timeout(ms) }`")
  return signal
}

const listenersOf: WeakMap<AbortSignal, Set<() => void>> = new WeakMap()

function callListeners(this: AbortSignal) {
  for (const listener of listenersOf.get(this) ?? []) listener()
}

/**
 * Calls a function at the abort, and returns the function that cancels the call. All calls share one
 * listener, because a signal searches its listeners whenever it receives another one.
 */
export function onAbort(signal: AbortSignal, listener: () => void) {
  const listeners = listenersOf.get(signal) ?? new Set()
  listenersOf.set(signal, listeners.add(listener))
  signal.addEventListener("abort", callListeners)
  return () => {
    listeners.delete(listener)
    if (!listeners.size) signal.removeEventListener("abort", callListeners)
  }
}

interface Waiter {
  isDue: () => boolean
  resolve: () => void
  reject: (error: unknown) => void
}

/** Calls that continue in the order of their arrival. */
export class Waiters {
  #all: Set<Waiter> = new Set()

  get size() {
    return this.#all.size
  }

  /**
   * Resolves when `advance` finds this call first and due. Rejects with the signal's reason.
   *
   * @param onTurn runs before the next call is examined, and never after a rejection
   */
  wait(isDue: () => boolean, signal?: AbortSignal, onTurn?: () => void) {
    return new Promise<void>((resolve, reject) => {
      if (signal?.aborted) return reject(reasonOf(signal))
      const forget = signal && onAbort(signal, () => waiter.reject(reasonOf(signal)))
      const leave = () => {
        this.#all.delete(waiter)
        forget?.()
      }
      const waiter: Waiter = {
        isDue,
        resolve() {
          leave()
          onTurn?.()
          resolve()
        },
        reject(error) {
          leave()
          reject(error)
        },
      }
      this.#all.add(waiter)
    })
  }

  advance() {
    for (const waiter of this.#all) {
      if (!waiter.isDue()) return
      waiter.resolve()
    }
  }

  rejectAll(error: unknown) {
    for (const waiter of this.#all) waiter.reject(error)
  }
}
