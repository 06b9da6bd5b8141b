// The fenced writers of one attempt at one message.

import { nameOf, parseUrl } from "../../core/credentials.ts"
import { Failure } from "../../core/failure.ts"
import type { Status } from "../types.ts"
import type { Fence } from "../writer/claim.ts"
import { open } from "../writer/open.ts"
import type { Settings } from "./settings.ts"
import type { OutputOptions, OutputWriter } from "./types.ts"

export class Outputs {
  #settings
  #producer
  #fence
  #ended = new AbortController()
  /** By URL. A second writer of the same producer would supersede the first. */
  #writers = new Map<string, Promise<OutputWriter<any>>>()

  constructor(settings: Settings, producer: string, fence: Fence) {
    this.#settings = settings
    this.#producer = producer
    this.#fence = fence
  }

  open(given: string | URL, options: OutputOptions) {
    const url = parseUrl(given)
    const key = nameOf({ url })
    const known = this.#writers.get(key)
    if (known) return known
    const { access, origin } = this.#settings
    const inherited = new URL(url).origin === origin ? access : {}
    const own = { name: this.#producer, signal: this.#ended.signal }
    const all = { ...inherited, onStatus: this.#report, ...options, ...own }
    // With a fence, the count is always known.
    const writer = open(url, all, this.#fence) as Promise<OutputWriter<any>>
    this.#writers.set(key, writer)
    // It has accepted no message, so the handler may try again, or do without it.
    writer.catch(() => this.#writers.delete(key))
    return writer
  }

  #report = ({ error }: Status) => {
    if (error) this.#settings.report(new Failure(error.code, error.message, error))
  }

  /** Waits until all messages are durable. Throws if a writer has failed at any time. */
  async flush() {
    for (const writer of this.#writers.values()) await (await writer).detach()
  }

  /** Drops the messages that wait. All later calls of the writers throw the reason. */
  end(reason: unknown) {
    this.#ended.abort(reason)
  }
}
