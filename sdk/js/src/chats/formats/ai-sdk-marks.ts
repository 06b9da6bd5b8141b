// The metadata by which an answer says why it is incomplete. `markEnding` writes it, and FORMAT.md
// describes it.

import { isObject, type Members } from "../json.ts"

/** The finish reasons of an answer that the provider has ended early without an error. */
export const CUT: unknown[] = ["length", "content-filter"]

/** The finish reasons that name no cause. */
export const VAGUE: unknown[] = ["error", "other"]

export const isPartial = (metadata: unknown): metadata is Members =>
  isObject(metadata) && metadata.isPartial === true

export const isRefused = (metadata: unknown) =>
  isPartial(metadata) && metadata.finishReason === "refused"

export const isCut = (metadata: unknown) =>
  isPartial(metadata) && CUT.includes(metadata.finishReason)

/**
 * Whether a run has ended without output, for an unknown cause. The mark outlasts a continuation,
 * but the finish reason does not.
 */
export const isUnexplained = (metadata: unknown) =>
  isObject(metadata) && metadata.isUnexplained === true && VAGUE.includes(metadata.finishReason)
