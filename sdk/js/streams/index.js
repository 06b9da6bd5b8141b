// @ts-check
// `streamkeeper/streams`. Bundlers load `module.mjs` instead, which has the same exports.
"use strict"

const { StreamError, follow, followMany } = require("./readers.js")

module.exports = { StreamError, follow, followMany }
