// @ts-check
// The stream of a run: its creation, its events, its closing and its deletion.
"use strict"

const { OPENER, endingOf } = require("../../answers/blocks.js")
const { Splitter } = require("../../answers/events.js")
const { CONTENT_TYPE, end, join } = require("../../answers/stored.js")
const { AnswerError } = require("../../client/error.js")
const { GONE, create, find } = require("../../client/lives.js")
const { attempt, request } = require("../../client/request.js")
const { readAll } = require("./log.js")

/** @typedef {import("./options.js").Address} Address */
/** @typedef {import("../records.js").Turn} Turn */
/** @typedef {import("../types").ChatEnding} Ending */
/** @typedef {"stopped" | "failed" | "interrupted"} EarlyEnding */

/** The events and the ending of a run, as far as they have been read. */
class Run {
  #splitter = new Splitter()
  /** @type {unknown[]} */
  events = []
  /**
   * Valid once the run has ended.
   * @type {Ending}
   */
  how = "done"
  isEmpty = true

  /** @param {NonNullable<Awaited<ReturnType<typeof readAll>>>} stored */
  constructor({ incarnation, offset, isClosed, texts }) {
    this.incarnation = incarnation
    this.offset = offset
    this.isClosed = isClosed
    /** A run has also ended if the server has refused its last block. */
    this.hasEnded = isClosed
    for (const text of texts) this.push(text)
  }

  /** @param {string} text */
  push(text) {
    this.isEmpty &&= !text
    for (const block of this.#splitter.push(text)) {
      if (this.how !== "done") return
      const code = block.startsWith(":") && endingOf(block)
      if (code) this.how = code === "stopped" || code === "interrupted" ? code : "failed"
      else if (block.startsWith("data: ") && block !== "data: [DONE]\n") this.#add(block.slice(6))
    }
  }

  /**
   * Treats an open run as ended. The end record then decides, and not the closing.
   * @param {EarlyEnding} how
   */
  giveUp(how) {
    if (!this.hasEnded) this.how = how
    this.hasEnded = true
  }

  /** @param {string} data */
  #add(data) {
    try {
      this.events.push(JSON.parse(data))
    } catch {
      this.events.push(data.slice(0, -1))
    }
  }
}

/**
 * The stored part of a run, unless it is deleted.
 * @param {Address} chat
 * @param {string} id
 */
async function readRun(chat, id) {
  const stored = await readAll(chat.run(id))
  return stored && new Run(stored)
}

/**
 * The id is random, so an existing stream is that of a request whose response was lost.
 * @param {Address} chat
 * @param {string} id
 */
const createRun = async (chat, id) =>
  (await create(chat.run(id), { contentType: CONTENT_TYPE, ttl: chat.runTtl })) ??
  find(chat.run(id))

/**
 * Tries once to append the opening block to a new run. Returns the run after it, or nothing if the
 * writer must open the run. Never rejects.
 *
 * @param {import("../../client/lives.js").Incarnation} incarnation
 */
async function openRun(incarnation) {
  const headers = { "Content-Type": CONTENT_TYPE }
  const init = incarnation.bound({ method: "POST", headers, body: join([OPENER]) })
  const reply = await attempt(incarnation.stream, init)
  const offset = !(reply instanceof Error) && reply.headers.get("stream-next-offset")
  return offset ? incarnation.at(offset) : undefined
}

/**
 * @param {Address} chat
 * @param {string | null} id
 */
const deleteRun = async (chat, id) =>
  void (id && (await request(chat.run(id), { method: "DELETE", accept: GONE })))

/**
 * Closes a run, unless it is closed or no longer ends at `tail`. Returns the server's refusal, if
 * any: a full run cannot take its last block, and must still end.
 *
 * @param {import("../../client/lives.js").Incarnation} incarnation
 * @param {EarlyEnding} how
 * @param {string} [tail]
 */
async function closeRun(incarnation, how, tail) {
  try {
    return void (await end(incarnation, how, "plain", tail))
  } catch (error) {
    if (error instanceof AnswerError) return error
    throw error
  }
}

/**
 * Ends a run, unless it has received data since it was read. Returns its state afterwards.
 * @param {Address} chat
 * @param {Turn} turn
 * @param {Run} run
 * @param {EarlyEnding} how
 */
async function endRun(chat, turn, run, how) {
  if (!(await closeRun(run.incarnation, how, run.offset))) return readRun(chat, turn.run)
  run.giveUp(how)
  return run
}

/**
 * Whether the time for a writer to begin has passed.
 * @param {Turn} turn
 */
const isOverdue = (turn) => Date.now() > turn.at + turn.wait

/**
 * Whether a run has been silent for so long that even a writer which waits for the server has given
 * up.
 * @param {Address} chat
 * @param {Turn} turn
 */
async function isAbandoned(chat, turn) {
  const since = Date.now() - chat.answers.deadAfterMs - chat.answers.retryMs
  if (turn.at > since) return false
  return !(await readAll(chat.run(turn.run), `@${new Date(since).toISOString()}`))?.texts[0]
}

/**
 * Reads the run of a turn, and ends it first if its writer is dead.
 * @param {Address} chat
 * @param {Turn} turn
 */
async function inspectRun(chat, turn) {
  const run = await readRun(chat, turn.run)
  if (!run || run.hasEnded) return run
  const isDead = run.isEmpty ? isOverdue(turn) : await isAbandoned(chat, turn)
  return isDead ? endRun(chat, turn, run, "interrupted") : run
}

module.exports = {
  Run,
  closeRun,
  createRun,
  deleteRun,
  endRun,
  inspectRun,
  isOverdue,
  openRun,
  readRun,
}
