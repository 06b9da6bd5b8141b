// The metadata by which an answer says why it is incomplete. `markEnding` writes it, and FORMAT.md
// describes it.

/** The finish reasons of an answer that the provider has ended early without an error. */
export const CUT = ["length", "content-filter"]

/** The finish reasons that name no cause. */
export const VAGUE = ["error", "other"]

export const isRefused = (metadata: any) =>
  metadata?.isPartial === true && metadata.finishReason === "refused"

export const isCut = (metadata: any) =>
  metadata?.isPartial === true && CUT.includes(metadata.finishReason)

/**
 * Whether a run has ended without output, for an unknown cause. The mark outlasts a continuation,
 * but the finish reason does not.
 */
export const isUnexplained = (metadata: any) =>
  metadata?.isUnexplained === true && VAGUE.includes(metadata.finishReason)
