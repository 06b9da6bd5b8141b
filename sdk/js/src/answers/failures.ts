// Finds the event with which an application reports that its model has failed. No I/O.
//
// An application's own protocol may use the words of a provider, and recover from its errors. So
// unless the format is given, an event counts only in the exact shape that the provider sends.

import { membersOf } from "../core/text.ts"
import { unwrap } from "./blocks.ts"
import { detect } from "./endings.ts"
import { Splitter, dataOf, kindOf } from "./events.ts"
import type { AnswerFormat as Format } from "./types.ts"

type Data = Record<string, unknown>

/** Most events need no parsing. */
const MAY_FAIL = /"(?:error|abort|RUN_ERROR|response\.failed)"|event: ?error\n/
const NAMED_ERROR = /(?:^|\n)event: ?error\n/

/** The types that Anthropic and the AI SDK may send before the event that shows their format. */
const PRELUDE = /^(?:ping|file|custom|source-(?:url|document)|tool-(?:input|output|approval)-\w+)$/

export class FailureFinder {
  #given
  #detected: Format | undefined
  #kind

  constructor(format: Format | undefined, exactType?: string) {
    this.#given = format
    this.#kind = exactType ? kindOf(exactType) : "events"
  }

  /**
   * The error event in a block, if there is one. Call it for each block in order.
   * @param block as it will be stored
   * @param parsed the same block as a client of events parses it
   */
  find(block: string, parsed: string) {
    const format = this.#given ?? this.#detected
    if (format === "plain" || this.#kind === "text") return undefined
    const event = parsed || this.#asEvent(unwrap(block))
    if (MAY_FAIL.test(event)) {
      const isFailure = this.#given ? isErrorOf : hasErrorShape
      if (isFailure(dataOf(event) ?? {}, NAMED_ERROR.test(event), format)) return event
    }
    if (!format && !PRELUDE.test(typeOf(dataOf(event)))) this.#detected = detect([event])
    return undefined
  }

  /** @param text a line of NDJSON, or a last event without its empty line */
  #asEvent(text: string) {
    if (this.#kind === "events") return new Splitter().push(`${text}\n\n`)[0] ?? ""
    return text.trim() && `data: ${text.trim()}\n`
  }
}

/**
 * Whether an event is an error for the clients of a format that the application has named.
 * @param isNamed whether the event has the name `error`
 */
function isErrorOf({ type, error }: Data, isNamed: boolean, format: Format | undefined) {
  if (type === "error" || type === "RUN_ERROR" || type === "response.failed") return true
  if (isNamed && (format === "openai" || format === "anthropic")) return true
  // The AI SDK reports the application's own timeout as an abort.
  if (type === "abort") return Boolean(format?.startsWith("ai-sdk"))
  return type === undefined && Boolean(error) && typeof error === "object" && format === "openai"
}

/**
 * Whether an event has the shape of a provider's error. It may be the first one that shows a format.
 * @param isNamed whether the event has the name `error`
 * @param format of the earlier events
 */
function hasErrorShape(data: Data, isNamed: boolean, format: Format | undefined) {
  if (!format) return Object.values(SHAPES).some((matches) => matches(data))
  if (SHAPES[format]?.(data)) return true
  // As a first event, the following could belong to any protocol.
  if (format === "ai-sdk") return data.type === "abort" && hasOnly(data, "type", "reason")
  if (format !== "openai") return false
  // Gateways put members of their own beside the error, such as the id of the request.
  if (data.type === undefined && hasMessage(data.error)) return true
  const isFlat =
    hasMessage(data) && "code" in data && hasOnly(data, "type", "code", "message", "param")
  return isNamed && isFlat
}

const SHAPES: Partial<Record<Format, (data: Data) => boolean>> = {
  "ai-sdk": (data) =>
    data.type === "error" &&
    typeof data.errorText === "string" &&
    hasOnly(data, "type", "errorText"),
  "ag-ui": (data) => data.type === "RUN_ERROR",
  anthropic: (data) =>
    data.type === "error" &&
    hasMessage(data.error) &&
    typeOf(data.error).endsWith("_error") &&
    hasOnly(data, "type", "error", "request_id"),
  openai(data) {
    if (data.type === "response.failed") return true
    // Gateways add the error to a chunk of Chat Completions.
    if (data.type === undefined)
      return hasMessage(data.error) && ("choices" in data || hasOnly(data, "error"))
    // The Responses API has the details at the top, or in `error`.
    const details = membersOf(data.error ?? data)
    return (
      data.type === "error" &&
      hasMessage(details) &&
      ("sequence_number" in data || "param" in details) &&
      hasOnly(data, "type", "code", "message", "param", "sequence_number", "error")
    )
  },
}

const hasMessage = (value: unknown) => typeof membersOf(value).message === "string"

function typeOf(value: unknown) {
  const { type } = membersOf(value)
  return typeof type === "string" ? type : ""
}

const hasOnly = (data: Data, ...names: string[]) =>
  Object.keys(data).every((name) => names.includes(name))
