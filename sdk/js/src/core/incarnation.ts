// Creates and replaces streams. A name is used again, so each write names the incarnation of the
// stream that it is meant for.

import type { Stream } from "./credentials.ts"
import { Failure } from "./failure.ts"
import type { Reply } from "./reply.ts"
import { refusal, request, type Init } from "./request.ts"

/** `ttl` is in seconds. */
type Settings = { contentType: string; ttl?: number; body?: string }

/** Statuses of a stream that does not exist, or no longer has this incarnation. */
export const GONE = [404, 410, 412]

/** Attempts to take a name that other writers take at the same time. */
const ROUNDS = 10

export const ASK_FOR_BATCH = { "Stream-Batch": "true" }

/** One incarnation of a stream. All writes of the package go through this class. */
export class Incarnation {
  stream
  /** A page has it in its entity tag. Other servers do not name their incarnations. */
  id
  contentType
  isClosed
  /** The end of the stream at the time of the response. */
  offset
  batch
  #headers

  /** @param headers of a response about this incarnation */
  constructor(stream: Stream, headers: Reply["headers"]) {
    this.#headers = headers
    this.stream = stream
    this.id =
      headers.get("stream-incarnation") ?? /"([0-9a-f]{32}):/.exec(headers.get("etag") ?? "")?.[1]
    this.contentType = headers.get("content-type") ?? ""
    this.isClosed = headers.get("stream-closed") === "true"
    this.offset = headers.get("stream-next-offset") ?? "-1"
    this.batch = batchRoute(stream.url, headers.get("stream-batch-name"))
  }

  /** Binds a write: the server refuses it with 412 if the name has another incarnation. */
  bound(init: Init): Init {
    const headers = { ...init.headers, ...(this.id && { "Stream-Incarnation": this.id }) }
    return { ...init, headers }
  }

  write(init: Init) {
    return request(this.stream, this.bound(init))
  }

  /** The same incarnation, with another time for which its requests are repeated. */
  retrying(retryMs: number): Incarnation {
    return this.#copy({ ...this.stream, retryMs }, this.offset)
  }

  /** The same incarnation, with another address or other credentials. */
  through(stream: Stream): Incarnation {
    return this.#copy(stream, this.offset)
  }

  /** The same incarnation after an append. */
  at(offset: string): Incarnation {
    return this.#copy(this.stream, offset)
  }

  #copy(stream: Stream, offset: string): Incarnation {
    return Object.assign(new Incarnation(stream, this.#headers), { offset })
  }

  async delete() {
    await this.write({ method: "DELETE", accept: GONE })
  }
}

/** The batch route, and the name that a stream has there. */
function batchRoute(url: string, name: string | null) {
  if (!name) return undefined
  const segments = url.split("/")
  const own = segments.splice(-name.split("/").length).join("/")
  try {
    // A gateway may have changed the path.
    const isSame = segments.length >= 3 && decodeURIComponent(own) === decodeURIComponent(name)
    return isSame ? { url: `${segments.join("/")}/__ds/batch`, name } : undefined
  } catch {
    return undefined
  }
}

/** The current incarnation of a stream, if it exists. */
export async function find(stream: Stream) {
  const { ok, headers } = await request(stream, {
    method: "HEAD",
    headers: ASK_FOR_BATCH,
    accept: GONE,
  })
  return ok ? new Incarnation(stream, headers) : undefined
}

/** The request that creates a stream, unless it exists. */
export function creation({ contentType, ttl, body }: Settings) {
  const headers = {
    "Content-Type": contentType,
    ...(ttl && { "Stream-TTL": String(ttl) }),
    "If-None-Match": "*",
    ...ASK_FOR_BATCH,
  }
  // Servers that ignore the condition answer 200 or 409 for a stream that exists.
  return { method: "PUT", headers, body, accept: [409, 412] }
}

/** Creates a stream, unless it exists. */
export async function create(stream: Stream, settings: Settings) {
  const reply = await request(stream, creation(settings))
  if (reply.problem === "stream_soft_deleted") throw refusal(stream, "PUT", reply)
  return reply.status === 201 ? new Incarnation(stream, reply.headers) : undefined
}

/** Creates a stream in place of the one that has its name. */
export async function replace(stream: Stream, settings: Settings) {
  for (let round = 0; round < ROUNDS; round++) {
    const incarnation = await create(stream, settings)
    if (incarnation) return incarnation
    const old = await find(stream)
    await old?.delete()
  }
  throw new Failure(
    "replaced",
    `${stream.url} was created by other requests ${ROUNDS} times in a row`,
  )
}
