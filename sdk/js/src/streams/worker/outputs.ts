// The fenced writers of one attempt at one message.

import { nameOf } from "../../core/credentials.ts"
import { Failure } from "../../core/failure.ts"
import type { Status } from "../types.ts"
import type { Fence } from "../writer/claim.ts"
import { open } from "../writer/open.ts"
import { Output, type Attempt } from "./output.ts"
import type { Settings } from "./settings.ts"
import type { OutputOptions } from "./types.ts"

export class Outputs implements Attempt {
  hasReturned = false
  /** A wrong use of a writer, which every attempt would repeat. */
  mistake: TypeError | undefined
  #settings
  #producer
  #fence
  #ended = new AbortController()
  /** By URL. A second writer of the same producer would supersede the first. */
  #writers = new Map<string, Promise<Output>>()

  constructor(settings: Settings, producer: string, fence: Fence) {
    this.#settings = settings
    this.#producer = producer
    this.#fence = fence
  }

  get hasEnded() {
    return this.#ended.signal.aborted
  }

  open(url: string, options: OutputOptions) {
    const key = nameOf({ url })
    const known = this.#writers.get(key)
    if (known) return known
    const { access, origin } = this.#settings
    const inherited = new URL(url).origin === origin ? access : {}
    const own = { name: this.#producer, signal: this.#ended.signal }
    const all = { ...inherited, onStatus: this.#report, ...options, ...own }
    const output = open(url, all, this.#fence).then(
      (writer) => new Output(writer, key, Boolean(options.replay), this),
    )
    this.#writers.set(key, output)
    // It has accepted no message, so the handler may try again, or do without it.
    output.catch(() => this.#writers.delete(key))
    return output
  }

  #report = ({ error }: Status) => {
    if (error) this.#settings.report(new Failure(error.code, error.message, error))
  }

  /** Waits until all messages are durable. Throws if a writer has failed at any time. */
  async flush() {
    this.hasReturned = true
    const detach = async (output: Promise<Output>) => (await output).detach()
    await Promise.all(Array.from(this.#writers.values(), detach))
    // A writer that had ended before has not learnt of a wrong use.
    this.#ended.signal.throwIfAborted()
  }

  /** The same before a deferral. Half a character remains unstored, and is not counted. */
  async flushUnfinished() {
    const flush = async (output: Promise<Output>) => (await output).flush()
    await Promise.all(Array.from(this.#writers.values(), flush))
    this.#ended.signal.throwIfAborted()
  }

  refuse(mistake: TypeError) {
    if (!this.hasEnded) this.mistake = mistake
    this.end(mistake)
  }

  /** Drops the messages that wait. All later calls of the writers throw the reason. */
  end(reason: unknown) {
    this.#ended.abort(reason)
  }
}
