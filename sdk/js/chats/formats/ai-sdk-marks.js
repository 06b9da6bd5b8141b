// @ts-check
// The metadata by which an answer says why it is incomplete. `markEnding` writes it, and FORMAT.md
// describes it.
"use strict"

/** The finish reasons of an answer that the provider has ended early without an error. */
const CUT = ["length", "content-filter"]

/** @param {any} metadata */
const isRefused = (metadata) => metadata?.isPartial === true && metadata.finishReason === "refused"

/** @param {any} metadata */
const isCut = (metadata) => metadata?.isPartial === true && CUT.includes(metadata.finishReason)

module.exports = { CUT, isCut, isRefused }
