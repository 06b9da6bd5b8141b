// The functions by which the application reads and changes a chat without a turn.

import type { Message } from "../../answers/message.ts"
import { Failure, hasStatus } from "../../core/failure.ts"
import { find } from "../../core/incarnation.ts"
import { withOverlap } from "../deltas.ts"
import { withAnswers } from "../pending.ts"
import { draftOf, isTurn, replay, runOf, type LogRecord } from "../records.ts"
import { decideAddition, decidePartialRemoval, decideRemoval } from "../rules.ts"
import { commit, type History } from "./history.ts"
import { deleteRow, eraseTitles, storedRowTypes, writeRow, writeTitle } from "./list.ts"
import {
  ForeignLog,
  allOf,
  append,
  createLog,
  eraseAll,
  eraseBefore,
  eraseDeleted,
  readLog,
  trim,
  untilDecided,
} from "./log.ts"
import { announce } from "./new-chats.ts"
import type { Address } from "./options.ts"
import { isRunName, judgeChat, judgeKept, judgeLog, type Judged } from "./ownership.ts"
import { deleteRun } from "./runs.ts"
import { readSettled, reportUnsettled } from "./settle.ts"
import { isListingRefused, namesBelow } from "./streams.ts"

/** The messages as a tab shows them now. The cache shares them, so they must not be changed. */
export async function load(chat: Address) {
  const { history, events = [], unsaved } = await readSettled(chat)
  const { messages, last } = replay(unsaved ? [unsaved.record] : [], history)
  if (!isTurn(last)) return withAnswers(chat.format, messages, last.answers)
  const draft = draftOf(chat.format, last)
  for (const event of events) draft.push(event)
  return [...messages.slice(0, last.place), ...draft.messages()]
}

/** Enters a chat into its owner's list. Resolves to whether it has messages. */
export async function touch(chat: Address, at: number) {
  const messages = await load(chat)
  if (messages.length) await writeRow(chat, messages, at)
  return messages.length > 0
}

/** Sets the title. Resolves to whether the chat exists. */
export async function rename(chat: Address, title: string | null) {
  if (!(await find(chat.log))) return false
  await writeTitle(chat, title)
  return true
}

/**
 * Adds messages without a turn. Resolves to the number of those that were new.
 * @param messages checked
 */
export async function add(
  chat: Address,
  messages: Message[],
  { title, at }: { title?: string; at: number },
) {
  let isTitleStored = false
  const { state, count } = await untilDecided(chat.log, async () => {
    const { history, unsaved } = await readSettled(chat)
    if (unsaved) throw unsaved.refusal
    const before = history ?? replay([])
    const record = decideAddition(chat.format, before, messages)
    if (!record) return { state: before, count: 0 }
    // A repetition leaves a listed chat as it is, so it could not make up for a missing title.
    if (history && title !== undefined && !isTitleStored) {
      await writeTitle(chat, title)
      isTitleStored = true
    }
    if (!(await (history ? commit(chat, history, record) : createLog(chat.log, record))))
      return undefined
    if (!history) announce(chat.log)
    const state = replay([record], before)
    return { state, count: state.messages.length - before.messages.length }
  })
  if (!state.messages.length) return 0
  // A repetition completes a call that has failed, but undoes no later turn or `rename`.
  const stored = count ? [] : await storedRowTypes(chat)
  if (stored.includes("chat")) return 0
  if (title !== undefined && !isTitleStored && !stored.includes("title"))
    await writeTitle(chat, title)
  await writeRow(chat, state.messages, at)
  return count
}

/** The runs that exist. A worker that dies during a claim leaves one that no record names. */
async function listedRuns({ kept }: Address) {
  const runs = { ...kept, url: `${kept.url}/runs` }
  try {
    return (await namesBelow(runs)).filter(isRunName)
  } catch (error) {
    if (isListingRefused(error)) return []
    throw error
  }
}

async function deleteIfOwn(chat: Address, { incarnation, verdict }: Judged) {
  if (verdict === "own") await incarnation.delete()
  if (verdict !== "doubtful") return
  const message = `${incarnation.stream.url} may not belong to the deleted chat. It was not changed`
  chat.answers.onError(new Failure("refused", message))
}

/**
 * Each stream is deleted before the one that names it, so a call that has failed can be repeated.
 */
export async function deleteChat(chat: Address) {
  const { log, answers } = await judgeChat(chat, await listedRuns(chat), { isNamed: true })
  if (log && !log.last) throw new ForeignLog(chat.log)
  if (log?.verdict === "own" && log.last) await reportUnsettled(chat, log.last)
  await allOf(answers.map((answer) => deleteIfOwn(chat, answer)))
  if (log) await deleteIfOwn(chat, log)
  chat.cache.delete(chat.log.url)
  await deleteRow(chat)
  // A new question may have created the chat again, and written its row before that deletion.
  if (log?.verdict !== "doubtful" && (await find(chat.log))) await touch(chat, Date.now())
}

/** Removes a message, and erases its copies. A repetition completes a call that has failed. */
export function remove(chat: Address, id: string) {
  let wasFound = false
  return untilDecided(chat.log, async () => {
    const { history, unsaved } = await readSettled(chat)
    if (unsaved) throw unsaved.refusal
    if (!history || (await judgeLog(chat))?.verdict !== "own") return false
    const record = decideRemoval(history, id)
    wasFound ||= record.messages.length < history.messages.length
    const eraseRecords = await appendRemoval(chat, history, record, id)
    if (!eraseRecords) return undefined
    chat.cache.delete(chat.log.url)

    // A cluster cannot erase a stream after its deletion.
    const found = await judgeKept(chat, true)
    const kept = found?.verdict === "own" ? found.incarnation : undefined
    const isNewest = record.end && record.reply === id
    await allOf([isNewest && eraseAll(chat.run(record.end ?? "")), kept && eraseAll(chat.kept)])
    await allOf([deleteRun(chat, runOf(record)), kept?.delete()])
    const runs = [...history.claims.values()]
      .filter(({ reply }) => reply === id)
      .map(({ run }) => chat.run(run))
    await allOf([
      eraseRecords(),
      eraseTitles(chat, record.messages),
      ...[chat.kept, ...runs].map(eraseDeleted),
    ])
    return wasFound
  })
}

/**
 * Stores a removal. Returns the function that erases the records which it replaces, or nothing if
 * the log has changed.
 */
async function appendRemoval(
  chat: Address,
  history: History,
  checkpoint: LogRecord,
  id: string,
): Promise<(() => Promise<unknown>) | undefined> {
  const known = { from: 0, messages: history.messages }
  try {
    // A cluster cannot erase what is trimmed, so the erasure comes first.
    const erase = () => eraseBefore(history).then(() => trim(history.incarnation, history.offset))
    return (await append(history, withOverlap(checkpoint, known))) && erase
  } catch (error) {
    if (!hasStatus(error, 413)) throw error
  }
  const log = await readLog(chat.log)
  if (log?.offset !== history.offset) return undefined
  const { record, count } = decidePartialRemoval(log.records, id)
  const eraseNewest = async () => count && eraseBefore(history, { count })
  return (await append(history, withOverlap(record, known))) && eraseNewest
}
