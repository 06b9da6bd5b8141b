// @ts-check
// Text that a JSON stream accepts.
"use strict"

/** Replaces halves of surrogate pairs, as `TextEncoder` does. @param {string} text */
const wellFormed = (text) => text.replace(/\p{Surrogate}/gu, "\ufffd")

/** JSON without halves of surrogate pairs in its strings. @param {unknown} value */
const toJson = (value) => JSON.stringify(value, (_, member) => (typeof member === "string" ? wellFormed(member) : member))

module.exports = { toJson }
