/**
 * Stores a model's streamed response, so that it survives reloads and restarts.
 *
 * ```js
 * import { createAnswers } from "streamkeeper/answers"
 *
 * const answers = createAnswers() // reads STREAM_URL and STREAM_AUTH
 *
 * // Three routes. `callModel` returns a streamed `Response`.
 * export const ask = (request, user, id) =>
 *   answers.keep(["users", user, id], ({ signal }) => callModel(request, signal), { request })
 * export const resume = (request, user, id) => answers.resume(["users", user, id], request)
 * export const stop = (user, id) => answers.stop(["users", user, id])
 * ```
 *
 * {@link Answers} describes these functions, and {@link AnswersOptions} their options.
 *
 * @module
 */

// Answers use only web APIs, so they run wherever `fetch` does.

import type { Stream } from "../core/credentials.ts"
import { clearIn, loadFrom } from "./database.ts"
import { withAnswerErrors } from "./error.ts"
import { deleteHistory, load } from "./history.ts"
import { discardBody } from "./http.ts"
import { keep } from "./keep.ts"
import { findMarker, stopMarked, untilUnmarked } from "./marker.ts"
import { locate, locateAnswer, refuseDerived } from "./names.ts"
import { check, keepOptions, milliseconds, settle, type Settings } from "./options.ts"
import { resume } from "./resume.ts"
import { drain } from "./running.ts"
import { halt, open, statusOf } from "./stored.ts"
import type { Answers, AnswersOptions } from "./types.ts"

export { AnswerError, type AnswerErrorCode } from "./error.ts"
export { pipe, type NodeResponse } from "./http.ts"
export {
  mergeAnswer,
  mergeQuestion,
  type QuestionBody,
  type LastMessageBody,
  type QuestionOptions,
} from "./merge.ts"
export { sign } from "./sign.ts"
export type * from "./types.ts"

/**
 * Creates {@link Answers.keep | keep}, {@link Answers.resume | resume}, {@link Answers.stop | stop}
 * and the {@link Answers | other functions} for answers. They hold no state, so each process or
 * request may create its own.
 */
export function createAnswers(options: AnswersOptions = {}): Answers {
  const settings = settle(options)
  const { history } = settings
  return withAnswerErrors<Answers>({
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
      check(options ?? {}, { skipFinished: "boolean or function" })
      return resume(locateAnswer(settings, name), settings, request, options)
    },
    async stop(name, options) {
      const answer = options?.answer ?? ""
      check({ answer }, { answer: "string" })
      await stop(locateAnswer(settings, name), settings, answer)
      return new Response(null, { status: 204 })
    },
    async status(name) {
      const stream = locateAnswer(settings, name)
      // A read would keep the marker of a dead process from expiring.
      if (await findMarker(stream)) return "running"
      const stored = await open(stream, settings)
      return stored ? statusOf(stored) : null
    },
    async delete(name) {
      const stream = locateAnswer(settings, name)
      await refuseDerived(settings, stream)
      await stop(stream, settings)
      await untilUnmarked(stream)
      await (await open(stream, settings))?.incarnation.delete()
      await deleteHistory(stream)
      if (history) await clearIn(history, name)
    },
    url: (name) => locate(settings, name).url,
    async load(name) {
      // This also validates the name, so that no invalid name reaches the application's database.
      const stream = locate(settings, name)
      return (await (history ? loadFrom(history, name) : load(stream))) as never[]
    },
  })
}

/** @param answer the id of the only answer to stop, or of one of its events */
async function stop(stream: Stream, settings: Settings, answer?: string) {
  // A waiting question is newer than any answer that a client can name.
  const stored = await (answer ? open : stopMarked)(stream, settings)
  if (stored && (!answer || answer.split(":")[0] === stored.incarnation.id))
    await halt(stored, "stopped")
}

/**
 * Waits for all answers that this process writes, and ends those that are left after `timeout` (25
 * s) as `interrupted`. Call it at SIGTERM, and exit afterwards.
 */
export async function shutdown(
  options: { timeout?: number } = {},
): Promise<{ interrupted: number }> {
  // As a listener of `process`, it gets the name of the signal.
  if (typeof options !== "string") check(options, { timeout: "" })
  return drain(milliseconds("timeout", options.timeout ?? 25))
}
