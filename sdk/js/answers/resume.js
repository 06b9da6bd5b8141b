// @ts-check
// Finds the answer that a client asks for, and the client's position in it.
"use strict"

const { find } = require("../client/lives.js")
const { readPage, storedPages } = require("../client/pages.js")
const { endingOf, parsed, unwrap } = require("./blocks.js")
const { parseTarget } = require("./catch-up.js")
const { continueAt } = require("./continue.js")
const { Splitter, dataOf, idOf, isEvent } = require("./events.js")
const { NO_STORE, eventResponse, headerOf, positionOf, withoutBodyHeaders } = require("./http.js")
const { findMarker, isAnswered, untilUnmarked } = require("./marker.js")
const { HEADER, WHICH } = require("./position.js")
const { END, eventId } = require("./presenter.js")
const { respond, respondEnded, respondLater } = require("./serve.js")
const { end, open, outcomeOf } = require("./stored.js")

/** @typedef {import("./options.js").Settings} Settings */
/** @typedef {import("./stored.js").Stored} Stored */
/** @typedef {import("../client/request.js").Stream} Stream */

const nothing = () => new Response(null, { status: 204, headers: NO_STORE })

/**
 * @param {Stream} stream
 * @param {Settings} settings
 * @param {import("../answers").ClientRequest} [request]
 * @param {import("../answers").ResumeOptions} [options]
 */
async function resume(stream, settings, request, { skipFinished } = {}) {
  const named = headerOf(request, HEADER)
  if (named === WHICH) return respondWhich(stream)
  if (named) settings = { ...settings, isResumable: true }
  const target = parseTarget(named)
  if (target) return continueAt(target, stream, settings)

  /** @param {Stored | undefined} stored */
  async function unlessSkipped(stored) {
    const isFinished = stored && skipFinished && (await outcomeOf(stored)) === "done"
    return isFinished && (typeof skipFinished !== "function" || (await skipFinished()))
      ? undefined
      : stored
  }
  /**
   * @param {AbortSignal} [signal]
   * @returns {Promise<import("./serve.js").Next>}
   */
  async function next(signal) {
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

/**
 * Responds to a check of `watch`. Unlike a read, this does not renew the answer's TTL.
 * @param {Stream} stream
 */
async function respondWhich(stream) {
  const found = await find(stream)
  const value = `${found?.id ?? "none"} ${found && !found.isClosed ? "running" : "ended"}`
  return new Response(null, { status: 204, headers: { ...NO_STORE, [HEADER]: value } })
}

/**
 * The number of events that the client has. It has none if it names an event that this answer
 * lacks, unless the client may have run ahead.
 *
 * @param {Stored} stored
 * @param {import("./http.js").Position} position
 * @returns {Promise<number | "all">}
 */
async function countSeen({ incarnation, page: first, exactType, note }, { id, sequence }) {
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
 *
 * @param {Stored | undefined} stored
 * @param {Settings} settings
 * @param {number | "all"} [seen]
 */
async function respondTyped(stored, settings, seen = 0) {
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

/**
 * Waits for the next data of an answer, and ends the answer if its writer is dead.
 * @param {Stored} stored
 * @param {Settings} settings
 */
async function awaitWriter({ incarnation, page, format }, { deadAfterMs }) {
  const deadline = performance.now() + deadAfterMs
  // A writer that was asked to end cannot send heartbeats during its hook.
  const isEnding = new Splitter().push(page.text).some(endingOf)
  const next = await readPage(incarnation.stream, page.offset, { waitMs: deadAfterMs })
  // The server may limit the time of a long-poll.
  const wasSilent = !next.text && !next.isRepeated && Math.ceil(performance.now()) >= deadline
  if (wasSilent && !isEnding) await end(incarnation, "interrupted", format, page.offset)
}

/**
 * The stored part of the application's body.
 * @param {import("../client/lives.js").Incarnation | undefined} incarnation
 * @param {string} start
 */
async function storedText(incarnation, start) {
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

module.exports = {
  countSeen,
  eventResponse,
  respond,
  respondEnded,
  respondTyped,
  resume,
  storedText,
  withoutBodyHeaders,
}
