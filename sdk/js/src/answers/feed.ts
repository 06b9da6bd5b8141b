// Gives the acknowledged appends of a writer to the readers in its process, so that they need not
// read them back.

import { identityOf } from "../core/credentials.ts"
import type { Incarnation } from "../core/incarnation.ts"
import { canShare } from "../core/runtime.ts"
import { byteLength } from "../core/text.ts"

interface Listener {
  offset: string
  accept: (text: string, offset: string, isClosed: boolean) => void
  /** Makes it continue at the server, or fail. */
  detach: (error?: unknown) => void
}

const feeds: Map<string, Feed> = new Map()

/** A reader with other credentials stays with the server, which ends it if they expire. */
const keyOf = ({ id, stream }: Incarnation) => `${id} ${stream.url} ${identityOf(stream)}`

/** The second half of an offset of Streamkeeper counts bytes. `Number` is slow for 16 digits. */
function position(offset: string) {
  let bytes = 0
  for (let at = 17; at < offset.length; at++) bytes = 10 * bytes + offset.charCodeAt(at) - 48
  return bytes
}

export class Feed {
  alert
  /** The end of the last append whose position is known. */
  offset
  #key
  #isJson
  listeners: Set<Listener> = new Set()
  isOpen = false

  /** @param alert makes the writer check its stream now */
  constructor(incarnation: Incarnation, alert: () => void) {
    this.alert = alert
    this.#key = keyOf(incarnation)
    this.#isJson = incarnation.contentType.startsWith("application/json")
    this.offset = incarnation.offset
  }

  /** Takes listeners from now on. */
  open() {
    this.isOpen = true
    if (canShare) feeds.set(this.#key, this)
  }

  /** The feed of a stream that this process writes. */
  static of(incarnation: Incarnation) {
    return feeds.get(keyOf(incarnation))
  }

  /** @param offset its end, if that is known */
  publish(text: string, offset: string | undefined, isClosed: boolean) {
    if (!offset) return this.detach()
    const start = this.offset
    this.offset = offset
    if (!this.listeners.size) return
    // The server stores JSON without its brackets, and with a separator after each message.
    const length = byteLength(text) - (text && this.#isJson ? 1 : 0)
    // Otherwise there is data in between that only the server has.
    if (position(offset) - position(start) !== length) return this.detach()
    for (const listener of this.listeners) {
      if (listener.offset === start) listener.accept(text, offset, isClosed)
      else if (listener.offset !== offset) listener.detach()
    }
  }

  detach(error?: unknown) {
    for (const listener of this.listeners) listener.detach(error)
  }

  close() {
    this.isOpen = false
    if (feeds.get(this.#key) === this) feeds.delete(this.#key)
    this.detach()
  }
}
