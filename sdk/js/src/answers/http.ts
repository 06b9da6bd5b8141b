// The requests and responses of applications, as the web's classes or as those of Node.js.

import { membersOf } from "../core/text.ts"
import { AnswerError } from "./error.ts"
import { isEventStream, kindOf } from "./events.ts"
import { HEADER } from "./position.ts"
import type { AnswerFormat, ClientRequest } from "./types.ts"

/** The part of a `ServerResponse` of Node.js that {@link pipe} uses. */
export interface NodeResponse {
  statusCode: number
  readonly destroyed: boolean
  getHeader(name: string): unknown
  setHeader(name: string, value: string | string[]): unknown
  flushHeaders?(): void
  write(bytes: Uint8Array): boolean
  end(): unknown
  destroy(): unknown
  on(event: "close" | "drain", listener: () => void): unknown
}

/** The last event that a client has. */
export type Position = { id?: string; sequence?: string | null }

export const NO_STORE = { "Cache-Control": "no-store" }

/**
 * A header of a request, or an empty text.
 * @param name in lower case
 */
export function headerOf(request: unknown, name: string) {
  const headers = membersOf(membersOf(request).headers)
  return String((typeof headers.get === "function" ? headers.get(name) : headers[name]) ?? "")
}

export function positionOf(request?: ClientRequest | null): Position {
  if (!request) return {}
  const { headers, url = "" } = membersOf(request)
  if (typeof headers !== "object" || !headers) {
    throw new AnswerError(
      "invalid_option",
      "`request` must be a Request, or the request of Node.js, Express or Fastify",
    )
  }
  const header = headerOf(request, "last-event-id")
  // Browsers send an id as UTF-8, and a header has one character for each byte.
  const id = new TextDecoder().decode(Uint8Array.from(header, (byte) => byte.charCodeAt(0)))
  return {
    id,
    sequence: new URLSearchParams(/\?[^#]*/.exec(String(url))?.[0]).get("starting_after"),
  }
}

/** Whether a response can be kept. */
export function isAnswer({ status, body, headers }: Response) {
  const kind = kindOf(headers.get("content-type"))
  return Boolean(body && kind && (status === 200 || (status === 201 && kind !== "text")))
}

/** Returns a refusal for the client, and throws for a success that cannot be kept. */
export function passOn(response: Response) {
  unlock(response)
  if (response.status === 200) {
    discardBody(response)
    const kinds = "only server-sent events, NDJSON and plain text in UTF-8 can be kept"
    throw new AnswerError(
      "not_event_stream",
      `${kinds}, and the response has the type ${response.headers.get("content-type")}`,
    )
  }
  // `fetch` decompresses a body, but keeps the headers that describe the compressed one.
  if (!response.url || !response.headers.has("content-encoding")) return response
  return new Response(response.body, {
    status: response.status,
    headers: withoutBodyHeaders(response.headers),
  })
}

const locks: WeakMap<object, ReadableStreamDefaultReader<Uint8Array>> = new WeakMap()

/**
 * Locks a body until `unlock`. Node.js empties an unlocked one when it collects the fetched
 * response that it came from.
 */
export function lock({ body }: Response) {
  if (body?.locked === false) locks.set(body, body.getReader())
}

export function unlock(response: Response) {
  if (response?.body) locks.get(response.body)?.releaseLock()
  return response
}

/** Stops the model behind a response that will not be read. */
export function discardBody(answer: Response | Function): undefined {
  if (typeof answer !== "function")
    unlock(answer)
      ?.body?.cancel?.()
      .catch(() => {})
}

/** @param given the headers of the application */
export function eventResponse(
  body: ReadableStream<Uint8Array> | string,
  format: AnswerFormat | undefined,
  given?: Headers,
  options: { type?: string; status?: number; position?: string } = {},
) {
  const { type = "text/event-stream", status = 200, position } = options
  const headers = withoutBodyHeaders(given)
  if (position) headers.set(HEADER, position)
  headers.set("Content-Type", /^text\/(?!.*charset)/i.test(type) ? `${type}; charset=utf-8` : type)
  headers.set("Cache-Control", "no-cache, no-transform")
  headers.set("X-Accel-Buffering", "no")
  // Browsers hold plain text back to guess its type.
  if (!isEventStream(type)) headers.set("X-Content-Type-Options", "nosniff")
  else if (!given && (format ?? "ai-sdk").startsWith("ai-sdk"))
    headers.set("X-Vercel-AI-UI-Message-Stream", "v1")
  return new Response(body, { status, headers })
}

/** A copy without the headers that describe the body as the application had it. */
export function withoutBodyHeaders(given?: Headers) {
  const headers = new Headers(given)
  for (const name of ["content-length", "content-encoding", "transfer-encoding", "etag", HEADER])
    headers.delete(name)
  return headers
}

/**
 * Sends a response through the `res` of Node.js or Express. Resolves when it is sent, or the client
 * has left.
 */
export async function pipe(
  source: Response | Promise<Response>,
  target: NodeResponse,
): Promise<void> {
  const { status, headers, body } = await source
  const reader = body?.getReader()
  let resume = () => {}
  const leave = () => {
    reader?.cancel().catch(() => {})
    resume()
  }
  if (target.destroyed) return leave()
  target.on("close", leave)
  target.on("drain", () => resume())
  target.statusCode = status
  headers.forEach((value, name) => {
    const cookies = name === "set-cookie" && target.getHeader(name)
    target.setHeader(name, cookies ? [cookies, value].flat().map(String) : value)
  })
  try {
    if (reader) target.flushHeaders?.()
    for (let piece = await reader?.read(); piece && !piece.done; piece = await reader?.read()) {
      if (!target.write(piece.value) && !target.destroyed)
        await new Promise((resolve) => (resume = () => resolve(undefined)))
    }
    target.end()
  } catch {
    // A broken body is the ending of a cut text, and the client must see it.
    target.destroy()
  }
}
