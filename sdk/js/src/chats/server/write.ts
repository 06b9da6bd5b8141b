// Takes a claimed run, calls the application's model, and stores its answer.

import { failureOf } from "../../answers/error.ts"
import type { Message } from "../../answers/message.ts"
import { Recording } from "../../answers/recording.ts"
import { hasStatus } from "../../core/failure.ts"
import { find, type Incarnation } from "../../core/incarnation.ts"
import { copyOf, isEqual } from "../json.ts"
import { metadataOf } from "../metadata.ts"
import { isTurn, markUnexplained, promptOf, type Turn } from "../records.ts"
import { readHistory, type History } from "./history.ts"
import { FULL } from "./http.ts"
import { readLog } from "./log.ts"
import { duringRun, idsOf, retrying, type Address } from "./options.ts"
import { deleteRun, endRun, readRun } from "./runs.ts"
import { appendEnd, reportDeleted, reportEnd } from "./settle.ts"
import { sourceOf, withMetadataOf } from "./source.ts"
import type { ChatAnswer, ChatJob } from "./types.ts"

type Answer = ChatAnswer<Message>

const saysFull = (error: unknown) => hasStatus(failureOf(error), 507)

/**
 * Resolves to the ending when that is in the log, or to null if the run was taken or has ended.
 * @param history whose last record is the turn
 * @param incarnation of the run
 * @param opening the run, if its claim has opened it. Otherwise the model waits for the first
 *   append, which shows that no other job has taken the run
 */
export async function write(
  address: Address,
  history: History,
  incarnation: Incarnation,
  body: Record<string, unknown>,
  answer: Answer,
  opening?: Promise<Incarnation | undefined>,
) {
  const turn = history.last as Turn
  const { retryMs } = address.answers
  const chat = duringRun(retrying(address), turn)
  let isFull = false
  const onError = (error: unknown) => {
    isFull ||= saysFull(error)
    chat.answers.onError(error)
  }
  let source: ReturnType<typeof sourceOf> | undefined
  let metadata: unknown
  function map(given: string) {
    const block = source?.framing?.convert(given) ?? given
    metadata = withMetadataOf(metadata, block)
    return block
  }
  const recording = new Recording({ ...chat.answers, onError }, { name: chat.name, map })
  const opened = await opening
  const stream = (opened ?? incarnation).retrying(retryMs)
  if (!(await recording.begin(stream, { isOpened: Boolean(opened) }))) return null

  // The application may change its messages.
  const prompt = promptOf(chat.format, history, turn)
  const messages = copyOf(markUnexplained(prompt, history))
  const { signal } = recording
  Promise.resolve({ kind: turn.kind, messages, body, signal, ...idsOf(chat, turn) })
    .then(answer)
    .then((result) => recording.record((source = sourceOf(result, chat.format)).response))
    .catch((error) => recording.fail(error))
  // A function that ignores its signal must not delay the end.
  const reason = await recording.ended

  const run = await readRun(chat, turn.run)
  run?.giveUp(reason === "interrupted" || reason === "unavailable" ? "interrupted" : "failed")
  const log = { ...history, incarnation: history.incarnation.retrying(retryMs) }
  const settled = await appendEnd(chat, log, run, { reason: isFull ? FULL : undefined, metadata })
  if (settled.refusal) throw settled.refusal
  if (settled.isAppended) return settled.record.how

  // The other worker has seen only the events that were stored before its stop.
  const isReported = run && isEqual(metadata, metadataOf(run.events))
  const end = isReported ? undefined : await readEnd(chat, history)
  if (end && end.how !== "done" && metadata !== undefined) await reportEnd(chat, end, metadata)
  if ((await find(chat.log))?.id !== history.incarnation.id) {
    if (!end) await reportDeleted(chat, turn, metadata)
    // The chat may have been deleted at the moment of the claim.
    await deleteRun(chat, turn.run)
  }
  return settled.record.how
}

/**
 * The end that another worker has stored for a turn, if the log still contains it.
 * @param history whose last record is the turn
 */
async function readEnd(chat: Address, { offset, last }: History) {
  const record = (await readLog(chat.log, offset))?.records[0]
  return record?.end === last.run ? record : undefined
}

/**
 * Reports that a turn has lost its writer, and ends it at once if its run is empty. Never rejects.
 * @param history whose last record is the turn
 */
export async function abandon(address: Address, history: History, error: unknown) {
  const turn = history.last as Turn
  const chat = duringRun(address, turn)
  chat.answers.onError(error)
  try {
    // A queue may have the job in spite of its error, so a run with data is left to its writer.
    const found = await readRun(chat, turn.run)
    if (!found?.isEmpty || found.hasEnded) return
    const run = await endRun(chat, turn, found, "failed")
    if (run?.hasEnded)
      await appendEnd(chat, history, run, { reason: saysFull(error) ? FULL : undefined })
  } catch (cause) {
    chat.answers.onError(cause)
  }
}

/** Writes a queued run. */
export async function writeJob(address: Address, { run, body = {} }: ChatJob, answer: Answer) {
  const chat = retrying(address)
  const [history, incarnation] = await Promise.all([readHistory(chat), find(chat.run(run))])
  if (!incarnation || !history || !isTurn(history.last) || history.last.run !== run) return null
  return write(chat, history, incarnation, body, answer)
}
