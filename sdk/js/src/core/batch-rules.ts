// The decisions of a batcher: when entries leave, and what follows a failed batch. No I/O. Python has
// the same rules; sdk/cases/paces.json and batches.json have their cases.

import type { Failure } from "./failure.ts"

/** The time for which a shared batch shows that others will join the next one. */
const RECENT_MS = 40

/** Longest wait of a token in a live batch, from a `load` of `BUSY` on. */
const TOKEN_PACE_MS = 4
const BUSY = 40

/** The period in which `load` is counted. */
export const LOAD_MS = 20

/** Longest time between two requests of a credential, however many credentials there are. */
const CROWDED_MS = 250

/** Entries that wait for no more. The request is a small part of their cost. */
const ENOUGH = 128

export interface Situation {
  /** The entries that wait. */
  waiting: number
  /** Whether a caller waits for one of them. */
  isUrgent: boolean
  /** The writers whose tokens reach their clients only after they are stored. */
  answers: number
  /** The time since the last batch. */
  idleMs: number
  /** Whether that had several entries. */
  wasShared: boolean
  /** The entries of the last `LOAD_MS`, if a live batch is open. */
  load: number | undefined
  /** The time in which the process can send a request for each of its credentials. */
  roundMs: number
  /** The least time between two batches that are not hurried. */
  paceMs: number
  /** The least wait of an entry that others will join. */
  lingerMs: number
}

/** A model server makes its tokens in step, so often all answers wait. */
export const hasEnough = (waiting: number, answers: number) =>
  waiting >= Math.min(answers || ENOUGH, ENOUGH)

/** The time for which entries wait for others. They leave now unless it is above 0. */
export function pauseOf(situation: Situation) {
  const { waiting, isUrgent, answers, idleMs, wasShared, load, roundMs, paceMs, lingerMs } =
    situation
  if (isUrgent) return 0
  // With a credential for each user nothing is shared, so their number limits the rate of requests.
  if (load === undefined && roundMs > paceMs) return Math.min(roundMs, CROWDED_MS) - idleMs
  if (hasEnough(waiting, answers)) return 0
  // Each line needs a sync, so only tokens are worth more lines than there would be requests.
  if (answers && load !== undefined) return load >= BUSY ? TOKEN_PACE_MS - idleMs : 0
  return Math.max(paceMs - idleMs, wasShared && idleMs < RECENT_MS ? lingerMs : 0)
}

/**
 * What the response to a batch means if it has no result for each entry. A gateway may lack only
 * the batch route, so a foreign response is no outage here.
 */
export function verdictOf(failure: Failure | undefined) {
  if (!failure || failure.details.foreign) return "no_route"
  if (failure.status === 413) return "too_large"
  return failure.code === "unavailable" ? "outage" : "no_route"
}
