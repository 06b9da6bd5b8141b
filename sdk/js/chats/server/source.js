// @ts-check
// Turns the result of the application's function into the blocks of a run: one line of JSON each.
"use strict"

const { HEARTBEAT } = require("../../answers/blocks.js")
const { isEventStream, values } = require("../../answers/events.js")
const { CONTENT_TYPE } = require("../../answers/stored.js")
const { AnswerError } = require("../../client/error.js")
const { metadataOf } = require("../metadata.js")

/** The lines that server-sent events may contain. */
const FRAMING = /^(:|(data|event|id|retry)(:|$)|$)/

/** @param {unknown} event */
const blockOf = (event) => `data: ${JSON.stringify(event)}\n`

/** @param {string} text */
function parse(text) {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

/**
 * Adds the metadata of a converted block. Nearly all blocks are tokens, which are not parsed.
 * @param {unknown} earlier
 * @param {string} block
 */
function withMetadataOf(earlier, block) {
  if (!block.includes('"messageMetadata"')) return earlier
  return metadataOf([parse(block.slice("data: ".length, block.indexOf("\n")))], earlier)
}

/**
 * Whether the data of an event is a JSON string or object, and not a piece of plain text.
 * @param {string} data
 */
const isEncoded = (data) => /^["{]/.test(data) && parse(data) !== undefined

/** Converts the server-sent events of one response. */
class Framing {
  /**
   * Whether the data is JSON. In a chat of text the first event decides, so a later token such as
   * `42` or `"yes"` remains text.
   * @type {boolean | undefined}
   */
  #isJson

  /** @param {boolean} eventsAreText */
  constructor(eventsAreText) {
    this.#isJson = eventsAreText ? undefined : true
  }

  /** @param {string} block */
  convert(block) {
    const isOneLine = block.startsWith("data: ") && block.indexOf("\n") === block.length - 1
    if (isOneLine && this.#isJson) return block
    const data = values(block, "data")
    const stray = block.split("\n").filter((line) => !FRAMING.test(line))
    const blocks = data.length ? [this.#event(data.join("\n"))] : []
    // No format knows this event, so the text is kept in the log and reported.
    if (stray.length) blocks.push(blockOf({ type: "line-without-data", text: stray.join("\n") }))
    return blocks.join("\n") || HEARTBEAT
  }

  /** @param {string} data */
  #event(data) {
    if (data === "" || data === "[DONE]") return HEARTBEAT
    this.#isJson ??= isEncoded(data)
    const value = this.#isJson ? parse(data) : undefined
    return blockOf(value === undefined ? data : value)
  }
}

/**
 * The result of the application as server-sent events, and the conversion of their blocks.
 * @param {any} result
 * @param {import("../records.js").Format} format
 * @returns {{ response: Response, framing?: Framing }}
 */
function sourceOf(result, format) {
  if (!result?.headers || !result.body) return { response: eventResponse(result) }
  if (!result.ok) {
    result.body.cancel().catch(() => {})
    const { status } = result
    throw new AnswerError("refused", `the answer is a response with status ${status}`, { status })
  }
  if (isEventStream(result.headers.get("content-type")))
    return { response: result, framing: new Framing(Boolean(format.eventsAreText)) }
  return { response: eventResponse(result.body.pipeThrough(new TextDecoderStream())) }
}

/** @param {any} source a stream or an async iterable of events */
function eventResponse(source) {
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
      cancel: () => events.return?.(),
    },
    { highWaterMark: 0 },
  )
  return new Response(body, { headers: { "Content-Type": CONTENT_TYPE } })
}

module.exports = { sourceOf, withMetadataOf }
