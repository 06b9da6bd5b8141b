// The stream of a run: its creation, its events, its closing and its deletion.

import { OPENER, endingOf } from "../../answers/blocks.ts"
import { Splitter } from "../../answers/events.ts"
import { CONTENT_TYPE, end, join } from "../../answers/stored.ts"
import { Failure } from "../../core/failure.ts"
import { GONE, create, find, type Incarnation } from "../../core/incarnation.ts"
import { attempt, request } from "../../core/request.ts"
import type { Turn } from "../records.ts"
import type { ChatEnding as Ending } from "../types.ts"
import { readAll } from "./log.ts"
import type { Address } from "./options.ts"

type EarlyEnding = "stopped" | "failed" | "interrupted"

/** The events and the ending of a run, as far as they have been read. */
export class Run {
  incarnation
  offset
  isClosed
  /** A run has also ended if the server has refused its last block. */
  hasEnded
  #splitter = new Splitter()
  events: unknown[] = []
  /** Valid once the run has ended. */
  how: Ending = "done"
  isEmpty = true

  constructor({
    incarnation,
    offset,
    isClosed,
    texts,
  }: NonNullable<Awaited<ReturnType<typeof readAll>>>) {
    this.incarnation = incarnation
    this.offset = offset
    this.isClosed = isClosed
    this.hasEnded = isClosed
    for (const text of texts) this.push(text)
  }

  push(text: string) {
    this.isEmpty &&= !text
    for (const block of this.#splitter.push(text)) {
      if (this.how !== "done") return
      const code = block.startsWith(":") && endingOf(block)
      if (code) this.how = code === "stopped" || code === "interrupted" ? code : "failed"
      else if (block.startsWith("data: ") && block !== "data: [DONE]\n") this.#add(block.slice(6))
    }
  }

  /** Treats an open run as ended. The end record then decides, and not the closing. */
  giveUp(how: EarlyEnding) {
    if (!this.hasEnded) this.how = how
    this.hasEnded = true
  }

  #add(data: string) {
    try {
      this.events.push(JSON.parse(data))
    } catch {
      this.events.push(data.slice(0, -1))
    }
  }
}

/** The stored part of a run, unless it is deleted. */
export async function readRun(chat: Address, id: string) {
  const stored = await readAll(chat.run(id))
  return stored && new Run(stored)
}

/** The id is random, so an existing stream is that of a request whose response was lost. */
export const createRun = async (chat: Address, id: string) =>
  (await create(chat.run(id), { contentType: CONTENT_TYPE, ttl: chat.runTtl })) ??
  find(chat.run(id))

/**
 * Tries once to append the opening block to a new run. Returns the run after it, or nothing if the
 * writer must open the run. Never rejects.
 */
export async function openRun(incarnation: Incarnation) {
  const headers = { "Content-Type": CONTENT_TYPE }
  const init = incarnation.bound({ method: "POST", headers, body: join([OPENER]) })
  const reply = await attempt(incarnation.stream, init)
  const offset = !(reply instanceof Error) && reply.headers.get("stream-next-offset")
  return offset ? incarnation.at(offset) : undefined
}

export const deleteRun = async (chat: Address, id: string | null) =>
  void (id && (await request(chat.run(id), { method: "DELETE", accept: GONE })))

/**
 * Closes a run, unless it is closed or no longer ends at `tail`. Returns the server's refusal, if
 * any: a full run cannot take its last block, and must still end.
 */
export async function closeRun(incarnation: Incarnation, how: EarlyEnding, tail?: string) {
  try {
    return void (await end(incarnation, how, "plain", tail))
  } catch (error) {
    if (error instanceof Failure) return error
    throw error
  }
}

/** Ends a run, unless it has received data since it was read. Returns its state afterwards. */
export async function endRun(chat: Address, turn: Turn, run: Run, how: EarlyEnding) {
  if (!(await closeRun(run.incarnation, how, run.offset))) return readRun(chat, turn.run)
  run.giveUp(how)
  return run
}

/** Whether the time for a writer to begin has passed. */
export const isOverdue = (turn: Turn) => Date.now() > turn.at + turn.wait

/**
 * Whether a run has been silent for so long that even a writer which waits for the server has given
 * up.
 */
async function isAbandoned(chat: Address, turn: Turn) {
  const since = Date.now() - chat.answers.deadAfterMs - chat.answers.retryMs
  if (turn.at > since) return false
  return !(await readAll(chat.run(turn.run), `@${new Date(since).toISOString()}`))?.texts[0]
}

/** Reads the run of a turn, and ends it first if its writer is dead. */
export async function inspectRun(chat: Address, turn: Turn) {
  const run = await readRun(chat, turn.run)
  if (!run || run.hasEnded) return run
  const isDead = run.isEmpty ? isOverdue(turn) : await isAbandoned(chat, turn)
  return isDead ? endRun(chat, turn, run, "interrupted") : run
}
