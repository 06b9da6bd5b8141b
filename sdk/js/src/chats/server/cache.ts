// The histories that this worker has read. An entry only shortens the next read: each use asks the
// server for the records after it, with the caller's key. So a removal, a deletion or a restore by
// another worker is always noticed.

import type { History } from "./history.ts"

/** Time after which a history is read again from its start, and leaves the memory. */
const MAX_AGE_MS = 600_000

/** Bytes that an entry takes besides its records. */
const ENTRY_BYTES = 1024

const isExpired = (history: History) => performance.now() - history.readAt > MAX_AGE_MS

export class Cache {
  #limit
  #bytes = 0
  /** By the URL of the log, oldest first. */
  #entries = new Map<string, History>()
  /** The smallest checkpoint that the server has refused as too large. */
  refusedBytes = Infinity

  /** @param limit bytes of stored records */
  constructor(limit: number) {
    this.#limit = limit
  }

  get(url: string) {
    this.#evict()
    const history = this.#entries.get(url)
    return history && !isExpired(history) ? history : undefined
  }

  set(url: string, history: History) {
    const old = this.#entries.get(url)
    const fits = history.bytes + ENTRY_BYTES <= this.#limit
    if (old?.readAt === history.readAt && fits) this.#bytes -= old.bytes + ENTRY_BYTES
    else this.delete(url)
    if (!fits) return
    this.#entries.set(url, history)
    this.#bytes += history.bytes + ENTRY_BYTES
    this.#evict()
  }

  delete(url: string) {
    const history = this.#entries.get(url)
    if (history) this.#bytes -= history.bytes + ENTRY_BYTES
    this.#entries.delete(url)
  }

  #evict() {
    for (const [url, history] of this.#entries) {
      if (this.#bytes <= this.#limit && !isExpired(history)) return
      this.delete(url)
    }
  }
}
