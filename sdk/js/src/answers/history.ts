// The messages of a chat, in the JSON stream NAME/history. A record keeps the first `from` messages
// and replaces the others.

import type { Stream } from "../core/credentials.ts"
import { Failure } from "../core/failure.ts"
import { GONE, Incarnation, find } from "../core/incarnation.ts"
import { request } from "../core/request.ts"
import { toJson } from "../core/text.ts"
import { AnswerError } from "./error.ts"
import { historyOf } from "./names.ts"
import { readPage, storedPages } from "./pages.ts"
import { isMissing } from "./stored.ts"

const JSON_TYPE = { "Content-Type": "application/json" }

/** Attempts to append while other writers change the history. */
const ROUNDS = 20

/** The messages and the end of a history, if it exists. */
async function read(stream: Stream) {
  try {
    const first = await readPage(stream, "-1")
    const messages: unknown[] = []
    let tail = first.offset
    for await (const page of storedPages(stream, first)) {
      for (const record of records(stream, page.text)) {
        messages.splice(record.from)
        for (const message of record.messages) messages.push(message)
      }
      tail = page.offset
    }
    return { incarnation: new Incarnation(stream, first.headers), messages, tail }
  } catch (error) {
    if (isMissing(error)) return undefined
    throw error
  }
}

function records({ url }: Stream, text: string): { from: number; messages: unknown[] }[] {
  const foreign = () =>
    new Failure("refused", `${url} is not the history of a chat. It was left as it is`)
  let values
  try {
    // An erased record may be null.
    values = JSON.parse(text).filter((value: unknown) => value !== null)
  } catch {
    throw foreign()
  }
  for (const { from, messages } of values)
    if (!Number.isInteger(from) || from < 0 || !Array.isArray(messages)) throw foreign()
  return values
}

export async function load(answer: Stream) {
  return (await read(historyOf(answer)))?.messages ?? []
}

export function textsOf(messages: readonly unknown[]) {
  if (!Array.isArray(messages))
    throw new AnswerError("invalid_option", "`save` takes the array of all messages of the chat")
  return messages.map((message) => toJson(message ?? null))
}

/** Calls the function of an `update`. Returns each new message as JSON, or `null`. */
export function changedTexts<Item>(
  change: (stored: Item[]) => readonly unknown[] | null,
  stored: unknown[],
) {
  const messages = typeof change === "function" && change(stored as Item[])
  if (messages === null) return null
  if (Array.isArray(messages)) return textsOf(messages)
  throw new AnswerError("invalid_option", "`update` takes a function that returns an array or null")
}

/**
 * Copies the messages now, and returns the function that makes them the history and returns its
 * end.
 */
export function save(
  answer: { stream: Stream },
  messages: readonly unknown[],
  isCurrent: () => Promise<boolean> = async () => true,
) {
  const texts = textsOf(messages)
  return async () => (await write(historyOf(answer.stream), () => texts, isCurrent))?.tail
}

/** Changes the history by a function. Returns the messages as they are stored, or `null`. */
export async function update<Item>(
  answer: Stream,
  change: (stored: Item[]) => readonly unknown[] | null,
  isCurrent: () => Promise<boolean>,
) {
  const written = await write(
    historyOf(answer),
    (stored) => changedTexts(change, stored),
    isCurrent,
  )
  return written?.texts.map((text) => JSON.parse(text)) ?? null
}

/**
 * The append is conditional on the end that was read before the check of the answer's incarnation.
 * So a late save of a replaced answer either comes before those of the next answer, or is dropped.
 * @param change returns each new message as JSON
 */
async function write(
  stream: Stream,
  change: (stored: unknown[]) => string[] | null,
  isCurrent: () => Promise<boolean>,
) {
  for (let round = 0; round < ROUNDS; round++) {
    const history = await read(stream)
    if (!(await isCurrent())) return undefined
    const saved = history?.messages.map(toJson) ?? []
    const texts = change(history?.messages ?? [])
    if (!texts) return undefined
    if (!history) {
      await request(stream, { method: "PUT", headers: JSON_TYPE })
      continue
    }
    let from = 0
    while (from < texts.length && texts[from] === saved[from]) from++
    if (from === texts.length && from === saved.length) return { texts, tail: history.tail }
    const body = `{"from":${from},"messages":[${texts.slice(from).join(",")}]}`
    const headers = { ...JSON_TYPE, "If-Match": history.tail }
    const reply = await history.incarnation.write({ method: "POST", headers, body, accept: GONE })
    if (reply.ok) return { texts, tail: reply.headers.get("stream-next-offset") ?? undefined }
    // The refusal may be due to an earlier attempt whose response was lost.
    if (reply.isRepeated && (await isStoredAt(stream, history.tail, body))) return { texts }
  }
  throw new Failure(
    "refused",
    `${stream.url} was changed by other requests ${ROUNDS} times in a row. Nothing was saved`,
  )
}

/**
 * Whether a record follows an offset.
 * @param record as JSON
 */
async function isStoredAt(stream: Stream, offset: string, record: string) {
  try {
    const [first] = records(stream, (await readPage(stream, offset)).text)
    return JSON.stringify(first) === JSON.stringify(JSON.parse(record))
  } catch (error) {
    if (isMissing(error)) return false
    throw error
  }
}

/** The end of a history. */
export const tailOf = async (answer: Stream) => (await find(historyOf(answer)))?.offset

/** Deletes the history, and rejects if its stream has other data. */
export async function deleteHistory(answer: Stream) {
  await (await read(historyOf(answer)))?.incarnation.delete()
}
