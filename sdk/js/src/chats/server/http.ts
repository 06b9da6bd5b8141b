// Reads requests of the web and of Node.js, and makes the JSON responses of a chat's route.

import { AnswerError, failureOf } from "../../answers/error.ts"
import { Failure } from "../../core/failure.ts"
import { membersOf, toJson } from "../../core/text.ts"
import {
  ChatError,
  invalid,
  type ChatErrorCode,
  type ChatErrorReason,
  type Problem,
} from "../error.ts"
import { isObject } from "../json.ts"
import { HistoryGap } from "./history.ts"
import type { ChatRequest } from "./types.ts"

const SEND_LESS = "Send a shorter text, or fewer or smaller files."
export const FULL = "The chat's storage is full. Start a new chat, or delete old ones."

export const json = (status: number, value: object, headers?: Record<string, string>) =>
  new Response(JSON.stringify(value), {
    status,
    headers: { "Content-Type": "application/json", "Cache-Control": "no-store", ...headers },
  })

/** The members of a request of Node.js that read its body. */
interface NodeStream {
  readable?: boolean
  readableDidRead?: boolean
  iterator(options: { destroyOnReturn: boolean }): AsyncIterable<Uint8Array>
}

/** A request of Node.js or Express, or one of Fastify, which has that of Node.js as `raw`. */
interface NodeRequest extends NodeStream {
  headers: Record<string, string | undefined>
  body?: unknown
  raw?: NodeStream
}

/** Frameworks replace the class `Request`, so `instanceof` would miss some requests. */
const isWebRequest = (request: ChatRequest): request is Request =>
  typeof membersOf(request.headers).get === "function"

/** The pieces of a body. Express and Fastify may have parsed it already. */
function piecesOf(request: Request | NodeRequest): AsyncIterable<Uint8Array> | Uint8Array[] {
  if (isWebRequest(request)) return request.body ?? []
  const { body, raw = request } = request
  // Express 4 sets `body` to an empty object even if no parser has read it.
  if (raw.readableDidRead === false && raw.readable) return raw.iterator({ destroyOnReturn: false })
  return [
    body instanceof Uint8Array
      ? body
      : new TextEncoder().encode(typeof body === "string" ? body : JSON.stringify(body)),
  ]
}

export async function readJson(given: ChatRequest, maxBody: number): Promise<unknown> {
  const request = given as Request | NodeRequest
  if (membersOf(request).bodyUsed)
    throw new AnswerError(
      "invalid_option",
      "the body of the request was read already. Read `request.clone()` instead",
    )
  const type = isWebRequest(request)
    ? request.headers.get("content-type")
    : request.headers["content-type"]
  // A form of another site cannot send this type.
  if (!/^application\/json\s*(;|$)/i.test(type ?? ""))
    throw new ChatError(
      "unsupported_media_type",
      "The request must have the type application/json.",
    )
  const decoder = new TextDecoder("utf-8", { fatal: true })
  let text = ""
  let bytes = 0
  try {
    for await (const piece of piecesOf(request)) {
      if ((bytes += piece.length) > maxBody)
        throw new ChatError(
          "too_large",
          `The message is too large. The limit is ${maxBody} bytes. ${SEND_LESS}`,
        )
      text += decoder.decode(piece, { stream: true })
    }
    // A repeated request must equal its stored form, which has no half characters.
    return JSON.parse(toJson(JSON.parse(text + decoder.decode())))
  } catch (error) {
    throw error instanceof ChatError ? error : invalid("the body must be JSON in UTF-8")
  }
}

/** The response for an error. Faults of the application are thrown again. */
export function problem(error: unknown, onError: (error: unknown) => void) {
  const isKnown = error instanceof Failure || error instanceof AnswerError
  const isOfStorage = isKnown && error.code !== "invalid_option"
  if (!isOfStorage && !(error instanceof ChatError)) throw error
  if (isOfStorage && error.code !== "invalid_name") onError(error)
  const body = problemOf(error)
  const allow = body.status === 405 && { Allow: "GET, POST" }
  return json(body.status, body, { "Content-Type": "application/problem+json", ...allow })
}

/**
 * An error as a page sees it. The messages of the server contain its URL, so only `onError`
 * receives them.
 */
export function problemOf(error: unknown): Problem {
  const of = (code: ChatErrorCode, detail: string, reason?: ChatErrorReason) => ({
    status: new ChatError(code, detail).status,
    code,
    detail,
    reason,
  })
  if (error instanceof ChatError) return { ...of(error.code, error.message), status: error.status }
  if (failureOf(error) instanceof HistoryGap)
    return of("storage_refused", "A part of this chat's history is missing.", "gap")
  const { code, status } = isObject(error) ? error : {}
  if (code === "invalid_name") return of("invalid_name", "A chat cannot have this id.")
  if (status === 413) return of("too_large", `The message is too large to be stored. ${SEND_LESS}`)
  if (status === 507) return of("storage_refused", FULL, "full")
  if (code === "unavailable") return of("unavailable", "The chat cannot be reached at the moment.")
  return of(
    "storage_refused",
    "The chat's storage has refused the request. The application's log contains the cause.",
  )
}
