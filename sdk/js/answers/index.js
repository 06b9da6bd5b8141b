// @ts-check
// Answers of language models that survive reloads and crashes. It uses only web APIs, so it runs
// wherever `fetch` does.
"use strict"

const { AnswerError } = require("../client/error.js")
const { drain } = require("../client/running.js")
const { load } = require("./history.js")
const { discardBody, pipe } = require("./http.js")
const { keep } = require("./keep.js")
const { stopMarked } = require("./marker.js")
const { locate, locateAnswer } = require("./names.js")
const { check, keepOptions, milliseconds, settle } = require("./options.js")
const { resume } = require("./resume.js")
const { sign } = require("./sign.js")
const { halt, open } = require("./stored.js")

/** @type {typeof import("../answers").createAnswers} */
function createAnswers(options = {}) {
  const settings = settle(options)
  return {
    async keep(name, answer, options) {
      try {
        return await keep(locateAnswer(settings, name), settings, answer, {
          ...keepOptions(options),
          name,
        })
      } catch (error) {
        discardBody(answer)
        throw error
      }
    },
    async resume(name, request, options) {
      check(Object(options), { skipFinished: "boolean or function" })
      return resume(locateAnswer(settings, name), settings, request, options)
    },
    async stop(name) {
      const stream = locateAnswer(settings, name)
      // In this order, a stop finds a question that moves from its marker to its name.
      await stopMarked(stream)
      const stored = await open(stream, settings)
      if (stored) await halt(stored, "stopped")
      return new Response(null, { status: 204 })
    },
    load: async (name) => /** @type {never[]} */ (await load(locate(settings, name))),
  }
}

/** @type {typeof import("../answers").shutdown} */
async function shutdown(options = {}) {
  // As a listener of `process`, it gets the name of the signal.
  if (typeof options !== "string") check(options, { timeout: "" })
  return drain(milliseconds("timeout", options.timeout ?? 25))
}

module.exports = { AnswerError, createAnswers, pipe, shutdown, sign }
