// Takes a question from its request to its running answer, and guards the history of its chat.

import type { Stream } from "../core/credentials.ts"
import { Failure } from "../core/failure.ts"
import { find, type Incarnation } from "../core/incarnation.ts"
import { deferred } from "../core/time.ts"
import { OPENER } from "./blocks.ts"
import { Claim } from "./claim.ts"
import { alterationIn, saveIn, updateIn } from "./database.ts"
import { AnswerError, isAbort, throwAnswerError } from "./error.ts"
import { isEventStream } from "./events.ts"
import { HISTORY_HEADER, fingerprint } from "./fingerprint.ts"
import { save, tailOf, update } from "./history.ts"
import { discardBody, headerOf, isAnswer, lock, passOn, positionOf, unlock } from "./http.ts"
import type { Message } from "./message.ts"
import type { Settings } from "./options.ts"
import { HEADER } from "./position.ts"
import { Recording, type Condition } from "./recording.ts"
import { countSeen, respond, respondEnded, respondTyped, storedText } from "./resume.ts"
import { CONTENT_TYPE, join, whyGone } from "./stored.ts"
import type { AnswerName, Answers, KeepOptions, Run } from "./types.ts"

export { discardBody } from "./http.ts"

type Answer = Parameters<Answers["keep"]>[1]
type Options = KeepOptions & { name?: AnswerName }

class KeptAnswer {
  #name
  #stream
  #settings
  #lastEventId
  #recording
  #claim
  /** The ending that the question has received while it waited behind its marker. */
  #ending: "stopped" | "replaced" | "interrupted" | undefined
  #interrupted = deferred()
  /** The last save before the name was taken. */
  #earlySave: { write: () => Promise<unknown>; tail?: string } | undefined
  /** The checksum of the history after the last `update`, if the client is `resumableFetch`. */
  #fingerprint = ""
  /** A copy of what the last `update` gave to the application's database. */
  #written: Message[] = []
  /** The start of the answer's stream. */
  #start = "-1"
  #hasBegun = false
  /** Whether the marker is being deleted beside the running answer. */
  #isReleasing = false

  constructor(stream: Stream, settings: Settings, options: Options) {
    const { name = "", key, onEnd = settings.onEnd, exact = settings.exact } = options
    this.#name = name
    this.#stream = stream
    // The client of TanStack AI applies an id to the data after it. With the id last, it would
    // receive one event twice when it joins.
    const isIdFirst = Boolean(options.request)
    const isResumable = Boolean(headerOf(options.request, HEADER))
    this.#settings = { ...settings, exact, isIdFirst, isResumable }
    this.#lastEventId = positionOf(options.request).id
    const text = () => storedText(this.#recording.incarnation, this.#start).catch(throwAnswerError)
    const recording: Recording = new Recording(settings, {
      name,
      notesFailure: true,
      interrupt: () => this.#interrupt(),
      onEnd: onEnd && ((cause) => onEnd({ name, ...cause, text, save: this.#save })),
    })
    this.#recording = recording
    const question = {
      writer: recording.producer,
      key,
      hook: onEnd && settings.endMs / 1000,
      ahead: settings.runAhead || undefined,
      join: options.join,
      lastEventId: this.#lastEventId,
    }
    this.#claim = new Claim(stream, settings, question, (incarnation) =>
      this.#begin(incarnation, { isTentative: true }),
    )
  }

  /** The response for the client. */
  async run(answer: Answer) {
    try {
      const { joined, incarnation, ending } = await this.#claim.ask()
      if (ending) this.#recording.end(ending)
      const isOwn = !this.#claim.mayRepeat
      if (incarnation && !this.#hasBegun) await this.#begin(incarnation, { isOwn })
      if (this.#claim.isMarked || this.#hasBegun) return await this.#answer(answer)
      this.#recording.abandon()
      discardBody(answer)
      if (!joined) return await this.#respond()
      const seen = await countSeen(joined, { id: this.#lastEventId })
      return await respondTyped(joined, this.#settings, seen)
    } catch (error) {
      this.#recording.abortModel("failed")
      this.#recording.abandon()
      throw error
    } finally {
      if (!this.#isReleasing) await this.#claim.release()
    }
  }

  /** Like a stopped question, an interrupted one takes the name to store its ending. */
  #interrupt() {
    if (!this.#claim.isMarked || this.#recording.incarnation)
      return this.#recording.end("interrupted")
    this.#ending ??= "interrupted"
    return this.#interrupted.resolve()
  }

  async #begin(incarnation: Incarnation, condition: Condition) {
    this.#start = incarnation.offset
    this.#hasBegun = await this.#recording.begin(incarnation, condition)
    return this.#hasBegun
  }

  async #answer(answer: Answer) {
    const recording = this.#recording
    const response = await this.#ask(answer)
    try {
      if (response && !isAnswer(response)) return await this.#refuse(response)
      if (this.#claim.isMarked && !recording.signal.aborted) await this.#takeName()
    } catch (error) {
      if (response) discardBody(response)
      throw error
    }
    const type = response?.headers.get("content-type") ?? CONTENT_TYPE
    const exactType = response && (this.#settings.exact || !isEventStream(type)) ? type : undefined
    if (exactType) await recording.declare(exactType)
    const reply = this.#respond(response, exactType)
    const ended = response ? recording.record(unlock(response), exactType) : recording.ended
    this.#settings.waitUntil?.(ended)
    return reply
  }

  /** The response of the application, unless the question ends before there is one. */
  async #ask(answer: Answer) {
    if (typeof answer !== "function") return answer
    const { signal, ended } = this.#recording
    const run = { signal, save: this.#save, update: this.#update }
    const asked = (async () => taken(await answer(run)))()
    const endings = [ended, this.#interrupted.promise]
    if (this.#claim.isMarked) endings.push(this.#watch())
    try {
      const response = await Promise.race([asked, Promise.race(endings).then(() => undefined)])
      if (response) return response
    } catch (error) {
      if (!signal.aborted) {
        asked.then(discardBody, () => {})
        if (!this.#claim.isMarked) await this.#recording.end("failed", error)
        throw error
      }
    }
    asked.then(discardBody, (error) => isAbort(error) || this.#settings.onError(error))
    return undefined
  }

  async #watch() {
    this.#ending = (await this.#claim.watch()) ?? this.#ending
  }

  /** Moves a waiting question from its marker to its name. */
  async #takeName() {
    const recording = this.#recording
    if (this.#ending) recording.abortModel(this.#ending)
    if (this.#ending === "replaced") return void recording.end("replaced")
    const { incarnation, ending, lateEnding } = await this.#claim.take()
    if (incarnation) {
      // The model has been called, so the first append can find a stop or a newer question.
      const begun = this.#begin(incarnation, { isOwn: true, isProven: Boolean(lateEnding) })
      if (lateEnding) recording.endIf(lateEnding)
      this.#isReleasing = true
      recording.chore(() => this.#claim.release())
      if (!(await begun)) recording.abortModel("replaced")
      recording.chore(() => this.#saveAgain())
    }
    const reason = ending ?? this.#ending
    if (reason) recording.end(reason)
  }

  /** The previous answer may have saved after this question did. */
  async #saveAgain() {
    const early = this.#earlySave
    this.#earlySave = undefined
    const stream = { ...this.#stream, retryMs: this.#settings.retryMs }
    if (early && (!early.tail || early.tail !== (await tailOf(stream)))) await early.write()
  }

  async #refuse(response: Response) {
    this.#recording.abandon()
    await this.#recording.incarnation?.delete().catch(this.#settings.onError)
    return passOn(response)
  }

  /** Serves the first client from the writer's position, before which there are only comments. */
  async #respond(response?: Response, exactType?: string) {
    const { incarnation, feed, ended } = this.#recording
    if (!incarnation || !feed) return respondEnded(await ended, this.#settings, exactType)
    const start = feed.isOpen
      ? { text: join([OPENER]), offset: feed.offset }
      : { text: "", offset: this.#start }
    const page = { ...start, isClosed: false, isUpToDate: false }
    const { headers, status } = response ?? {}
    const { format, runAhead } = this.#settings
    const lead = runAhead && response ? this.#recording.runAhead() : undefined
    const source = { incarnation, page, format, exactType, note: { ahead: runAhead } }
    const reply = respond(source, this.#settings, { headers, status, feed, lead })
    if (this.#fingerprint && !this.#claim.isContested)
      reply.headers.set(HISTORY_HEADER, this.#fingerprint)
    return reply
  }

  #save = (messages: readonly unknown[]) => {
    const stream = { ...this.#stream, retryMs: this.#settings.retryMs }
    const { history } = this.#settings
    const isCurrent = () => this.#isCurrent(stream)
    const write = history
      ? saveIn(history, this.#name, messages, isCurrent)
      : save({ stream }, messages, isCurrent)
    return this.#recording.chore(async () => {
      const isEarly = !this.#recording.incarnation
      this.#written = []
      const tail = await write()
      this.#earlySave = isEarly ? { write, tail } : undefined
    })
  }

  #update: Run["update"] = (change) => {
    const stream = { ...this.#stream, retryMs: this.#settings.retryMs }
    const { history } = this.#settings
    const isCurrent = () => this.#isCurrent(stream)
    return this.#recording.chore(async () => {
      const messages = history
        ? await updateIn(history, this.#name, change, isCurrent, this.#inspect)
        : await update(stream, change, isCurrent)
      // Repeating an earlier `save` would undo this change.
      if (messages) this.#earlySave = undefined
      if (messages && history) this.#written = structuredClone(messages as Message[])
      if (messages && this.#settings.isResumable)
        this.#fingerprint = fingerprint(messages as Message[])
      return messages
    })
  }

  #inspect = (stored: Message[]) => {
    const error = alterationIn(stored, this.#written)
    if (error) this.#settings.onError(error)
  }

  /** Whether the history is still that of this question. */
  async #isCurrent(stream: Stream) {
    const { incarnation } = this.#recording
    if (!incarnation) return (await this.#claim.look()) !== "replaced"
    if ((await this.#recording.refusal()) === "replaced") return false
    const current = await find(stream)
    if (current) return !current.id || !incarnation.id || current.id === incarnation.id
    const reason = await whyGone(incarnation)
    if (reason === "lost")
      this.#settings.onError(
        new Failure(
          "refused",
          `${stream.url} was deleted or has expired, so the messages were not saved`,
        ),
      )
    return reason === "failed"
  }
}

function taken(response: Response) {
  if (!response?.headers)
    throw new AnswerError(
      "not_event_stream",
      "`keep` takes a Response, or a function that returns one",
    )
  lock(response)
  return response
}

export async function keep(
  stream: Stream,
  settings: Settings,
  answer: Answer,
  options: Options = {},
) {
  if (typeof answer !== "function" && !isAnswer(taken(answer))) return passOn(answer)
  return new KeptAnswer(stream, settings, options).run(answer)
}
