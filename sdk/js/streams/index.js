// @ts-check
// `streamkeeper/streams`. Bundlers load `module.mjs` instead, which has the same exports.
"use strict"

const { StreamError, follow, followMany } = require("./readers.js")
const { openWriter } = require("./writer/index.js")

module.exports = { StreamError, follow, followMany, openWriter }
