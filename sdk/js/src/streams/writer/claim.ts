// Finds or creates the stream of a writer, and starts the epoch of its producer.

import { headersOf, type Entry } from "../../core/batcher.ts"
import { ASK_FOR_BATCH, Incarnation, creation } from "../../core/incarnation.ts"
import { randomDigits, randomFraction } from "../../core/random.ts"
import type { Reply } from "../../core/reply.ts"
import type { Link } from "./link.ts"

/**
 * Ties a named writer to a worker's hold on one input message. That message returns until it is
 * acknowledged, so what such a writer drops is no loss.
 */
export interface Fence {
  /** Names the input message, in at most 48 visible ASCII characters. The count belongs to it. */
  input: string
  /**
   * Rejects unless the worker still has its hold. It is called between the two steps of the claim,
   * so any successor asks later, and receives a higher epoch.
   */
  confirm(): Promise<unknown>
}

interface Settings {
  name?: string
  replay?: boolean | "unchecked"
  contentType: string
  ttl?: number
  fence?: Fence
}

export interface Claim {
  incarnation: Incarnation
  /** Of the producer. */
  id: string
  epoch: number
  /** Of the first append. */
  seq: number
  count: number | null
  /** Of the counted messages, if the last writer has stored one of our kind. */
  digest?: number
  /** The end of the stream, which is after the messages of earlier writers. */
  offset: string
  isClosed: boolean
  /** Of the epoch. It is guessed on a server without claims. */
  kind: "claimed" | "temporary" | "guessed"
  fence?: Fence
}

/** The status with which a server without claims refuses the empty append. */
const NO_CLAIMS = 400

/** The note with which a producer begins. The server returns it if it does not know the producer. */
export const FIRST_NOTE = "0"

/** The meaning of `stale_epoch` for a temporary producer whose earlier attempt may have arrived. */
export const FORGOTTEN =
  "the stream has forgotten this writer during an outage, " +
  "so its last append may or may not be stored"

/** @param bits at most 32 */
const randomBits = (bits: number) => Math.floor(randomFraction() * 2 ** bits)

/**
 * An epoch above another one, which no rival is likely to choose too. The server would take one's
 * appends for repetitions of the other's.
 */
export const guessAbove = (epoch: number) => epoch + 1 + randomBits(20)

export const epochOf = ({ headers }: Reply) => Number(headers.get("producer-epoch"))

export const noteOf = ({ headers }: Reply) => headers.get("producer-note") ?? undefined

const isClosed = ({ headers }: Reply) => headers.get("stream-closed") === "true"

/** A note begins with the count. Anything else follows after a colon. */
export function noteFor(count: number, fence?: Fence, digest?: number) {
  if (fence) return `${count}:${fence.input}`
  if (digest === undefined) return `${count}`
  return `${count}:crc32-${digest.toString(16).padStart(8, "0")}`
}

function digestOf(reply: Reply) {
  const digits = /^\d+:crc32-([0-9a-f]{8})$/.exec(noteOf(reply) ?? "")?.[1]
  return digits ? Number.parseInt(digits, 16) : undefined
}

function countOf(reply: Reply, fence?: Fence) {
  const [, digits, rest] = /^(\d{1,15})(?::(.*))?$/.exec(noteOf(reply) ?? "") ?? []
  if (fence && rest !== fence.input) return 0
  return digits ? Number(digits) : null
}

/** One step of a claim. With the epoch 0, it only asks for an offer, and stores nothing. */
const step = (producer: NonNullable<Entry["producer"]>, note?: string) => ({
  method: "POST",
  headers: { "Producer-Claim": "true", ...headersOf({ producer, note }), ...ASK_FOR_BATCH },
})

/** Asks what the stream knows of a writer's producer. */
export const ask = (link: Link, { incarnation, id }: Claim, note?: string) =>
  link.request(incarnation.bound({ ...step({ id, epoch: 0, seq: 0 }, note), accept: [NO_CLAIMS] }))

class Claimant {
  #link
  #settings
  #id
  #incarnation: Incarnation | undefined

  constructor(link: Link, settings: Settings) {
    this.#link = link
    this.#settings = settings
    this.#id = settings.name ?? `sk-temporary-${randomDigits(16, 16)}`
  }

  async claim(): Promise<Claim> {
    const { fence } = this.#settings
    // The claim comes first, because it needs only the grant `append`.
    let offer = await this.#send(0, 0, [NO_CLAIMS, 404])
    if (!offer.ok) {
      await this.#create(offer.status === NO_CLAIMS)
      offer = await this.#send(0, 0, [NO_CLAIMS])
    }
    while (offer.ok) {
      if (!this.#incarnation) this.#bind(offer)
      const epoch = epochOf(offer)
      if (!this.#settings.name) return this.#result("temporary", epoch, 0, offer)
      // A writer that will be refused must not supersede another one.
      this.#checkReplay(countOf(offer, fence))
      if (isClosed(offer)) return this.#result("claimed", epoch, 0, offer)
      await fence?.confirm()
      const seq = randomBits(32)
      const taken = await this.#send(epoch, seq, [NO_CLAIMS, 403])
      if (taken.ok) return this.#result("claimed", epoch, seq + 1, taken)
      if (taken.status === NO_CLAIMS) break
      // With the same epoch, a rival has received the same offer, and has taken it first.
      if (epochOf(taken) !== epoch) throw this.#link.refusal(taken)
      offer = await this.#send(0, 0, [NO_CLAIMS])
    }
    if (fence) throw this.#link.failure("refused", "a worker's output needs a server with claims")
    return this.#result("guessed", guessAbove(0), 0)
  }

  async #send(epoch: number, seq: number, accept: number[]) {
    const note = this.#settings.name && FIRST_NOTE
    const init = { ...step({ id: this.#id, epoch, seq }, note), accept }
    const reply = await this.#link.request(this.#incarnation?.bound(init) ?? init)
    if (reply.problem === "invalid_producer") throw this.#link.refusal(reply)
    return reply
  }

  /** @param lacksClaims whether no claim can say if the stream exists, and name it */
  async #create(lacksClaims: boolean) {
    const { accept, ...init } = creation(this.#settings)
    const tolerated = lacksClaims ? [403] : []
    const created = await this.#link.request({ ...init, accept: [...accept, ...tolerated] })
    if (created.ok) return this.#bind(created)
    if (!lacksClaims) return
    const found = await this.#link.request({
      method: "HEAD",
      headers: ASK_FOR_BATCH,
      accept: [403],
    })
    if (found.ok) this.#bind(found)
  }

  #bind({ headers }: Reply) {
    this.#incarnation = new Incarnation(this.#link.stream, headers)
  }

  #checkReplay(count: number | null) {
    if (count !== null || !this.#settings.replay) return
    throw this.#link.failure(
      "refused",
      "`replay` needs the count of this `name`, which is unknown: the server does not count, " +
        "or another client has written with that name",
    )
  }

  #result(kind: Claim["kind"], epoch: number, seq: number, reply?: Reply): Claim {
    const { fence } = this.#settings
    const named = reply ? countOf(reply, fence) : null
    const count = this.#settings.name ? named : 0
    this.#checkReplay(count)
    const incarnation = this.#incarnation ?? new Incarnation(this.#link.stream, new Headers())
    const offset = reply?.headers.get("stream-next-offset") ?? incarnation.offset
    const closed = Boolean(reply && isClosed(reply))
    const stored = { count, digest: reply && digestOf(reply), offset, isClosed: closed }
    return { incarnation, id: this.#id, epoch, seq, kind, fence, ...stored }
  }
}

export const claim = (link: Link, settings: Settings) => new Claimant(link, settings).claim()
