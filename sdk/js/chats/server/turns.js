// @ts-check
// Claims and stops turns, and stores pending answers. The rules decide, and a conditional append
// makes the decision hold across workers.
"use strict"

const { hasStatus } = require("../../client/error.js")
const { find, uniqueId } = require("../../client/lives.js")
const { toJson } = require("../../client/text.js")
const { withOverlap } = require("../deltas.js")
const { ChatError } = require("../error.js")
const { withAnswers } = require("../pending.js")
const { promptOf, replay, runOf } = require("../records.js")
const { decideAnswers, decideStop, decideTurn } = require("../rules.js")
const { commit } = require("./history.js")
const { allOf, append, createLog, readLast, untilDecided } = require("./log.js")
const { announce } = require("./new-chats.js")
const { closeRun, createRun, deleteRun, openRun, readRun } = require("./runs.js")
const { appendEnd, readSettled, reportEnd } = require("./settle.js")

/** @typedef {import("./options.js").Address} Address */
/** @typedef {import("./history.js").History} History */
/** @typedef {import("../records.js").Message} Message */
/** @typedef {import("../records.js").Turn} Turn */
/** @typedef {import("../../client/lives.js").Incarnation} Incarnation */

/**
 * Asks the application whether it accepts a turn. It refuses by an exception, and may return a
 * replacement for the question.
 * @callback Admit
 * @param {Pick<Turn, "kind" | "run" | "reply">} turn
 * @param {Message[]} prompt
 * @returns {Promise<Message | undefined>}
 */

/**
 * A stored turn. `incarnation` is its run, if this request has claimed it and must write it.
 * @typedef {{ run: string, reply: string, history: History, incarnation?: Incarnation }} Outcome
 */

/** One request for a turn. It creates the run first, and deletes it unless the turn is stored. */
class Claim {
  #chat
  #request
  #fresh
  #browserTools
  /** @type {Admit | undefined} */
  #admit
  /**
   * The question as `admit` has rewritten it.
   * @type {Message | undefined}
   */
  #question
  #mayHaveRun = false
  /** @type {Incarnation | undefined} */
  #incarnation
  /** Whether an append has ended without a definite result. */
  #mayBeStored = false
  /**
   * Whether the next attempt creates the run during its read, which saves a round trip. A question
   * of a tab that has seen no turn is rarely refused, unless by `admit`.
   */
  #createsEarly
  #writes
  /**
   * The run after its opening block, which is appended together with the turn. That block proves
   * the grant `append`, and tells readers that the run has a writer.
   * @type {Promise<Incarnation | undefined> | undefined}
   */
  opened

  /**
   * @param {Address} chat
   * @param {import("../requests.js").TurnRequest} request
   * @param {number} wait milliseconds for a writer to begin
   * @param {boolean} writes whether this worker will write the run, instead of a job
   * @param {readonly string[]} browserTools
   * @param {Admit} [admit]
   */
  constructor(chat, request, wait, writes, browserTools, admit) {
    this.#browserTools = browserTools
    this.#chat = chat
    this.#request = request
    this.#fresh = { run: uniqueId(), reply: uniqueId(), at: 0, wait }
    this.#writes = writes
    this.#admit = admit
    this.#createsEarly = !admit && request.kind === "ask" && request.seen === null
  }

  /** @returns {Promise<Outcome>} */
  async take() {
    try {
      const outcome = await untilDecided(this.#chat.log, () => this.#attempt())
      if (!outcome.incarnation) await this.#undo()
      return outcome
    } catch (error) {
      // If the turn is stored, its run ends as interrupted.
      if (!this.#mayBeStored) await this.#undo()
      throw error
    }
  }

  /** @returns {Promise<Outcome | undefined>} */
  async #attempt() {
    const chat = this.#chat
    const creation = this.#createsEarly ? this.#createRun() : undefined
    this.#createsEarly = false
    // A failed creation matters only if the turn is to be stored.
    const [read] = await Promise.allSettled([readSettled(chat), creation])
    if (read.status === "rejected") throw read.reason
    const { history, unsaved } = read.value
    if (history?.last.run === this.#fresh.run) return this.#won(history)
    this.#mayBeStored = false
    const decision = this.#decide(history ?? replay([]), unsaved?.refusal)
    if ("join" in decision) return history && { ...decision.join, history }

    // The model must receive the same messages as a worker that reads this turn from the log.
    const turn = await this.#admitted(JSON.parse(toJson(decision.append)), history)
    const state = replay([turn], history)
    this.#mayHaveRun = true
    await allOf([creation ?? this.#createRun(), history && deleteRun(chat, runOf(history.last))])
    // The writer's time begins now, however long `admit` has taken.
    turn.at = Date.now()
    if (!this.#incarnation) return undefined
    if (this.#writes) this.opened ??= openRun(this.#incarnation)
    const tail = await this.#append(history, turn)
    if (!tail) return undefined
    if (!history) announce(chat.log)
    const bytes = (history?.bytes ?? 0) + JSON.stringify(turn).length
    return this.#won({ ...state, ...tail, bytes, readAt: 0 })
  }

  /**
   * @param {import("../records.js").Chat} state
   * @param {Error} [refusal] of the end of the previous run, which is why the chat seems busy
   */
  #decide(state, refusal) {
    try {
      return decideTurn(this.#chat.format, state, this.#request, this.#fresh, this.#browserTools)
    } catch (error) {
      throw refusal && error instanceof ChatError && error.code === "busy" ? refusal : error
    }
  }

  /**
   * Calls `admit` once for all attempts.
   * @param {Turn} turn
   * @param {History | undefined} history
   * @returns {Promise<Turn>}
   */
  async #admitted(turn, history) {
    if (this.#admit) {
      const prompt = promptOf(this.#chat.format, replay([turn], history), turn)
      this.#question = await this.#admit(turn, prompt)
      this.#admit = undefined
    }
    if (!this.#question) return turn
    return { ...turn, messages: [...turn.messages.slice(0, -1), this.#question], rewritten: true }
  }

  async #createRun() {
    this.#incarnation ??= await createRun(this.#chat, this.#fresh.run)
  }

  /**
   * @param {History | undefined} history
   * @param {Turn} turn
   */
  async #append(history, turn) {
    // A repetition after a lost response finds the log changed. The next attempt finds out by whom.
    this.#mayBeStored = true
    try {
      if (!history) return await createLog(this.#chat.log, turn)
      return await append(history, withOverlap(turn, { from: 0, messages: history.messages }))
    } catch (error) {
      this.#mayBeStored = Object(error).code === "unavailable" && !hasStatus(error, 429)
      throw error
    }
  }

  /** @param {History} history */
  #won(history) {
    const { run, reply } = /** @type {Turn} */ (history.last)
    return { run, reply, history, incarnation: this.#incarnation }
  }

  /** If this fails too, the run is left to its TTL and to `delete`. */
  async #undo() {
    if (this.#incarnation || this.#mayHaveRun)
      await deleteRun(this.#chat, this.#fresh.run).catch(this.#chat.answers.onError)
  }
}

/**
 * Stores approvals and tool results for a later turn.
 * @param {Address} chat
 * @param {import("../requests.js").AnswersRequest} request
 * @param {readonly string[]} browserTools
 * @param {Admit} admit
 */
function storeAnswers(chat, request, browserTools, admit) {
  let isAdmitted = false
  return untilDecided(chat.log, async () => {
    const { history } = await readSettled(chat)
    const record = decideAnswers(chat.format, history ?? replay([]), request, browserTools)
    if (!history || !record) return true
    const ids = { run: record.end ?? "", reply: request.id }
    const messages = withAnswers(chat.format, history.messages, record.answers)
    if (!isAdmitted) await admit({ kind: "continue", ...ids }, messages)
    isAdmitted = true
    return (await commit(chat, history, record)) || undefined
  })
}

/**
 * Stops an answer and its continuations. Resolves to whether it is stopped.
 * @param {Address} chat
 * @param {string} [id] default: the newest answer
 */
function stop(chat, id) {
  let wasStopped = false
  return untilDecided(chat.log, async () => {
    const log = await readLast(chat.log)
    id ??= log?.last.reply
    if (!log || id === undefined) return false
    const decision = decideStop(chat.format, log.last, id)
    if ("stopped" in decision) return decision.stopped || (wasStopped && log.last.reply !== id)
    if ("append" in decision) return preventContinuation(chat, log, decision.append)

    const incarnation = await find(chat.run(decision.close))
    const refusal = incarnation && (await closeRun(incarnation, "stopped"))
    const run = await readRun(chat, decision.close)
    run?.giveUp("stopped")
    wasStopped = incarnation?.isClosed === false
    const settled = await appendEnd(chat, log, run)
    // The run may have finished first. Then the next round prevents its continuation.
    if (!settled.refusal) return undefined
    // In a full run the writer cannot append either, so it aborts the model.
    if (refusal && !hasStatus(refusal, 507)) throw refusal
    return settled.record.how === "stopped"
  })
}

/**
 * @param {Address} chat
 * @param {import("./log.js").LogEnd} log
 * @param {import("../records.js").LogRecord} record
 */
async function preventContinuation(chat, log, record) {
  try {
    if (!(await commit(chat, log, record))) return undefined
    await reportEnd(chat, record, record.metadata)
    return true
  } catch (error) {
    // A full chat cannot store the stop, but it cannot store a continuation either.
    if (hasStatus(error, 507)) return false
    throw error
  }
}

exports.Claim = Claim
exports.stop = stop
exports.storeAnswers = storeAnswers
