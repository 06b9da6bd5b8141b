// Claims and stops turns, and stores pending answers. The rules decide, and a conditional append
// makes the decision hold across workers.

import type { Message } from "../../answers/message.ts"
import { Failure, hasStatus, mayBeApplied } from "../../core/failure.ts"
import { find, type Incarnation } from "../../core/incarnation.ts"
import { uniqueId } from "../../core/random.ts"
import { toJson } from "../../core/text.ts"
import { withOverlap } from "../deltas.ts"
import { ChatError } from "../error.ts"
import { withAnswers } from "../pending.ts"
import { promptOf, replay, runOf, type Chat, type LogRecord, type Turn } from "../records.ts"
import type { AnswersRequest, TurnRequest } from "../requests.ts"
import { decideAnswers, decideStop, decideTurn } from "../rules.ts"
import { commit, type History } from "./history.ts"
import { allOf, append, createLog, readLast, untilDecided, type LogEnd } from "./log.ts"
import { announce } from "./new-chats.ts"
import { retrying, type Address } from "./options.ts"
import { closeRun, createRun, deleteRun, openRun, readRun } from "./runs.ts"
import { appendEnd, readSettled, reportEnd } from "./settle.ts"

/**
 * Asks the application whether it accepts a turn. It refuses by an exception, and may return a
 * replacement for the question.
 */
export type Admit = (
  turn: Pick<Turn, "kind" | "run" | "reply">,
  prompt: Message[],
) => Promise<Message | undefined>

/** A stored turn. `incarnation` is its run, if this request has claimed it and must write it. */
type Outcome = { run: string; reply: string; history: History; incarnation?: Incarnation }

/**
 * One request for a turn. It creates the run first, and deletes it unless the turn is stored.
 *
 * A repeated request only joins a stored turn, and provides no writer. So from its append until it
 * knows the result, a claim waits for the server as long as a writer does.
 */
export class Claim {
  #chat
  #request
  #fresh
  #browserTools
  #admit: Admit | undefined
  /** The question as `admit` has rewritten it. */
  #question: Message | undefined
  #mayHaveRun = false
  #incarnation: Incarnation | undefined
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
   */
  opened: Promise<Incarnation | undefined> | undefined

  /**
   * @param wait milliseconds for a writer to begin
   * @param writes whether this worker will write the run, instead of a job
   */
  constructor(
    chat: Address,
    request: TurnRequest,
    wait: number,
    writes: boolean,
    browserTools: readonly string[],
    admit?: Admit,
  ) {
    this.#browserTools = browserTools
    this.#chat = chat
    this.#request = request
    this.#fresh = { run: uniqueId(), reply: uniqueId(), at: 0, wait }
    this.#writes = writes
    this.#admit = admit
    this.#createsEarly = !admit && request.kind === "ask" && request.seen === null
  }

  async take(): Promise<Outcome> {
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

  async #attempt(): Promise<Outcome | undefined> {
    const chat = this.#chat
    const creation = this.#createsEarly ? this.#createRun() : undefined
    this.#createsEarly = false
    // A failed creation matters only if the turn is to be stored.
    const reading = readSettled(this.#mayBeStored ? retrying(chat) : chat)
    const [read] = await Promise.allSettled([reading, creation])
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

  /** @param refusal of the end of the previous run, which is why the chat seems busy */
  #decide(state: Chat, refusal?: Error) {
    try {
      return decideTurn(this.#chat.format, state, this.#request, this.#fresh, this.#browserTools)
    } catch (error) {
      throw refusal && error instanceof ChatError && error.code === "busy" ? refusal : error
    }
  }

  /** Calls `admit` once for all attempts. */
  async #admitted(turn: Turn, history: History | undefined): Promise<Turn> {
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

  async #append(history: History | undefined, turn: Turn) {
    // A repetition after a lost response finds the log changed. The next attempt finds out by whom.
    this.#mayBeStored = true
    const { log } = retrying(this.#chat)
    try {
      if (!history) return await createLog(log, turn)
      const tail = { incarnation: history.incarnation.through(log), offset: history.offset }
      return await append(tail, withOverlap(turn, { from: 0, messages: history.messages }))
    } catch (error) {
      this.#mayBeStored = error instanceof Failure && mayBeApplied(error)
      throw error
    }
  }

  #won(history: History) {
    const { run, reply } = history.last as Turn
    return { run, reply, history, incarnation: this.#incarnation }
  }

  /** If this fails too, the run is left to its TTL and to `delete`. */
  async #undo() {
    if (this.#incarnation || this.#mayHaveRun)
      await deleteRun(this.#chat, this.#fresh.run).catch(this.#chat.answers.onError)
  }
}

/** Stores approvals and tool results for a later turn. */
export function storeAnswers(
  chat: Address,
  request: AnswersRequest,
  browserTools: readonly string[],
  admit: Admit,
) {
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
 * @param id default: the newest answer
 */
export function stop(chat: Address, id?: string) {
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

async function preventContinuation(chat: Address, log: LogEnd, record: LogRecord) {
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
