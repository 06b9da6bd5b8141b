// Writes an answer into the body of a response. All clients follow the stream in the same way.

import { bound } from "../core/context.ts"
import { hasStatus } from "../core/failure.ts"
import { GONE } from "../core/incarnation.ts"
import { BODY_BEGINS, BODY_ENDS, OPENER } from "./blocks.ts"
import type { CatchUp } from "./catch-up.ts"
import type { Ending } from "./endings.ts"
import { AnswerError } from "./error.ts"
import { isEventStream } from "./events.ts"
import type { Feed } from "./feed.ts"
import { follow, type Start } from "./follow.ts"
import { eventResponse } from "./http.ts"
import type { Lead } from "./lead.ts"
import type { Settings } from "./options.ts"
import { Outlet } from "./outlet.ts"
import { Position } from "./position.ts"
import { Presenter, keepAliveOf } from "./presenter.ts"
import { CONTENT_TYPE, end, whyGone, type Stored } from "./stored.ts"
import type { EndReason } from "./types.ts"
import { Watch } from "./watch.ts"

type Source = Omit<Stored, "page"> & { page: Start }
/** The result of a question that a reader has waited for. */
export type Next = Stored | "interrupted" | undefined

interface Client {
  /** Events to skip, after a `Last-Event-ID`. */
  seen?: number
  /** Text to skip, for `resumableFetch`. */
  catchUp?: CatchUp
  /** Whether `resumableFetch` will read the body. */
  isContinuable?: boolean
  /** Of the writer, for the asking client. */
  feed?: Feed
  /** Of the writer, for the asking client. */
  lead?: Lead
}

/** Unread bytes at which a client stops running ahead, and follows the stream at its own pace. */
const LEAD_BYTES = 1 << 20

/** Leaves the stream of a client that has other text than the stored one. */
const DIVERGED = Symbol("diverged")

export function respond(
  source: Source,
  settings: Settings,
  {
    headers,
    status,
    position,
    ...client
  }: Client & { headers?: Headers; status?: number; position?: string },
) {
  const { id } = source.incarnation
  const type = source.exactType
  const namesAnswer = settings.runAhead || settings.isResumable
  if (namesAnswer && id && !client.seen) position ??= String(new Position(id, ""))
  const outlet = outletFor(
    settings,
    source.exactType ?? (settings.exact ? CONTENT_TYPE : undefined),
  )
  // Some servers send the headers only with the first data. The browser drops this byte.
  if (client.catchUp) outlet.write("\n")
  const isContinuable = settings.isResumable && Boolean(position)
  serve(source, settings, outlet, { ...client, isContinuable })
  return eventResponse(outlet.body, source.format, headers, { type, status, position })
}

/** Responds now, with an answer that comes later. */
export function respondLater(next: (signal: AbortSignal) => Promise<Next>, settings: Settings) {
  const outlet = outletFor(settings)
  outlet.write(OPENER)
  next(outlet.signal).then(
    (found) => {
      if (typeof found === "object") serve({ ...found, exactType: undefined }, settings, outlet, {})
      else finish(outlet, new Presenter(settings), found)
    },
    (error) => {
      settings.onError(error)
      finish(outlet, new Presenter(settings), "unavailable")
    },
  )
  return eventResponse(outlet.body, settings.format)
}

/** The response for a question that has ended without a stream. */
export function respondEnded(
  reason: EndReason,
  { format, exact, lastEvent }: Settings,
  exactType?: string,
) {
  const outlet = new Outlet()
  finish(
    outlet,
    new Presenter({ format, exact, exactType, lastEvent }),
    reason === "done" ? undefined : reason,
  )
  return eventResponse(outlet.body, format, undefined, { type: exactType })
}

const outletFor = ({ keepAlive, heartbeatMs }: Settings, exactType?: string): Outlet =>
  new Outlet({
    keepAlive: (keepAlive ?? !exactType) ? keepAliveOf(exactType) : "",
    keepAliveMs: 1.5 * heartbeatMs,
  })

export function presenterFor(
  { incarnation, format, exactType, note }: Source,
  settings: Settings,
  client: Client = {},
) {
  const { exact, isIdFirst, lastEvent } = settings
  return new Presenter({
    id: incarnation.id,
    format: exact ? settings.format : format,
    exact,
    exactType,
    seen: client.seen,
    isIdFirst,
    isAhead: note?.ahead,
    marksUnstored: client.isContinuable,
    // A writer in this process calls its readers directly.
    lastEvent: lastEvent && bound(lastEvent),
  })
}

/**
 * Writes the body of a response. It never rejects: the client learns of each failure by the ending.
 */
async function serve(source: Source, settings: Settings, outlet: Outlet, client: Client) {
  const { page, exactType, note } = source
  const { seen, catchUp, isContinuable, feed, lead } = client
  const incarnation = source.incarnation.retrying(settings.retryMs)
  const presenter = presenterFor(source, settings, client)
  const reconnects = !feed && Boolean(isContinuable || seen)
  const watch = reconnects ? new Watch(incarnation, outlet.signal) : undefined
  const hasEvents = isEventStream(exactType ?? CONTENT_TYPE)
  let isDead = false

  function onText(text: string) {
    if (watch && outlet.signal.aborted) return watch.end()
    const unsent = lead ? lead.push(text) : text
    if (unsent === undefined) throw DIVERGED
    const presented = presenter.push(unsent)
    const shown = catchUp ? catchUp.push(presented) : presented
    if (shown === undefined) throw DIVERGED
    if (presenter.hasEvents === hasEvents) return outlet.write(shown)
    throw new AnswerError(
      "not_event_stream",
      `${incarnation.stream.url} was resumed before its type was known. Set the option \`exact\``,
    )
  }

  async function onSilence(ms: number, offset: string) {
    // A writer that was asked to end cannot send heartbeats during its hook.
    const hookMs = presenter.isEnding ? (note?.hook ? 1000 * note.hook : settings.endMs) : 0
    isDead = ms >= settings.deadAfterMs + hookMs
    // The next page has the last event, or the data of a writer that was only slow.
    if (isDead) await end(incarnation, "interrupted", presenter.format, offset)
    isDead = false
  }

  if (lead) {
    lead.send = (block) => {
      const isSlow = outlet.writeSoon(presenter.pushBlock(block))
      if (isSlow && outlet.queued > LEAD_BYTES) lead.end()
    }
  }

  if (isContinuable && !presenter.isExact) outlet.write(BODY_BEGINS)
  try {
    await follow(incarnation, page, {
      signal: (watch ?? outlet).signal,
      waitMs: settings.heartbeatMs,
      feed,
      onText,
      onSilence,
    })
    if ([presenter, catchUp, lead].some((part) => part?.isClientAhead)) throw DIVERGED
  } catch (error) {
    if (outlet.signal.aborted) return
    if (error === DIVERGED) endUnstored(outlet, presenter, Boolean(catchUp))
    else if (hasStatus(error, ...GONE)) outlet.write(presenter.end(await whyGone(incarnation)))
    else {
      // A reader needs no grant to close.
      if (!(isDead && hasStatus(error, 403))) settings.onError(error)
      outlet.write(presenter.end(isDead ? "interrupted" : "unavailable"))
    }
  } finally {
    watch?.end()
    lead?.end()
  }
  if (isContinuable && !presenter.isExact) outlet.write(BODY_ENDS)
  finish(outlet, presenter)
}

/**
 * Writes the last event for a client that has text which was never stored.
 * @param isContinued whether the client is `resumableFetch`
 */
function endUnstored(outlet: Outlet, presenter: Presenter, isContinued: boolean) {
  const last = presenter.endUnstored()
  // That function reconnects after a break, and would receive the last line each time.
  if (!(isContinued && presenter.mayBeText)) outlet.write(last)
}

/** Text has no last event that its clients know, so a cut one breaks. */
function finish(outlet: Outlet, presenter: Presenter, ending?: Ending) {
  if (ending) outlet.write(presenter.end(ending))
  if (!presenter.mayBeText || !presenter.ending) outlet.close()
  else outlet.fail(new Error(`the answer is incomplete (${presenter.ending})`))
}
