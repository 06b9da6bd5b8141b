// The running steps of a worker: starts them in free slots, and aborts those without a valid hold.

import { Failure } from "../../core/failure.ts"
import { soon } from "../../core/runtime.ts"
import { StreamError } from "../error.ts"
import type { Holds } from "./holds.ts"
import { Lease } from "./lease.ts"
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
  #lease = new Lease(() => this.#expire())
  /** For each aborted handler, until it ends. */
  #abortTimers = new Map<Step, Timer>()
  /** The steps whose handler has outlived its abort by a lease. */
  stuck = new Set<Step>()
  #dueTimer: Timer
  /** The last time at which the event loop was known to run. */
  #turnedAt = 0
  #nextTurn: Promise<void> | undefined

  /** @param onChange called when a step has ended or is stuck, or a hold may have a new result */
  constructor(holds: Holds, worker: Omit<Worker, "turn" | "abort">, onChange: () => void) {
    this.#holds = holds
    this.#worker = {
      ...worker,
      turn: () => this.#turn(),
      abort: (step, reason) => this.#abort(step, reason),
    }
    this.#onChange = onChange
  }

  /** Whether no step is worth waiting for. */
  get isIdle() {
    return this.#running.size === this.stuck.size
  }

  /** Follows a response, which has confirmed the remaining holds until this time. */
  update(leaseMs: number, validUntil: number) {
    this.#turnedAt = performance.now()
    this.#lease.extend(leaseMs, validUntil)
    for (const [fence, step] of this.#running) {
      if (this.#holds.has(fence)) continue
      this.#abort(step, new StreamError(lossOf("the server has ended it")))
    }
    this.#fillSlots()
  }

  /** Aborts the steps whose handler has not been called. */
  abortUnbegun(reason: unknown) {
    for (const step of this.#running.values()) if (!step.hasBegun) step.abort(reason)
  }

  abortAll(reason: unknown) {
    for (const step of this.#running.values()) this.#abort(step, reason)
  }

  #abort(step: Step, reason: unknown) {
    step.abort(reason)
    if (!step.hasBegun || this.#abortTimers.has(step)) return
    this.#abortTimers.set(
      step,
      setTimeout(() => this.#onStuck(step), this.#lease.ms),
    )
  }

  #onStuck(step: Step) {
    this.stuck.add(step)
    const timedOut = step.reportTimeout()
    if (timedOut) this.#holds.release(timedOut)
    console.warn(
      `The handler of ${step.stream} still runs ${this.#lease.ms} ms after its abort, and occupies ` +
        "a slot. Pass its `signal` to each call that it awaits",
    )
    this.#onChange()
  }

  clearTimers() {
    this.#lease.clearTimer()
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
    clearTimeout(this.#abortTimers.get(step))
    this.#abortTimers.delete(step)
    this.stuck.delete(step)
    this.#holds.finish(result, step.hasOutput, step.handlerMs)
    this.#fillSlots()
    this.#onChange()
  }

  #turn() {
    const now = performance.now()
    if (now - this.#turnedAt > TURN_MS) return (this.#nextTurn ??= this.#letEventsRun())
    // The timer is late if the process was paused.
    if (now >= this.#lease.validUntil) this.#expire()
    return undefined
  }

  async #letEventsRun() {
    await new Promise<void>((resolve) => soon(resolve))
    this.#turnedAt = performance.now()
    this.#nextTurn = undefined
  }

  #expire() {
    if (this.#holds.isEmpty) return
    const failure = lossOf(this.#lease.reason)
    this.#worker.settings.report(failure)
    this.#holds.expire()
    this.abortAll(new StreamError(failure))
    this.#onChange()
  }
}

const lossOf = (reason: string) => new Failure("unavailable", `a hold is lost: ${reason}`)
