// Drops the start of a body up to the position of a browser that continues its response. No I/O.

import { Position } from "./position.ts"

export type Target = { answer: string; count: number; sum: number }

/** The position that a header names, if any. */
export function parseTarget(header: string): Target | undefined {
  const found = /^(\w+):(\d{1,15}):(\d{1,15})$/.exec(header)
  return found ? { answer: found[1], count: Number(found[2]), sum: Number(found[3]) } : undefined
}

export class CatchUp {
  #target
  #position
  /** Whether the client has text that the body has not reached. */
  isClientAhead

  constructor(target: Target, contentType: string) {
    this.#target = target
    this.#position = new Position(target.answer, contentType)
    this.isClientAhead = target.count > 0
  }

  /** The part of the text that the client lacks, or `undefined` if the client has other text. */
  push(text: string) {
    if (!this.isClientAhead) return text
    const position = this.#position
    position.push(text, this.#target.count)
    if (position.count < this.#target.count) return ""
    if (position.sum !== this.#target.sum) return undefined
    this.isClientAhead = false
    return position.held
  }
}
