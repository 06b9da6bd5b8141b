// @ts-check
// Selects the turns of a history that a model receives. Python's convert/_turns.py has the same
// rules, and sdk/cases/prompts.json contains their cases.
"use strict"

const { isRefused, isUnexplained } = require("../chats/formats/ai-sdk-marks.js")
const { isObject } = require("../chats/json.js")
const { withQuotes } = require("../chats/quotes.js")
const { AnswerError } = require("../client/error.js")
const {
  concluded,
  joinAnswers,
  joinInstructions,
  joinQuestions,
  missingQuestion,
  usableAnswer,
  usableQuestion,
} = require("./messages.js")

/** @typedef {import("./messages.js").Message} Message */
/** @typedef {{ question: Message, answer?: Message }} Turn */

const ROLES = ["system", "user", "assistant"]

/**
 * @param {readonly Message[]} messages
 * @param {import("./index").PromptOptions<Message>} [options]
 */
function toPrompt(messages, { budget, measure } = {}) {
  if (!Array.isArray(messages) || !messages.every((it) => isObject(it) && ROLES.includes(it.role)))
    throw invalid("`messages` must be an array of objects with the role system, user or assistant")
  const instructions = joinInstructions(messages.filter(({ role }) => role === "system"))
  const conversation = messages.filter(({ role }) => role !== "system").flatMap(withQuotes)
  const turns = turnsOf(conversation.flatMap(withFailure))
  const selected = budget === undefined ? turns : withinBudget(instructions, turns, budget, measure)
  return [...instructions, ...alternating(selected)]
}

/**
 * A chat stores no answer after an unexplained failure, and marks the question instead.
 * @param {Message} message
 * @returns {Message[]}
 */
function withFailure(message) {
  if (message.role !== "user" || Object(message.metadata).isUnexplained !== true) return [message]
  const metadata = { isUnexplained: true, finishReason: "error" }
  return [message, { role: "assistant", parts: [], metadata }]
}

/**
 * @param {Message[]} messages questions and answers
 * @returns {Turn[]}
 */
function turnsOf(messages) {
  const newestQuestion = messages.map(({ role }) => role).lastIndexOf("user")
  /** @type {Turn[]} */
  const turns = []
  for (const [index, message] of messages.entries()) {
    if (message.role === "user") turns.push({ question: usableQuestion(message) })
    else if (index < newestQuestion && countsAsRefused(messages, index)) dropUnanswered(turns)
    else addAnswer(turns, usableAnswer(message, index === messages.length - 1))
  }
  for (const turn of turns.slice(0, -1)) turn.answer &&= concluded(turn.answer)
  return turns
}

/**
 * No list of errors is complete, so the first of two unexplained failures in a row also counts.
 * @param {Message[]} messages
 * @param {number} index of an answer
 */
function countsAsRefused(messages, index) {
  const [answer, question, next] = messages.slice(index, index + 3)
  if (isRefused(answer.metadata)) return true
  return question?.role === "user" && [answer, next].every(isUnexplainedFailure)
}

/** @param {Message | undefined} message */
const isUnexplainedFailure = (message) =>
  message?.role === "assistant" && isUnexplained(message.metadata) && !usableAnswer(message, false)

/**
 * Drops the unanswered questions before a refusal. The provider has received them as one message,
 * so any of them may have caused it.
 * @param {Turn[]} turns
 */
function dropUnanswered(turns) {
  while (turns.length && !turns[turns.length - 1].answer) turns.pop()
}

/**
 * @param {Turn[]} turns
 * @param {Message | undefined} answer
 */
function addAnswer(turns, answer) {
  if (!answer) return
  if (!turns.length) turns.push({ question: missingQuestion(answer) })
  const turn = turns[turns.length - 1]
  turn.answer = turn.answer ? joinAnswers(turn.answer, answer) : answer
}

/**
 * The newest turns that fit, and at least one.
 * @param {Message[]} instructions
 * @param {Turn[]} turns
 * @param {number} budget
 * @param {((message: Message) => number) | undefined} measure
 */
function withinBudget(instructions, turns, budget, measure) {
  if (!isSize(budget) || typeof measure !== "function")
    throw invalid("`budget` must be a number of at least 0, and needs the function `measure`")
  let size = sizeOf(instructions, measure)
  for (let index = turns.length - 1; index >= 0; index--) {
    const { question, answer } = turns[index]
    size += sizeOf(answer ? [question, answer] : [question], measure)
    if (size > budget) return turns.slice(Math.min(index + 1, turns.length - 1))
  }
  return turns
}

/**
 * @param {Message[]} messages
 * @param {(message: Message) => number} measure
 */
function sizeOf(messages, measure) {
  const sizes = messages.map((message) => measure(message))
  if (!sizes.every(isSize)) throw invalid("`measure` must return a number of at least 0")
  return sizes.reduce((sum, size) => sum + size, 0)
}

/**
 * Joins each question without an answer to the next question.
 * @param {Turn[]} turns
 */
function alternating(turns) {
  /** @type {Message[]} */
  const prompt = []
  for (const { question, answer } of turns) {
    const unanswered = prompt.at(-1)?.role === "user" && prompt.pop()
    prompt.push(unanswered ? joinQuestions(unanswered, question) : question)
    if (answer) prompt.push(answer)
  }
  return prompt
}

/** @param {unknown} value */
const isSize = (value) => typeof value === "number" && value >= 0

/** @param {string} message */
const invalid = (message) => new AnswerError("invalid_option", message)

module.exports = { toPrompt }
