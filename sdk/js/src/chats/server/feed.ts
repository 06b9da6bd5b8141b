// The response to a GET. The log does not change during a run, so the response follows either the
// log or the run, never both.

import { follow } from "../../answers/follow.ts"
import { Outlet } from "../../answers/outlet.ts"
import { afterDrain } from "../../answers/running.ts"
import { isMissing } from "../../answers/stored.ts"
import { hasCode } from "../../core/failure.ts"
import { find } from "../../core/incarnation.ts"
import { sleep } from "../../core/time.ts"
import { clip, forTab } from "../deltas.ts"
import { omit } from "../json.ts"
import { EMPTY, isTurn, type LogRecord, type Turn } from "../records.ts"
import type { Position } from "../requests.ts"
import { readHistory } from "./history.ts"
import { problemOf } from "./http.ts"
import { readLog, type Tail, type Wait } from "./log.ts"
import { untilNextPoll } from "./new-chats.ts"
import type { Address } from "./options.ts"
import { closeRun, inspectRun, isOverdue, readRun, type Run } from "./runs.ts"
import { appendEnd } from "./settle.ts"

/** Time of one long-poll for the next turn. */
const IDLE_MS = 25_000

/**
 * Time for the writer of a closed run to append its end, before each follower tries. Less would add
 * load to a busy worker.
 */
const SETTLE_MS = 1000

/** Time without data in a run, after which the server is checked. */
const SILENCE_MS = 1000

/**
 * Time for which a read is repeated. The response then ends, and the tab's next request fails after
 * the same time. So the tab soon shows an outage, and then retries by itself.
 */
const RETRY_MS = 500

const HEADERS = {
  "Content-Type": "text/event-stream; charset=utf-8",
  "Cache-Control": "no-store, no-transform",
  "X-Accel-Buffering": "no",
}

/** A record without the members that only workers need. */
const shown = (record: LogRecord): LogRecord & { events?: unknown[] } =>
  omit(record, "claims", "dropped", "metadata", "unexplained", "unknown", "same")

/** Sends a frame. Its result is awaited, so that a slow tab slows the feed. */
type Send = (frame: object) => Promise<void> | undefined

export class Feed {
  #chat
  #position
  /** The log, for requests that notice an outage. */
  #log
  /** Undefined while the chat has no log. */
  #tail: Tail | undefined
  #last = EMPTY
  /** Events of the run in progress that the tab has. */
  #sent = 0
  /** The run whose events this response has sent up to the end. */
  #followed: string | undefined
  /** The time of the newest data of the run in progress, or of the last check of the server. */
  #heardAt = 0
  #isEnded = false
  /** Ends the response at once. */
  #close = () => {}
  /** Ends the current wait. */
  #wait = new AbortController()

  constructor(chat: Address, position: Position) {
    this.#chat = chat
    this.#position = position
    this.#log = { ...chat.log, retryMs: Math.min(chat.log.retryMs, RETRY_MS) }
  }

  /** Reads the first frame before it responds, so that a failure has a status. */
  async respond() {
    const { heartbeatMs, onError } = this.#chat.answers
    const first = { ...(await this.#start()), heartbeat: heartbeatMs }
    const outlet = new Outlet({ keepAlive: ": heartbeat\n\n", keepAliveMs: heartbeatMs })
    const end = () => {
      this.#isEnded = true
      this.#wait.abort()
    }
    const timer = setTimeout(end, this.#chat.followMs)
    this.#close = () => {
      end()
      outlet.close()
    }
    outlet.signal.addEventListener("abort", end)
    // After a clean end the tab would use its connection again, and a server that waits for that
    // would never exit.
    const leave = afterDrain(() => {
      void outlet.fail(new DOMException("The worker shuts down.", "AbortError"))
      end()
    })
    this.#serve(first, (frame) => outlet.write(`data: ${JSON.stringify(frame)}\n\n`))
      // The tab connects again, and that request reports a server that is still unreachable.
      .catch((error) => hasCode(error, "unavailable") || onError(error))
      .finally(() => {
        clearTimeout(timer)
        leave()
        outlet.close()
      })
    return new Response(outlet.body, { headers: HEADERS })
  }

  /**
   * Ends the response if a run is silent because the server is away, until the returned function is
   * called. Otherwise the tab would look live for as long as the writer retries.
   */
  #watchServer() {
    const ended = new AbortController()
    const watch = async () => {
      while (!ended.signal.aborted) {
        const leftMs = this.#heardAt + SILENCE_MS - performance.now()
        if (leftMs > 0) {
          await sleep(Math.ceil(leftMs), ended.signal)
          continue
        }
        await find(this.#log)
        this.#heardAt = performance.now()
      }
    }
    this.#heardAt = performance.now()
    watch().catch(this.#close)
    return () => ended.abort()
  }

  async #start() {
    const { offset, events } = this.#position
    if (offset === undefined) return this.#snapshot()
    const frame = await this.#readAfter(offset)
    if (frame.records.length || events === undefined || offset === "-1") return frame
    const turn = (await readLog(this.#chat.log, `${offset}-1`))?.records[0]
    if (!turn || !isTurn(turn)) return this.#snapshot()
    this.#last = turn
    this.#sent = events
    return frame
  }

  async #serve(first: object, send: Send) {
    await send(first)
    // A request for earlier messages follows nothing.
    while (!this.#isEnded && this.#position.before === undefined) {
      const tail = this.#tail
      const last = this.#last
      let frame
      if (tail && isTurn(last))
        frame = await this.#followRun(tail, last, send).finally(this.#watchServer())
      else if (!this.#position.isLive) return
      else if (tail) frame = await this.#followLog(tail, IDLE_MS)
      else
        frame = await untilNextPoll(this.#chat.log, this.#newWait()).then(() =>
          this.#readAfter("-1"),
        )
      if (!frame) return
      if (frame.records.length) await send(frame)
    }
  }

  async #snapshot() {
    const history = await readHistory(this.#chat)
    const { newest, before } = this.#position
    const messages = history?.messages.slice(0, before) ?? []
    const record = clip({ ...history?.last, from: 0, messages }, newest)
    this.#advance(history, history?.last ?? EMPTY)
    return { records: [shown(record)], offset: history?.offset ?? "-1" }
  }

  async #readAfter(offset: string, wait?: Wait) {
    const isStart = offset === "-1"
    const log = await readLog(this.#log, offset, wait)
    if (!log) return isStart ? { records: [], offset } : this.#snapshot()
    // The tab cannot add up a log whose start is trimmed, or from which records are erased.
    const stored = log.records.filter((record) => record !== null)
    if (stored.length < log.records.length || (isStart && stored[0]?.from)) return this.#snapshot()

    const tab = { ...this.#position, takesDeltas: this.#position.takesDeltas && !isStart }
    const records = stored.map((record) => shown(forTab(record, tab)))
    this.#advance(log, stored.at(-1))
    const last = records.at(-1)
    if (last?.end && last.tab === this.#position.tab && last.end !== this.#followed) {
      last.events = (await readRun(this.#chat, last.end))?.events
      this.#followed = last.end
    }
    return { records, offset: log.offset }
  }

  /**
   * Moves to a new end of the log.
   * @param last none if there are no new records
   */
  #advance(tail: Tail | undefined, last?: LogRecord) {
    this.#tail = tail && {
      incarnation: tail.incarnation.through(this.#chat.log),
      offset: tail.offset,
    }
    if (!last) return
    this.#last = isTurn(last) ? last : EMPTY
    this.#sent = 0
  }

  /** The frame of the records that come in this time, unless the response ends first. */
  async #followLog({ offset }: Tail, waitMs: number) {
    const { signal } = this.#newWait()
    try {
      return await this.#readAfter(offset, { waitMs, signal })
    } catch (error) {
      if (signal.aborted) return undefined
      throw error
    }
  }

  /** Sends the events of a run. Returns the frame of its end, if that comes in time. */
  async #followRun(tail: Tail, turn: Turn, send: Send) {
    let run = await inspectRun(this.#chat, turn)
    while (run && !(await this.#sendEvents(run, turn, send))) {
      // After a restore the offset is gone, but the run may still contain text.
      run = await inspectRun(this.#chat, turn)
    }
    if (run && !run.hasEnded) return undefined
    if (run) this.#followed = turn.run

    const frame = await this.#followLog(tail, SETTLE_MS)
    if (frame?.records.length) return frame
    const { record, refusal } = await appendEnd(this.#chat, { ...tail, last: turn }, run)
    if (!refusal) return this.#readAfter(tail.offset)
    await send({ unsaved: { ...shown(record), how: "failed", problem: problemOf(refusal) } })
    return this.#position.isLive ? this.#followLog(tail, IDLE_MS) : undefined
  }

  /** Sends events until the run or the response ends. Returns false if the run's offset is gone. */
  async #sendEvents(run: Run, turn: Turn, send: Send) {
    const onText = (text: string) => {
      this.#heardAt = performance.now()
      run.push(text)
      const events = run.events.slice(this.#sent)
      this.#sent += events.length
      return events.length ? send({ events }) : undefined
    }
    await onText("")
    if (run.hasEnded || !this.#position.isLive) return true

    const wait = this.#newWait()
    const onSilence = async (ms: number, offset: string) => {
      const isDead = run.isEmpty ? isOverdue(turn) : ms >= this.#chat.answers.deadAfterMs
      if (!isDead || !(await closeRun(run.incarnation, "interrupted", offset))) return
      run.giveUp("interrupted")
      wait.abort()
    }
    const start = { text: "", offset: run.offset, isClosed: false, isUpToDate: true }
    const waitMs = this.#chat.answers.heartbeatMs
    try {
      await follow(run.incarnation, start, { signal: wait.signal, waitMs, onText, onSilence })
    } catch (error) {
      if (isMissing(error)) return false
      throw error
    }
    if (!wait.signal.aborted) run.isClosed = run.hasEnded = true
    return true
  }

  #newWait() {
    if (!this.#isEnded) this.#wait = new AbortController()
    return this.#wait
  }
}
