// The option `runAhead`: sends the application's blocks to the asking client before they are
// stored. The client still follows the stream, from which it receives all other blocks and the end.
//
// A lead ends for good at the first block that must wait, or when its client is slow or has left.
// So the blocks that it has sent are always the first ones of the answer.

import { endingOf } from "./blocks.ts"
import { Splitter, isEvent } from "./events.ts"

/**
 * Events that a client receives only when they are stored.
 *
 * A client that reconnects with the application's own id or sequence number cannot show that it is
 * ahead. And a client that sees the final event of its format relies on the stored answer.
 */
const MUST_WAIT =
  /(?:^|\n)(?:id[:\n]|data: ?\[DONE\])|"sequence_number"|"type": ?"(?:finish|message_stop|RUN_FINISHED)"/

export class Lead {
  #onEnd
  #isOn = true
  #splitter = new Splitter()
  /**
   * The blocks that the client has, and that the stream has not shown yet. The writer's queue
   * limits them.
   */
  #unstored: string[] = []
  /** Sends a block to the client. Its reader sets it. */
  send: (block: string) => void = () => {}

  constructor(onEnd: () => void) {
    this.#onEnd = onEnd
  }

  /** Whether the client has text that the stream has not reached. */
  get isClientAhead() {
    return this.#unstored.length > 0
  }

  /**
   * @param block as it will be stored
   * @param event the same block as a client parses it
   */
  add(block: string, event: string) {
    if (!this.#isOn) return
    if (MUST_WAIT.test(event)) return this.end()
    this.#unstored.push(block)
    this.send(block)
  }

  end() {
    if (!this.#isOn) return
    this.#isOn = false
    this.#onEnd()
  }

  /** The stored blocks that the client lacks, or `undefined` if the client has other events. */
  push(text: string) {
    let rest = ""
    let stored = 0
    for (const block of this.#splitter.push(text)) {
      if (block === this.#unstored[stored]) {
        stored++
        continue
      }
      if (isEvent(block)) {
        if (stored < this.#unstored.length && !endingOf(block)) return undefined
        this.#unstored = []
        this.end()
      }
      rest += `${block}\n`
    }
    // Removing them one by one would move a long list each time.
    this.#unstored.splice(0, stored)
    return rest
  }
}
