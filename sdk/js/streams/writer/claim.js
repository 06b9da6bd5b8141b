// @ts-check
// Finds or creates the stream of a writer, and starts the epoch of its producer.
"use strict"

const { ASK_FOR_BATCH, Incarnation, creation } = require("../../client/lives.js")

/** @typedef {import("./link.js").Link} Link */
/** @typedef {import("../../client/exchange.js").Reply} Reply */
/** @typedef {{ name?: string, replay?: boolean, contentType: string, ttl?: number }} Settings */

/**
 * @typedef {object} Claim
 * @property {Incarnation} incarnation
 * @property {string} id of the producer
 * @property {number} epoch
 * @property {number} seq of the first append
 * @property {number | null} count
 * @property {boolean} isClosed
 * @property {"claimed" | "temporary" | "guessed"} kind of the epoch. It is guessed on a server
 *   without claims
 */

/** The status with which a server without claims refuses the empty append. */
const NO_CLAIMS = 400

/** @param {number} bits at most 32 */
const randomBits = (bits) => Math.floor(Math.random() * 2 ** bits)

const randomHex = () => randomBits(32).toString(16).padStart(8, "0")

/**
 * An epoch above another one, which no rival is likely to choose too. The server would take one's
 * appends for repetitions of the other's.
 * @param {number} epoch
 */
const guessAbove = (epoch) => epoch + 1 + randomBits(20)

/** @param {Reply} reply */
const epochOf = ({ headers }) => Number(headers.get("producer-epoch"))

/** @param {Reply} reply */
const isClosed = ({ headers }) => headers.get("stream-closed") === "true"

/**
 * A note begins with the count. Anything else follows after a colon.
 * @param {Reply} reply
 */
function countOf({ headers }) {
  const digits = /^(\d{1,15})(:|$)/.exec(headers.get("producer-note") ?? "")?.[1]
  return digits ? Number(digits) : null
}

class Claimant {
  #link
  #settings
  #id
  /** @type {Incarnation | undefined} */
  #incarnation

  /**
   * @param {Link} link
   * @param {Settings} settings
   */
  constructor(link, settings) {
    this.#link = link
    this.#settings = settings
    this.#id = settings.name ?? `sk-temporary-${randomHex()}${randomHex()}`
  }

  /** @returns {Promise<Claim>} */
  async claim() {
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
      this.#checkReplay(countOf(offer))
      if (isClosed(offer)) return this.#result("claimed", epoch, 0, offer)
      const seq = randomBits(32)
      const taken = await this.#send(epoch, seq, [NO_CLAIMS, 403])
      if (taken.ok) return this.#result("claimed", epoch, seq + 1, taken)
      if (taken.status === NO_CLAIMS) break
      // With the same epoch, a rival has received the same offer, and has taken it first.
      if (epochOf(taken) !== epoch) throw this.#link.refusal(taken)
      offer = await this.#send(0, 0, [NO_CLAIMS])
    }
    return this.#result("guessed", guessAbove(0), 0)
  }

  /**
   * With the epoch 0, it only asks for an offer. The note counts only for a new producer.
   * @param {number} epoch
   * @param {number} seq
   * @param {number[]} accept
   */
  async #send(epoch, seq, accept) {
    const headers = {
      "Producer-Claim": "true",
      "Producer-Id": this.#id,
      "Producer-Epoch": `${epoch}`,
      "Producer-Seq": `${seq}`,
      ...(this.#settings.name && { "Producer-Note": "0" }),
      ...ASK_FOR_BATCH,
    }
    const init = { method: "POST", headers, accept }
    const reply = await this.#link.request(this.#incarnation?.bound(init) ?? init)
    if (reply.problem === "invalid_producer") throw this.#link.refusal(reply)
    return reply
  }

  /** @param {boolean} lacksClaims whether no claim can say if the stream exists, and name it */
  async #create(lacksClaims) {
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

  /** @param {Reply} reply */
  #bind({ headers }) {
    this.#incarnation = new Incarnation(this.#link.stream, headers)
    this.#link.hasErrorCodes = Boolean(this.#incarnation.id)
  }

  /** @param {number | null} count */
  #checkReplay(count) {
    if (count !== null || !this.#settings.replay) return
    throw this.#link.error(
      "refused",
      "`replay` needs the count of this `name`, which is unknown: the server does not count, " +
        "or another client has written with that name",
    )
  }

  /**
   * @param {Claim["kind"]} kind
   * @param {number} epoch
   * @param {number} seq
   * @param {Reply} [reply]
   * @returns {Claim}
   */
  #result(kind, epoch, seq, reply) {
    const named = reply ? countOf(reply) : null
    const count = this.#settings.name ? named : 0
    this.#checkReplay(count)
    const incarnation = this.#incarnation ?? new Incarnation(this.#link.stream, new Headers())
    const id = this.#id
    return { incarnation, id, epoch, seq, count, isClosed: Boolean(reply && isClosed(reply)), kind }
  }
}

/**
 * @param {Link} link
 * @param {Settings} settings
 */
const claim = (link, settings) => new Claimant(link, settings).claim()

module.exports = { claim, epochOf, guessAbove }
