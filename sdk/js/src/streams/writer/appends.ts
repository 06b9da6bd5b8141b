// Remembers what a worker's handler appends with ordinary writers, so that its batch can wait for
// those messages. `append` only queues them, and a crash after the acknowledgement would lose them.

import type { AsyncLocalStorage } from "node:async_hooks"
import { Storage, type InContext } from "../../core/context.ts"
import { onAbort, reasonOf } from "./waiters.ts"
import { isNode } from "../../core/runtime.ts"

/** Waits until one writer has stored so many messages. Rejects if it fails before. */
type UntilStored = (messages: number, signal: AbortSignal) => Promise<void>

/** It exists only in a program that has run a handler. */
let current: AsyncLocalStorage<Appends> | undefined

/** Those of the handler in whose context this call is made. */
export const currentAppends = () => current?.getStore()

export class Appends {
  #isOpen = true
  /** The number of messages that each writer must have stored. */
  #needed: Map<UntilStored, number> | undefined

  /** Runs a handler, and notes the appends in its context until `end`. */
  collect(inContext: InContext, run: () => unknown) {
    if (!Storage) return run()
    const storage = (current ??= new Storage())
    // In Node.js, `run` copies the context a second time to restore it, which `inContext` does anyway.
    return inContext(() => (isNode ? (storage.enterWith(this), run()) : storage.run(this, run)))
  }

  note(writer: UntilStored, messages: number) {
    if (this.#isOpen) (this.#needed ??= new Map()).set(writer, messages)
  }

  /** Notes a call of the function `append`. The batch waits for it if the handler has not. */
  track<Result>(call: Promise<Result>) {
    let isPending = true
    const untilStored: UntilStored = (_, signal) =>
      new Promise((resolve, reject) => {
        if (!isPending) return resolve()
        const forget = onAbort(signal, () => reject(reasonOf(signal)))
        call.finally(forget).then(() => resolve(), reject)
      })
    this.note(untilStored, 1)
    return call.finally(() => (isPending = false))
  }

  /**
   * Returns the function that waits for the appends, if there are any. A timer or a writer that the
   * handler has left behind keeps this object, so it forgets them.
   */
  end() {
    const needed = this.#needed
    this.#isOpen = false
    this.#needed = undefined
    if (!needed) return undefined
    return (signal: AbortSignal) =>
      Promise.all(Array.from(needed, ([untilStored, messages]) => untilStored(messages, signal)))
  }
}
