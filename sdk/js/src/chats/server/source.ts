// Turns the result of the application's function into the blocks of a run: one line of JSON each.

import { HEARTBEAT } from "../../answers/blocks.ts"
import { AnswerError } from "../../answers/error.ts"
import { isEventStream, values } from "../../answers/events.ts"
import { CONTENT_TYPE } from "../../answers/stored.ts"
import { Failure } from "../../core/failure.ts"
import { membersOf } from "../../core/text.ts"
import { metadataOf } from "../metadata.ts"
import type { Format } from "../records.ts"
import type { ChatEvents } from "./types.ts"

/** The lines that server-sent events may contain. */
const FRAMING = /^(:|(data|event|id|retry)(:|$)|$)/

const blockOf = (event: unknown) => `data: ${JSON.stringify(event)}\n`

function parse(text: string) {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

/** Adds the metadata of a converted block. Nearly all blocks are tokens, which are not parsed. */
export function withMetadataOf(earlier: unknown, block: string) {
  if (!block.includes('"messageMetadata"')) return earlier
  return metadataOf([parse(block.slice("data: ".length, block.indexOf("\n")))], earlier)
}

/** Whether the data of an event is a JSON string or object, and not a piece of plain text. */
const isEncoded = (data: string) => /^["{]/.test(data) && parse(data) !== undefined

/** Converts the server-sent events of one response. */
class Framing {
  /**
   * Whether the data is JSON. In a chat of text the first event decides, so a later token such as
   * `42` or `"yes"` remains text.
   */
  #isJson: boolean | undefined

  constructor(eventsAreText: boolean) {
    this.#isJson = eventsAreText ? undefined : true
  }

  convert(block: string) {
    const isOneLine = block.startsWith("data: ") && block.indexOf("\n") === block.length - 1
    if (isOneLine && this.#isJson) return block
    const data = values(block, "data")
    const stray = block.split("\n").filter((line) => !FRAMING.test(line))
    const blocks = data.length ? [this.#event(data.join("\n"))] : []
    // No format knows this event, so the text is kept in the log and reported.
    if (stray.length) blocks.push(blockOf({ type: "line-without-data", text: stray.join("\n") }))
    return blocks.join("\n") || HEARTBEAT
  }

  #event(data: string) {
    if (data === "" || data === "[DONE]") return HEARTBEAT
    this.#isJson ??= isEncoded(data)
    const value = this.#isJson ? parse(data) : undefined
    return blockOf(value === undefined ? data : value)
  }
}

function hasBody(result: ChatEvents): result is Response & { body: object } {
  const { headers, body } = membersOf(result)
  return Boolean(headers && body)
}

/** The result of the application as server-sent events, and the conversion of their blocks. */
export function sourceOf(
  result: ChatEvents,
  format: Format,
): { response: Response; framing?: Framing } {
  if (!hasBody(result)) return { response: eventResponse(result as Events) }
  if (!result.ok) {
    result.body.cancel().catch(() => {})
    const { status } = result
    throw new Failure("refused", `the answer is a response with status ${status}`, { status })
  }
  if (isEventStream(result.headers.get("content-type")))
    return { response: result, framing: new Framing(Boolean(format.eventsAreText)) }
  return { response: eventResponse(result.body.pipeThrough(new TextDecoderStream())) }
}

/** The application may have returned anything, so each member is optional. */
type Events = Partial<Pick<ReadableStream<unknown>, "getReader"> & AsyncIterable<unknown>>

/** @param source a stream or an async iterable of events */
function eventResponse(source: Events) {
  // A reader can be cancelled during a read, but the iterator of a stream cannot.
  const reader = source?.getReader?.()
  const events = reader
    ? { next: () => reader.read(), return: () => reader.cancel() }
    : source?.[Symbol.asyncIterator]?.()
  if (!events)
    throw new AnswerError(
      "not_event_stream",
      "`answer` must return a stream or an async iterable of events, or a Response with a body",
    )
  const encoder = new TextEncoder()
  const body = new ReadableStream(
    {
      async pull(controller) {
        const { done, value } = await events.next()
        if (done) controller.close()
        else controller.enqueue(encoder.encode(`${blockOf(value)}\n`))
      },
      cancel: () => events.return?.() as Promise<void> | undefined,
    },
    { highWaterMark: 0 },
  )
  return new Response(body, { headers: { "Content-Type": CONTENT_TYPE } })
}
