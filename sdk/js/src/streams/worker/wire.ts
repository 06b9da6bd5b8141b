// The bodies of the request `work`. docs/reference/holds.md describes them.

/**
 * With `offset` it acknowledges, with `error` it fails, and with `pause_ms` it defers. Otherwise it
 * returns the hold.
 */
export interface Result {
  fence: number
  offset?: string
  error?: string
  pause_ms?: number
  /** Whether the handler of a returned hold had begun. Its stream then joins the end of the queue. */
  begun?: true
}

/** The response to a read, which a grant may carry. */
export interface Page {
  content_type: string
  next_offset: string
  up_to_date: boolean
  closed: boolean
  body: string
}

export interface Grant {
  stream: string
  fence: number
  offset: string
  attempt: number
  producer: string
  batch?: Page
  /** Makes the grant a notice: the data up to this offset is gone. */
  removed?: string
  others?: number
}

export interface WorkRequest {
  worker: string
  seq: number
  after: number
  capacity: number
  results: Result[]
  wait: boolean
  page_size: number
  lease_ms?: number
  retry_pause_ms?: number
  exclusive?: boolean
}

export interface WorkResponse {
  lease_ms: number
  held: number[]
  granted: Grant[]
  /** Whether no stream of the subscription is ready or running. */
  idle?: boolean
}

/** The most results of a request, and the most grants of a response. */
export const MAX_ITEMS = 1000
export const MAX_CAPACITY = 10_000
export const MAX_WORKER_BYTES = 256
export const MAX_ERROR_BYTES = 256
export const MAX_PAUSE_MS = 86_400_000
export const LEASE_MS = { least: 1000, usual: 30_000, most: 600_000 }

/** The pause of a stream after a failed attempt, as the server computes it. */
export const pauseAfter = (attempt: number, firstMs = 1000) =>
  Math.min(firstMs * 2 ** (attempt - 1), Math.max(60_000, firstMs))

/** The beginning of a text that fits into so many bytes of UTF-8. */
export function shortened(text: string, bytes: number) {
  const { read } = new TextEncoder().encodeInto(text, new Uint8Array(bytes))
  return text.slice(0, read)
}
