// @ts-check
// Readers that continue where they left off, for browsers and servers. They use only web APIs.
//
// `one.js` and `many.js` decide what to request, and turn responses into batches. They do no I/O.
// `read.js` sends their requests, one after the other, and repeats those that fail. A reader moves
// its offset only together with the data before it, so a connection may break at any byte.
"use strict"

const { StreamError } = require("./error.js")
const { ManyStreams } = require("./many.js")
const { OneStream } = require("./one.js")
const { read } = require("./read.js")

/** @type {typeof import("./index").follow} */
const follow = (url, options = {}) => read(new OneStream(options), url, options)

/** @type {typeof import("./index").followMany} */
const followMany = (url, options = {}) => read(new ManyStreams(options), url, options)

module.exports = { StreamError, follow, followMany }
