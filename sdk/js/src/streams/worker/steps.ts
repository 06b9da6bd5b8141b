// The running steps of a worker: starts them in free slots, and aborts those without a valid hold.

import { Failure } from "../../core/failure.ts"
import { soon } from "../../core/runtime.ts"
import { StreamError } from "../error.ts"
import type { Holds } from "./holds.ts"
import { Step, type Worker } from "./step.ts"
import type { Grant } from "./wire.ts"

/** Batches arrive with their grants, so handlers could otherwise keep all requests waiting. */
const TURN_MS = 10

type Timer = ReturnType<typeof setTimeout> | undefined

export class Steps {
  #holds
  #worker: Worker
  #onChange
  #running = new Map<number, Step>()
  #validUntil = 0
  #leaseTimer: Timer
  #dueTimer: Timer
  /** The last time at which the event loop was known to run. */
  #turnedAt = 0
  #nextTurn: Promise<void> | undefined

  /** @param onChange called when a step has ended, or a hold may have a new result */
  constructor(holds: Holds, worker: Omit<Worker, "turn">, onChange: () => void) {
    this.#holds = holds
    this.#worker = { ...worker, turn: () => this.#turn() }
    this.#onChange = onChange
  }

  get isIdle() {
    return !this.#running.size
  }

  /** Follows a response, which has confirmed the remaining holds until this time. */
  update(validUntil: number) {
    this.#turnedAt = performance.now()
    this.#validUntil = validUntil
    clearTimeout(this.#leaseTimer)
    this.#leaseTimer = setTimeout(() => this.#expire(), Math.max(validUntil - this.#turnedAt, 0))
    for (const [fence, step] of this.#running)
      if (!this.#holds.has(fence)) step.abort(new StreamError(lossOf("the server has ended it")))
    this.#fillSlots()
  }

  /** Aborts the steps whose handler has not been called. */
  abortUnbegun(reason: unknown) {
    for (const step of this.#running.values()) if (!step.hasBegun) step.abort(reason)
  }

  abortAll(reason: unknown) {
    for (const step of this.#running.values()) step.abort(reason)
  }

  clearTimers() {
    clearTimeout(this.#leaseTimer)
    clearTimeout(this.#dueTimer)
  }

  #fillSlots() {
    const holds = this.#holds
    const now = performance.now()
    holds.returnOverdue(now)
    for (let grant; (grant = holds.start());) void this.#run(grant)
    const dueAt = holds.nextDueAt
    if (dueAt) this.#dueTimer ??= setTimeout(this.#onDue, dueAt - now)
  }

  #onDue = () => {
    this.#dueTimer = undefined
    this.#fillSlots()
    this.#onChange()
  }

  async #run(grant: Grant) {
    const step = new Step(grant, this.#worker)
    this.#running.set(grant.fence, step)
    const result = await step.run()
    this.#running.delete(grant.fence)
    this.#holds.finish(result, step.hasOutput, step.handlerMs)
    this.#fillSlots()
    this.#onChange()
  }

  #turn() {
    const now = performance.now()
    if (now - this.#turnedAt > TURN_MS) return (this.#nextTurn ??= this.#letEventsRun())
    // The timer is late if the process was paused.
    if (now >= this.#validUntil) this.#expire()
    return undefined
  }

  async #letEventsRun() {
    await new Promise<void>((resolve) => soon(resolve))
    this.#turnedAt = performance.now()
    this.#nextTurn = undefined
  }

  #expire() {
    if (this.#holds.isEmpty) return
    const failure = lossOf("the lease was not extended in time")
    this.#worker.settings.report(failure)
    this.#holds.expire()
    this.abortAll(new StreamError(failure))
    this.#onChange()
  }
}

const lossOf = (reason: string) => new Failure("unavailable", `a hold is lost: ${reason}`)
