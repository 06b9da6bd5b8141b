// Records in an answer's metadata how it has ended, for pages and for later prompts.

import { AnswerError } from "../answers/error.ts"
import { CUT, VAGUE } from "../chats/formats/ai-sdk-marks.ts"
import { merge } from "../chats/json.ts"
import { isRefusal, statusOf } from "./errors.ts"

/** The metadata of an answer. */
export interface EndingMetadata {
  /** True unless the model has completed the answer. */
  isPartial: boolean
  /**
   * The AI SDK's finish reason, such as `length` or `content-filter`. It is `refused` after a
   * [refusal]{@link isRefusal}, or if a content filter has allowed no output. It is `error` if
   * the provider's own reason names a failure, such as `network_error`. A stop sets none.
   */
  finishReason?: string
  /**
   * Set if the answer has ended without output, and neither a status nor the finish reason says why.
   * A stop never sets it.
   */
  isUnexplained?: boolean
  /** Set by a chat if a stop has left the answer incomplete. */
  isStopped?: boolean
}

/** Options of the AI SDK's `toUIMessageStream`. */
export interface EndingOptions {
  messageMetadata(event: {
    part: { type: string; error?: unknown; finishReason?: string; rawFinishReason?: string }
  }): EndingMetadata | undefined
  /** A text for the user. It contains nothing of the error, which may quote a secret. */
  onError(error: unknown): string
  redactToolErrors: false
}

/** The route's own options for `toUIMessageStream`. */
export interface RouteOptions<Part, Metadata> {
  /** Its result is merged with the marks. If both have a member, the mark wins. */
  messageMetadata?: (event: { part: Part }) => Metadata | undefined
  /** Returns the text for the user, or nothing for the default text. */
  onError?: (error: unknown) => string | undefined | void
}

/** Options of `toUIMessageStream` that include the route's own. */
export interface MergedOptions<Part, Metadata> {
  messageMetadata(event: { part: Part }): (Metadata & EndingMetadata) | undefined
  onError(error: unknown): string
  redactToolErrors?: false
}

/** The members of a part of `streamText` that show how an answer has ended. */
interface StreamPart {
  type: string
  error?: unknown
  finishReason?: string
  rawFinishReason?: string
  usage?: { raw?: { completion_tokens?: number } }
}

/** Parts of `streamText` which show that the provider has accepted the prompt. */
const OUTPUT = ["text-delta", "reasoning-delta", "tool-input-start", "tool-call", "file"]

/** It names no cause, because providers also respond 400 to a wrong setting or a lack of credit. */
const REFUSED = "The model refused this question."
/** The AI SDK's own text. */
const FAILED = "An error occurred."

/**
 * The names at providers for the endings of an incomplete answer. Any other name, such as `eos`,
 * ends a complete one. sdk/cases/finish-reasons.json has the cases for both packages.
 */
const INCOMPLETE = {
  length: "length max_tokens max_output_tokens model_context_window_exceeded model_length",
  "content-filter":
    "content_filter refusal safety recitation prohibited_content blocklist spii sensitive",
  error:
    "error network_error insufficient_system_resource abort malformed_function_call " +
    "unexpected_tool_call schema_enforcement_failed",
}

/** The SDK reports `other` for each name that the provider's package does not know. */
function reasonOf({ finishReason = "other", rawFinishReason }: StreamPart) {
  if (finishReason !== "other") return finishReason
  const name = String(rawFinishReason).toLowerCase()
  const known = Object.entries(INCOMPLETE).find(([, names]) => names.split(" ").includes(name))
  return known?.[0] ?? "other"
}

/** Only Chat Completions sends its usage last. Gemini sends a running total with each event. */
const isFinalUsage = (usage?: StreamPart["usage"]) => Boolean(usage?.raw?.completion_tokens)

function marksOfFinish(reason: string, hasOutput: boolean): EndingMetadata {
  const marks = { isPartial: reason === "error" || CUT.includes(reason), finishReason: reason }
  if (hasOutput) return marks
  if (reason === "content-filter") return { ...marks, finishReason: "refused" }
  return VAGUE.includes(reason) ? { ...marks, isUnexplained: true } : marks
}

function marksOfError(error: unknown, hasOutput: boolean): EndingMetadata {
  if (!statusOf(error)) return marksOfFinish("error", hasOutput)
  return { isPartial: true, finishReason: isRefusal(error) ? "refused" : "error" }
}

/**
 * Like `markEnding()`, for a route that has its own `messageMetadata` or `onError`. Pass them here,
 * because options of the same name would replace each other.
 */
export function markEnding<Part = any, Metadata = unknown>(
  own: RouteOptions<Part, Metadata>,
): MergedOptions<Part, Metadata>
/**
 * Returns the options with which one answer records its ending in its metadata:
 * `toUIMessageStream({ stream, ...markEnding() })`.
 */
export function markEnding(): EndingOptions
export function markEnding(own?: RouteOptions<unknown, unknown>) {
  const { messageMetadata, onError } = own ?? {}
  if ([messageMetadata, onError].some((it) => it && typeof it !== "function"))
    throw new AnswerError("invalid_option", "`messageMetadata` and `onError` must be functions")
  let hasOutput = false
  let hasFinalUsage = false
  let failure: EndingMetadata | undefined

  function marksAt(part: StreamPart): EndingMetadata | undefined {
    hasOutput ||= OUTPUT.includes(part.type)
    if (part.type === "finish-step") hasFinalUsage = isFinalUsage(part.usage)
    if (part.type === "start") return { isPartial: true }
    if (part.type === "error") failure ??= marksOfError(part.error, hasOutput)
    else if (part.type !== "finish") return undefined
    if (failure) return failure
    const marks = marksOfFinish(reasonOf(part), hasOutput)
    // The SDK reports `interrupted` if a response ends without a reason, as Snowflake's do.
    const hasBrokenOff = part.finishReason === "interrupted" && !hasFinalUsage
    return hasBrokenOff ? { ...marks, isPartial: true } : marks
  }

  return {
    messageMetadata(event: { part: StreamPart }) {
      const marks = marksAt(event.part)
      const metadata = messageMetadata?.(event)
      return marks ? merge(metadata, marks) : metadata
    },
    onError: (error: unknown) => onError?.(error) ?? (isRefusal(error) ? REFUSED : FAILED),
    // Any `onError` also changes the errors of tools. Only the route's own function should do that.
    ...(!onError && { redactToolErrors: false }),
  }
}
