// @ts-check
// The metadata by which an answer says why it is incomplete. `markEnding` writes it, and FORMAT.md
// describes it.
"use strict"

/** The finish reasons of an answer that the provider has ended early without an error. */
const CUT = ["length", "content-filter"]

/** The finish reasons that name no cause. */
const VAGUE = ["error", "other"]

/** @param {any} metadata */
const isRefused = (metadata) => metadata?.isPartial === true && metadata.finishReason === "refused"

/** @param {any} metadata */
const isCut = (metadata) => metadata?.isPartial === true && CUT.includes(metadata.finishReason)

/**
 * Whether a run has ended without output, for an unknown cause. The mark outlasts a continuation,
 * but the finish reason does not.
 * @param {any} metadata
 */
const isUnexplained = (metadata) =>
  metadata?.isUnexplained === true && VAGUE.includes(metadata.finishReason)

module.exports = { CUT, VAGUE, isCut, isRefused, isUnexplained }
