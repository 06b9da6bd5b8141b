// Reads a stream that `producer.ts` writes.

import { answerErrorOf } from "../answers/error.ts"
import { follow as followStream } from "../answers/follow.ts"
import { Outlet } from "../answers/outlet.ts"
import { readPage, type Page } from "../answers/pages.ts"
import { Failure } from "../core/failure.ts"
import type { Incarnation } from "../core/incarnation.ts"

/** A producer is taken for dead after this number of missing heartbeats. */
const MISSED_HEARTBEATS = 3

/** The parameter `life` of a content type, which names an incarnation, if the server keeps it. */
const incarnationOf = (contentType: string | null) => /life="?(\w+)/.exec(contentType ?? "")?.[1]

/**
 * The text of a stream from its start, without the first `skip` UTF-16 units. It fails if its
 * source has failed, its producer has died or it was replaced, after all text that there is.
 */
export function follow(
  incarnation: Incarnation,
  skip: number,
  heartbeatMs: number,
): ReadableStream<string> {
  const { url } = incarnation.stream
  const outlet: Outlet<string> = new Outlet({ hasStrings: true })
  const { signal } = outlet

  function checkPage({ text, headers }: Page) {
    const named = text && incarnationOf(headers.get("content-type"))
    if (named && named !== incarnationOf(incarnation.contentType))
      throw new Failure("replaced", `${url} was replaced`)
  }

  function onText(page: string) {
    let drained
    const messages: (string | { error: string })[] = JSON.parse(page)
    for (const message of messages) {
      if (typeof message !== "string") throw new Error(message.error)
      const text = message.slice(skip)
      skip -= message.length - text.length
      drained = outlet.write(text) ?? drained
    }
    return drained
  }

  function onSilence(ms: number) {
    if (ms >= MISSED_HEARTBEATS * heartbeatMs)
      throw new Error(`${url} is incomplete: its producer has ended without closing it`)
  }

  async function run() {
    const first = await readPage(incarnation.stream, "-1", { signal })
    checkPage(first)
    await followStream(incarnation, first, {
      signal,
      waitMs: heartbeatMs,
      checkPage,
      onText,
      onSilence,
    })
    outlet.close()
  }
  run().catch((error) => outlet.fail(answerErrorOf(error)))
  return outlet.body
}
