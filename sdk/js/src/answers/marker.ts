// The marker NAME/.next of a waiting question, as stops and readers see it. claim.ts writes it.

import type { Stream } from "../core/credentials.ts"
import { Failure } from "../core/failure.ts"
import { find, type Incarnation } from "../core/incarnation.ts"
import { sleep } from "../core/time.ts"
import { AnswerError } from "./error.ts"
import { isEventStream } from "./events.ts"
import { markerOf } from "./names.ts"
import { CONTENT_TYPE, halt, open, type Stored } from "./stored.ts"

/** A marker that vanishes after this time without a heartbeat has expired. */
const SILENCE_MS = 3000

/** Longest pause between two looks of a waiting reader. */
const WAIT_MS = 200

/** Grants, quotas, the length of a name or a foreign stream may allow an answer, but not its marker. */
export const isMarkerRefused = (error: unknown) =>
  (error instanceof Failure || error instanceof AnswerError) &&
  !["unavailable", "unauthorized"].includes(error.code)

/**
 * Unlike a read, this does not keep the marker of a dead process alive.
 * @param stream of the answer
 */
export async function findMarker(stream: Stream) {
  try {
    const marker = await find(markerOf(stream))
    return marker && isEventStream(marker.contentType) ? marker : undefined
  } catch (error) {
    if (isMarkerRefused(error)) return undefined
    throw error
  }
}

/** The type of a marker names its writer, so that a HEAD shows it. */
export const markerType = (writer: string | undefined) => `${CONTENT_TYPE}; writer=${writer}`

/**
 * Whether a marker is left over from this answer's question. That happens if its deletion fails,
 * or if its creation arrives twice.
 */
export const isAnswered = (marker: Incarnation, answer?: Stored) =>
  marker.contentType === markerType(answer?.note?.writer)

/** Waits while a question waits. Returns whether its heartbeats had ended before its marker did. */
export async function untilUnmarked(stream: Stream, signal?: AbortSignal) {
  let offset = ""
  let heardAt = 0
  let seenAt = 0
  for (let pause = 10; !signal?.aborted; pause *= 2) {
    const marker = await findMarker(stream)
    if (!marker) break
    seenAt = performance.now()
    if (marker.offset !== offset) heardAt = seenAt
    offset = marker.offset
    await sleep(Math.min(pause, WAIT_MS), signal)
  }
  return seenAt - heardAt > SILENCE_MS
}

/** Stops the waiting question, if there is one. Returns the answer that has the name afterwards. */
export async function stopMarked(stream: Stream, settings: Parameters<typeof open>[1]) {
  const marker = await open(markerOf(stream), {}).catch((error) => {
    if (!isMarkerRefused(error)) throw error
  })
  if (marker) await halt(marker, "stopped")
  // In this order, a stop finds a question that moves from its marker to its name.
  const stored = await open(stream, settings)
  const id = marker?.incarnation.id
  if (stored || !id) return stored
  // The question is taking the name, and may append before it notices the stop. If its worker has
  // died, its marker remains until it expires.
  const deadline = performance.now() + SILENCE_MS
  while (performance.now() < deadline && (await findMarker(stream))?.id === id) await sleep(WAIT_MS)
  return open(stream, settings)
}
