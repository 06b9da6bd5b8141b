// Finds the answer that a client asks for, and the client's position in it.

import type { Stream } from "../core/credentials.ts"
import { find, type Incarnation } from "../core/incarnation.ts"
import { endingOf, parsed, unwrap } from "./blocks.ts"
import { parseTarget } from "./catch-up.ts"
import { continueAt } from "./continue.ts"
import { Splitter, dataOf, idOf, isEvent } from "./events.ts"
import { NO_STORE, headerOf, positionOf, type Position } from "./http.ts"
import { findMarker, isAnswered, untilUnmarked } from "./marker.ts"
import type { Settings } from "./options.ts"
import { readPage, storedPages } from "./pages.ts"
import { HEADER, WHICH } from "./position.ts"
import { END, eventId } from "./presenter.ts"
import { respond, respondEnded, respondLater, type Next } from "./serve.ts"
import { end, open, outcomeOf, type Stored } from "./stored.ts"
import type { ClientRequest, ResumeOptions } from "./types.ts"

export { eventResponse, withoutBodyHeaders } from "./http.ts"
export { respond, respondEnded } from "./serve.ts"

const nothing = () => new Response(null, { status: 204, headers: NO_STORE })

export async function resume(
  stream: Stream,
  settings: Settings,
  request?: ClientRequest,
  { skipFinished }: ResumeOptions = {},
) {
  const named = headerOf(request, HEADER)
  if (named === WHICH) return respondWhich(stream)
  if (named) settings = { ...settings, isResumable: true }
  const target = parseTarget(named)
  if (target) return continueAt(target, stream, settings)

  async function unlessSkipped(stored: Stored | undefined) {
    const isFinished = stored && skipFinished && (await outcomeOf(stored)) === "done"
    return isFinished && (typeof skipFinished !== "function" || (await skipFinished()))
      ? undefined
      : stored
  }
  async function next(signal?: AbortSignal): Promise<Next> {
    const retrying = { ...stream, retryMs: settings.retryMs }
    const wasSilent = await untilUnmarked(retrying, signal)
    const found = await open(retrying, settings)
    return wasSilent && (!found || found.incarnation.id === stored?.incarnation.id)
      ? "interrupted"
      : unlessSkipped(found)
  }

  // A HEAD has no explanation, so the read reports what is wrong.
  const [stored, marker] = await Promise.all([
    open(stream, settings),
    findMarker(stream).catch(() => undefined),
  ])
  const seen = stored && (await countSeen(stored, positionOf(request)))
  if (seen) return respondTyped(stored, settings, seen)
  if (!marker || isAnswered(marker, stored))
    return respondTyped(await unlessSkipped(stored), settings)
  const needsAnswer = settings.exact || stored?.exactType || named
  if (!needsAnswer) return respondLater(next, settings)
  const found = await next()
  return found === "interrupted"
    ? respondEnded(found, settings, stored?.exactType)
    : respondTyped(found, settings)
}

/** Responds to a check of `watch`. Unlike a read, this does not renew the answer's TTL. */
async function respondWhich(stream: Stream) {
  const found = await find(stream)
  const value = `${found?.id ?? "none"} ${found && !found.isClosed ? "running" : "ended"}`
  return new Response(null, { status: 204, headers: { ...NO_STORE, [HEADER]: value } })
}

/**
 * The number of events that the client has. It has none if it names an event that this answer
 * lacks, unless the client may have run ahead.
 */
export async function countSeen(
  { incarnation, page: first, exactType, note }: Stored,
  { id, sequence }: Position,
): Promise<number | "all"> {
  if (!id && !sequence) return 0
  if (id === eventId(incarnation.id, END)) return "all"
  const number = Number(/:(\d{1,15})$/.exec(id ?? "")?.[1])
  const ahead = note?.ahead && !exactType && id === eventId(incarnation.id, number) ? number : 0
  const splitter = new Splitter()
  let count = 0
  let seen = 0
  for await (const page of storedPages(incarnation.stream, first)) {
    for (const block of splitter.push(page.text).filter(isEvent)) {
      if (seen) return seen
      if (ahead && endingOf(block)) return ahead
      count++
      const event = exactType ? parsed(block) : block
      // An exact answer is served without added ids.
      const added = exactType ? undefined : eventId(incarnation.id, count)
      const isLastSeen = id
        ? id === (idOf(event) ?? added)
        : sequence === String(dataOf(event)?.sequence_number)
      if (isLastSeen) seen = count
    }
    if (seen && page.isClosed) return "all"
  }
  return seen || ahead || 0
}

/**
 * Responds when the content type is known. An exact answer stores it when the application has
 * responded.
 */
export async function respondTyped(
  stored: Stored | undefined,
  settings: Settings,
  seen: number | "all" = 0,
) {
  while (
    settings.exact &&
    stored &&
    !stored.exactType &&
    !stored.page.isClosed &&
    !/^[^:\n]/m.test(stored.page.text)
  ) {
    const { incarnation, page } = stored
    // The next read finds a deletion or an outage, too.
    await awaitWriter(stored, settings).catch(() => {})
    stored = await open(incarnation.stream, settings)
    if (stored?.page.offset === page.offset) break
  }
  if (!stored || seen === "all") return nothing()
  return respond(stored, settings, { seen })
}

/** Waits for the next data of an answer, and ends the answer if its writer is dead. */
async function awaitWriter({ incarnation, page, format }: Stored, { deadAfterMs }: Settings) {
  const deadline = performance.now() + deadAfterMs
  // A writer that was asked to end cannot send heartbeats during its hook.
  const isEnding = new Splitter().push(page.text).some(endingOf)
  const next = await readPage(incarnation.stream, page.offset, { waitMs: deadAfterMs })
  // The server may limit the time of a long-poll.
  const wasSilent = !next.text && !next.isRepeated && Math.ceil(performance.now()) >= deadline
  if (wasSilent && !isEnding) await end(incarnation, "interrupted", format, page.offset)
}

/** The stored part of the application's body. */
export async function storedText(incarnation: Incarnation | undefined, start: string) {
  const stored = incarnation && (await open(incarnation.stream, {}, start))
  if (!stored) return ""
  const splitter = new Splitter()
  let text = ""
  for await (const page of storedPages(incarnation.stream, stored.page)) {
    for (const block of splitter.push(page.text).filter(isEvent)) {
      if (endingOf(block)) return text
      text += stored.exactType ? unwrap(block) : `${block}\n`
    }
  }
  return text
}
