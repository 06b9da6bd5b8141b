// Selects the turns of a history that a model receives. Python's convert/_turns.py has the same
// rules, and sdk/cases/prompts.json contains their cases.

import { AnswerError } from "../answers/error.ts"
import type { Message } from "../answers/message.ts"
import { isRefused, isUnexplained } from "../chats/formats/ai-sdk-marks.ts"
import { isObject } from "../chats/json.ts"
import { withQuotes } from "../chats/quotes.ts"
import { membersOf } from "../core/text.ts"
import {
  concluded,
  joinAnswers,
  joinInstructions,
  joinQuestions,
  missingQuestion,
  usableAnswer,
  usableQuestion,
} from "./messages.ts"

/** A UI message of the AI SDK, or a message with text as its `content`. */
export interface PromptMessage {
  role: "system" | "user" | "assistant"
  parts?: readonly unknown[]
  content?: unknown
  metadata?: unknown
}

/** Options of {@link toPrompt}. */
export interface PromptOptions<Message> {
  /** The largest sum of `measure` over the prompt. Leave room for the answer and for your tools. */
  budget?: number
  /** The size of a message, in any unit. Required with `budget`. */
  measure?: (message: Message) => number
}

type Turn = { question: Message; answer?: Message }

const ROLES: unknown[] = ["system", "user", "assistant"]

/**
 * Returns the messages of a history in a form that strict providers accept. The history is not
 * changed. Pass the result to `convertToModelMessages`, and never store it.
 *
 * * System messages come first, as one message.
 * * Roles alternate, beginning with the user. A question without an answer is joined to the next
 *   one, so the model still sees it after a stop or a failure. Adjacent answers are joined too.
 * * Text from a page counts as the user's. An answer that is marked `isUnverified` becomes a quote
 *   in a question, and the reason of a denial follows "The user has declined this call."
 * * Empty answers and blank text are left out. An answer with only data parts counts as empty.
 * * An open tool call becomes an error or a denial, except for an approval that the last message
 *   has just received.
 * * A short note replaces an empty or missing question. An answer that ends with a tool result or
 *   an image gains the text "[The answer ended here.]", even in a history without any failure.
 * * An earlier answer that {@link markEnding} has marked as refused is left out, with the questions
 *   that it answers. The newest question always remains, so a regeneration sends it again.
 * * Some providers refuse a prompt without a status, which looks like a lost connection. So if two
 *   answers in a row are empty and marked `isUnexplained`, the first counts as refused, and the next
 *   prompt omits its question. A regeneration still sends both questions. Stops, 429 and 5xx never
 *   count, however often they occur. A chat stores no empty answers, and passes the mark in the
 *   metadata of their questions.
 * * With a `budget`, the oldest whole turns are left out until the rest fits. System messages and
 *   the newest turn remain, even if they exceed it.
 *
 * @throws an `AnswerError` with the code `invalid_option` for an unknown role or a wrong option
 */
export function toPrompt<Message extends PromptMessage>(
  messages: readonly Message[],
  options?: PromptOptions<Message>,
): Message[]
export function toPrompt(
  messages: readonly Message[],
  { budget, measure }: PromptOptions<Message> = {},
) {
  if (!Array.isArray(messages) || !messages.every((it) => isObject(it) && ROLES.includes(it.role)))
    throw invalid("`messages` must be an array of objects with the role system, user or assistant")
  const instructions = joinInstructions(messages.filter(({ role }) => role === "system"))
  const conversation = messages.filter(({ role }) => role !== "system").flatMap(withQuotes)
  const turns = turnsOf(conversation.flatMap(withFailure))
  const selected = budget === undefined ? turns : withinBudget(instructions, turns, budget, measure)
  return [...instructions, ...alternating(selected)]
}

/** A chat stores no answer after an unexplained failure, and marks the question instead. */
function withFailure(message: Message): Message[] {
  if (message.role !== "user" || membersOf(message.metadata).isUnexplained !== true)
    return [message]
  const metadata = { isUnexplained: true, finishReason: "error" }
  return [message, { role: "assistant", parts: [], metadata } as Message]
}

/** @param messages questions and answers */
function turnsOf(messages: Message[]): Turn[] {
  const newestQuestion = messages.map(({ role }) => role).lastIndexOf("user")
  const turns: Turn[] = []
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
 * @param index of an answer
 */
function countsAsRefused(messages: Message[], index: number) {
  const [answer, question, next] = messages.slice(index, index + 3)
  if (isRefused(answer.metadata)) return true
  return question?.role === "user" && [answer, next].every(isUnexplainedFailure)
}

const isUnexplainedFailure = (message: Message | undefined) =>
  message?.role === "assistant" && isUnexplained(message.metadata) && !usableAnswer(message, false)

/**
 * Drops the unanswered questions before a refusal. The provider has received them as one message,
 * so any of them may have caused it.
 */
function dropUnanswered(turns: Turn[]) {
  while (turns.length && !turns[turns.length - 1].answer) turns.pop()
}

function addAnswer(turns: Turn[], answer: Message | undefined) {
  if (!answer) return
  if (!turns.length) turns.push({ question: missingQuestion(answer) })
  const turn = turns[turns.length - 1]
  turn.answer = turn.answer ? joinAnswers(turn.answer, answer) : answer
}

/** The newest turns that fit, and at least one. */
function withinBudget(
  instructions: Message[],
  turns: Turn[],
  budget: number,
  measure: ((message: Message) => number) | undefined,
) {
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

function sizeOf(messages: Message[], measure: (message: Message) => number) {
  const sizes = messages.map((message) => measure(message))
  if (!sizes.every(isSize)) throw invalid("`measure` must return a number of at least 0")
  return sizes.reduce((sum, size) => sum + size, 0)
}

/** Joins each question without an answer to the next question. */
function alternating(turns: Turn[]) {
  const prompt: Message[] = []
  for (const { question, answer } of turns) {
    const unanswered = prompt.at(-1)?.role === "user" && prompt.pop()
    prompt.push(unanswered ? joinQuestions(unanswered, question) : question)
    if (answer) prompt.push(answer)
  }
  return prompt
}

const isSize = (value: unknown) => typeof value === "number" && value >= 0

const invalid = (message: string) => new AnswerError("invalid_option", message)
