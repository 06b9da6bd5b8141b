// Reads a stream page by page. Long-polls pass every proxy, and a slow reader holds only one page.

import type { Stream } from "../core/credentials.ts"
import type { ReplyHeaders } from "../core/reply.ts"
import { request } from "../core/request.ts"

export interface Page {
  text: string
  /** The position after the text. */
  offset: string
  isUpToDate: boolean
  isClosed: boolean
  headers: ReplyHeaders
  /** Whether the server was away meanwhile. */
  isRepeated: boolean
}

const PAGE_BYTES = 1 << 20

/** Servers that ignore `timeout` hold a long-poll for their own time, commonly up to this one. */
const LONG_POLL_MS = 30_000

/** Reads one page. With `waitMs` it waits for data, and the text is empty if none has come. */
export async function readPage(
  stream: Stream,
  offset: string,
  {
    waitMs,
    cursor,
    signal,
  }: { waitMs?: number; cursor?: string | null; signal?: AbortSignal } = {},
): Promise<Page> {
  const live = waitMs && {
    live: "long-poll",
    timeout: (waitMs / 1000).toFixed(3),
    ...(cursor && { cursor }),
  }
  const query = { offset, "page-size": String(PAGE_BYTES), ...live }
  const init = { method: "GET", query, signal, waitMs: waitMs && Math.max(waitMs, LONG_POLL_MS) }
  const { text, headers, isRepeated } = await request(stream, init)
  const isClosed = headers.get("stream-closed") === "true"
  const isUpToDate = isClosed || headers.has("stream-up-to-date")
  return {
    text,
    offset: headers.get("stream-next-offset") ?? offset,
    isUpToDate,
    isClosed,
    headers,
    isRepeated,
  }
}

/** This page, and the following ones that are stored by now. */
export async function* storedPages(stream: Stream, page: Page): AsyncGenerator<Page, void, void> {
  yield page
  while (!page.isUpToDate) {
    page = await readPage(stream, page.offset)
    yield page
  }
}
