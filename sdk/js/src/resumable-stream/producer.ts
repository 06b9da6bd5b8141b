// Stores a stream of text piece by piece while it is read.
//
// Each piece is a JSON string in a JSON stream, so readers get the pieces as they were written. An
// empty string is a sign of life, and an object is the error with which the source has ended.

import { track } from "../answers/running.ts"
import { Writer } from "../answers/writer.ts"
import type { Incarnation } from "../core/incarnation.ts"
import { toJson } from "../core/text.ts"

const HEARTBEAT = toJson("")

/**
 * Turns pieces into whole characters: JSON has no halves, so the first half of a character waits
 * for the other.
 */
class Characters {
  #decoder = new TextDecoder("utf-8", { ignoreBOM: true })
  #half = ""

  push(piece: unknown) {
    const isBytes = piece instanceof Uint8Array
    if (typeof piece === "object" && !isBytes)
      throw new TypeError("a resumable stream has strings, or the bytes of UTF-8")
    const text = this.#half + (isBytes ? this.#decoder.decode(piece, { stream: true }) : piece)
    this.#half = /[\ud800-\udbff]$/.exec(text)?.[0] ?? ""
    return text.slice(0, text.length - this.#half.length)
  }

  /** The message for a character that was never completed, if there is one. */
  end() {
    const rest = this.#half + this.#decoder.decode()
    return rest ? [toJson(rest)] : []
  }
}

/**
 * Reads the source to its end, whether or not the returned copy is read. `stored` settles when the
 * server has all of it, and never rejects.
 */
export async function produce(
  incarnation: Incarnation,
  makeStream: () => ReadableStream<string>,
  {
    contentType,
    heartbeatMs,
    onError,
  }: { contentType: string; heartbeatMs: number; onError: (error: unknown) => void },
) {
  const writer = new Writer(incarnation, {
    contentType,
    join: (messages) => `[${messages.join(",")}]`,
    heartbeat: HEARTBEAT,
    heartbeatMs,
    retryMs: incarnation.stream.retryMs,
    onFailure: onError,
  })
  await writer.open(HEARTBEAT)

  let copy: ReadableStreamDefaultController<string>
  let isRead = true
  const stream = new ReadableStream({
    start: (controller) => {
      copy = controller
    },
    cancel: () => {
      isRead = false
    },
  })

  async function run() {
    const characters = new Characters()
    try {
      const reader = makeStream().getReader()
      for (let piece = await reader.read(); !piece.done; piece = await reader.read()) {
        writer.add(toJson(characters.push(piece.value)))
        if (isRead) copy.enqueue(piece.value)
      }
      // The copy ends after the stream, so its reader sees that the stream is done.
      await writer.close(...characters.end())
      if (isRead) copy.close()
    } catch (error) {
      await writer.close(
        ...characters.end(),
        toJson({ error: error instanceof Error ? error.message : String(error) }),
      )
      if (isRead) copy.error(error)
    }
  }
  const untrack: () => void = track(() =>
    writer.close(toJson({ error: "its producer was shut down" })).then(untrack),
  )
  return { stream, stored: run().finally(untrack) }
}
