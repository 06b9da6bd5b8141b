// @ts-check
// Answers of language models that survive reloads and crashes. It uses only web APIs, so it runs wherever `fetch` does.
"use strict"

const { AnswerError } = require("../client/error.js")
const { load } = require("./history.js")
const { discardBody, keep } = require("./keep.js")
const { locate, settle } = require("./options.js")
const { resume } = require("./resume.js")
const { sign } = require("./sign.js")
const { end, open } = require("./stored.js")

/** @type {typeof import("../answers").createAnswers} */
function createAnswers(options = {}) {
  const settings = settle(options)
  return {
    async keep(name, answer) {
      try {
        return await keep(locate(settings, name), settings, answer)
      } catch (error) {
        discardBody(answer)
        throw error
      }
    },
    resume: async (name, request) => resume(locate(settings, name), settings, request),
    async stop(name) {
      const stored = await open(locate(settings, name), settings)
      if (stored && !stored.page.isClosed) await end(stored.life, "stopped", stored.format)
      return new Response(null, { status: 204 })
    },
    load: async (name) => /** @type {never[]} */ (await load(locate(settings, name))),
  }
}

module.exports = { AnswerError, createAnswers, sign }
