// @ts-check
// Converts a chat's history to the prompt of a model, for `keep` and for chats. No I/O.
"use strict"

const { isRefusal, markEnding } = require("./ending.js")
const { toPrompt } = require("./turns.js")

module.exports = { isRefusal, markEnding, toPrompt }
