// Lets a reader outlast its client, until the writer's next sign of life.
//
// Only a reader notices a dead writer, after `deadAfter` of silence. If a client reconnects more
// often, each of its readers would begin that time again, and none would reach its end.

import { identityOf } from "../core/credentials.ts"
import type { Incarnation } from "../core/incarnation.ts"
import { canShare } from "../core/runtime.ts"

/** The answers that have such a reader. One is enough, however many clients leave. */
const watched = new Set()

export class Watch {
  #ended = new AbortController()
  #key: string | undefined
  /** Aborted when the reader should end. */
  signal = this.#ended.signal

  /** @param left aborted when the client leaves */
  constructor({ id, stream }: Incarnation, left: AbortSignal) {
    const key = `${id} ${stream.url} ${identityOf(stream)}`
    const onLeave = () => {
      if (!canShare || watched.has(key)) return this.end()
      this.#key = key
      watched.add(key)
    }
    left.addEventListener("abort", onLeave, { signal: this.signal })
  }

  end() {
    watched.delete(this.#key)
    this.#key = undefined
    this.#ended.abort()
  }
}
