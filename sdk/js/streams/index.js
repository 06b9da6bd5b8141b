// @ts-check
// `streamkeeper/streams`. Bundlers load `module.mjs` instead, which has the same exports.
"use strict"

const { StreamError, follow, followMany } = require("./readers.js")
const { work } = require("./worker/index.js")
const { openWriter } = require("./writer/index.js")

module.exports = { StreamError, follow, followMany, openWriter, work }
