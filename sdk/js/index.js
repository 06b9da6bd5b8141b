// @ts-check
"use strict"

const { binaryPath } = require("./binary.js")
const { DurableStreamTestServer } = require("./test-server/index.js")

module.exports = { binaryPath, DurableStreamTestServer }
