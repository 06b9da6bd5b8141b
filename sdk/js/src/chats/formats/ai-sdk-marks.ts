// The metadata by which an answer says why it is incomplete. `markEnding` writes it, and FORMAT.md
// describes it.

import { isObject } from "../json.ts"

/** The finish reasons of an answer that the provider has ended early without an error. */
export const CUT: unknown[] = ["length", "content-filter"]

/** The finish reasons that name no cause. */
export const VAGUE: unknown[] = ["error", "other"]

export const isRefused = (metadata: unknown) =>
  isObject(metadata) && metadata.isPartial === true && metadata.finishReason === "refused"

export const isCut = (metadata: unknown) =>
  isObject(metadata) && metadata.isPartial === true && CUT.includes(metadata.finishReason)

/**
 * Whether a run has ended without output, for an unknown cause. The mark outlasts a continuation,
 * but the finish reason does not.
 */
export const isUnexplained = (metadata: unknown) =>
  isObject(metadata) && metadata.isUnexplained === true && VAGUE.includes(metadata.finishReason)
