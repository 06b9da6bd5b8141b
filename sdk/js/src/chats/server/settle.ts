// Moves the answer of an ended run into the log. Any worker may do it. If the server refuses the
// end record, readers use that record without storing it, so no read depends on a write.

import { AnswerError } from "../../answers/error.ts"
import { track } from "../../answers/running.ts"
import { end } from "../../answers/stored.ts"
import { Failure, hasStatus } from "../../core/failure.ts"
import { within } from "../../core/time.ts"
import { metadataOf } from "../metadata.ts"
import { isTurn, type End, type LogRecord, type Turn } from "../records.ts"
import { decideEnd } from "../rules.ts"
import { commit, readHistory, type History } from "./history.ts"
import { readLast, untilDecided, type LogEnd } from "./log.ts"
import { duringRun, idsOf, type Address } from "./options.ts"
import { deleteRun, inspectRun, type Run } from "./runs.ts"

/** The facts that only the run's writer knows. */
interface WriterFacts {
  /** The text for the user if the run has failed. */
  reason?: string
  /** The metadata, including that of events which were not stored. */
  metadata?: unknown
}

interface Settled {
  record: End
  /** False if the log had changed, or if the server has refused. */
  isAppended: boolean
  refusal?: Failure
}

/** Time for which the tab that has asked can still receive the events of an ended run. */
const EXPIRY_MS = 60_000

/**
 * Appends the end of an ended run, unless another worker has done so.
 * @param log whose last record is the turn
 * @param run none if it is deleted
 */
export async function appendEnd(
  address: Address,
  log: History | LogEnd,
  run: Run | undefined,
  { reason, metadata }: WriterFacts = {},
): Promise<Settled> {
  const turn = log.last as Turn
  const chat = duringRun(address, turn)
  const settled = await storeEnd(chat, log, run, reason)
  if (!settled.isAppended) return settled
  if (settled.record.unknown) chat.answers.onError(unknownEvents(settled.record.unknown))
  // A close without data works in a full stream. It ends the wait of followers and of the writer.
  if (run && !run.isClosed) await end(run.incarnation, "done", "plain").catch(chat.answers.onError)
  const expire = () => deleteEndedRun(chat, turn.run).catch(chat.answers.onError)
  setTimeout(expire, EXPIRY_MS).unref?.()
  await reportEnd(chat, settled.record, metadata ?? metadataOf(run?.events ?? []))
  return settled
}

/**
 * Calls `onEnd`. A slow hook continues in the background. Never rejects.
 * @param metadata of the run
 */
export async function reportEnd(
  address: Address,
  { end: run = "", reply = "", how = "done", messages }: LogRecord,
  metadata: unknown,
) {
  if (!address.onEnd) return
  const chat = duringRun(address, { run, reply })
  const facts = structuredClone({ message: messages.find((it) => it?.id === reply), metadata })
  const hook = Promise.resolve({ ...idsOf(chat, { run, reply }), ending: how, ...facts })
    .then(address.onEnd)
    .catch(chat.answers.onError)
    .finally(track())
  chat.answers.waitUntil?.(hook)
  await within(chat.answers.endMs, hook)
}

/** Calls `onEnd` for a run whose chat is deleted. Its text must not reach the application again. */
export const reportDeleted = (chat: Address, { run, reply }: Turn, metadata: unknown) =>
  reportEnd(chat, { from: 0, messages: [], end: run, reply, how: "lost" }, metadata)

/**
 * Before a deletion, reports a run that has ended without an end record. Its writer may be dead.
 */
export async function reportUnsettled(chat: Address, last: LogRecord) {
  if (!chat.onEnd || !isTurn(last)) return
  const run = await inspectRun(chat, last)
  if (run?.hasEnded) await reportDeleted(chat, last, metadataOf(run.events))
}

async function storeEnd(
  chat: Address,
  log: History | LogEnd,
  run: Run | undefined,
  reason: string | undefined,
): Promise<Settled> {
  const turn = log.last as Turn
  async function store(record: End) {
    try {
      return { record, isAppended: await commit(chat, log, record) }
    } catch (refusal) {
      if (!(refusal instanceof Failure)) throw refusal
      return { record, isAppended: false, refusal }
    }
  }
  try {
    const record = decideEnd(chat.format, turn, run?.events ?? [], run?.how ?? "lost")
    if (reason && record.how === "failed") record.error ??= reason
    const settled = await store(record)
    if (hasStatus(settled.refusal, 400, 413)) throw settled.refusal
    return settled
  } catch (error) {
    // The server or the format cannot take these events. Without an end, the chat would be busy
    // forever.
    chat.answers.onError(error)
    const text = hasStatus(error, 413)
      ? "The answer is too large to be stored."
      : "The answer cannot be stored."
    return store({ ...decideEnd(chat.format, turn, [], "failed"), error: text })
  }
}

const unknownEvents = (events: unknown[]) =>
  new AnswerError(
    "not_event_stream",
    `${events.length} events of an answer do not fit the chat's format, and are not shown. ` +
      `The first is ${JSON.stringify(events[0]).slice(0, 200)}. Check that \`answer\` returns ` +
      "events of this format, such as the result of `toUIMessageStream`",
  )

/** Deletes a run only if the log still contains its end, because a restore may have undone that. */
async function deleteEndedRun(chat: Address, run: string) {
  if ((await readLast(chat.log))?.last.end === run) await deleteRun(chat, run)
}

/**
 * The history after settling its run. If its last record is still a turn, then either `events` are
 * those of the run in progress, or `unsaved` is the end that the server has refused.
 */
export const readSettled = (
  chat: Address,
): Promise<{ history?: History; events?: unknown[]; unsaved?: Settled }> =>
  untilDecided(chat.log, async () => {
    const history = await readHistory(chat)
    if (!history || !isTurn(history.last)) return { history }
    const run = await inspectRun(chat, history.last)
    if (run && !run.hasEnded) return { history, events: run.events }
    const settled = await appendEnd(chat, history, run)
    return settled.refusal && { history, unsaved: settled }
  })
