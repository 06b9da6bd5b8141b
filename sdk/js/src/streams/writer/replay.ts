// Skips the messages that earlier runs of a job have stored, and compares them by a digest.
//
// The digest is zlib's CRC-32 over all messages, each as its length in 8 bytes little-endian and then
// its bytes. The Python package computes the same.

import type { Data } from "./format.ts"

const encoder = new TextEncoder()

let table: Int32Array | undefined

/** Takes the UTF-8 of a short message, which then needs no allocation. */
let scratch: Uint8Array | undefined

function newTable() {
  return new Int32Array(256).map((_, byte) => {
    let crc = byte
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0)
    return crc
  })
}

/** The digest of the earlier messages and one more. That of no message is 0. */
export function digestWith(digest: number, message: Data) {
  const steps = (table ??= newTable())
  scratch ??= new Uint8Array(1 << 14)
  const isShort = typeof message === "string" && 3 * message.length <= scratch.length
  const bytes = isShort ? scratch : typeof message === "string" ? encoder.encode(message) : message
  const length = isShort ? encoder.encodeInto(message, scratch).written : bytes.length
  let crc = ~digest
  for (let at = 0, rest = length; at < 8; at++, rest >>>= 8)
    crc = steps[(crc ^ rest) & 0xff] ^ (crc >>> 8)
  for (let at = 0; at < length; at++) crc = steps[(crc ^ bytes[at]) & 0xff] ^ (crc >>> 8)
  return ~crc >>> 0
}

const WAYS_OUT =
  'If the messages may differ between runs, as times do, pass `replay: "unchecked"`. ' +
  "If this is another job, use another `name`"

export class Replay {
  #count
  #storedDigest
  #skipped = 0
  /** Of the skipped messages. An unchecked replay has none. */
  digest: number | undefined

  /** @param storedDigest none if the last writer has not stored one */
  constructor(count: number, isChecked: boolean, storedDigest: number | undefined) {
    this.#count = count
    this.#storedDigest = isChecked ? storedDigest : undefined
    this.digest = isChecked ? 0 : undefined
  }

  /** Whether the next message is stored already. */
  get isSkipping() {
    return this.#skipped < this.#count
  }

  skip(message: Data) {
    this.#skipped++
    if (this.digest !== undefined) this.digest = digestWith(this.digest, message)
  }

  /** Says why the messages so far cannot be all that are stored, if that is known. */
  get difference() {
    if (this.#storedDigest === undefined) return undefined
    const stored = `the ${this.#count} messages that this \`name\` has stored`
    if (this.isSkipping) return `this run repeats only ${this.#skipped} of ${stored}. ${WAYS_OUT}`
    if (this.digest === this.#storedDigest) return undefined
    return `this run does not repeat ${stored}, so it has stored nothing. ${WAYS_OUT}`
  }
}
