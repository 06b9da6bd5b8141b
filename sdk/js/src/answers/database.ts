// The history of a chat in the application's database, behind the option `history`.

import { AnswerError, throwAnswerError } from "./error.ts"
import { changedTexts, textsOf } from "./history.ts"
import type { Message } from "./message.ts"
import type { AnswerName, HistoryStore } from "./types.ts"
import { isSame } from "./unsaved.ts"

const invalid = (message: string) => new AnswerError("invalid_option", message)

function checked(stored: readonly unknown[]) {
  if (stored.every((it) => it && typeof it === "object" && !Array.isArray(it)))
    return stored as Message[]
  throw invalid("`history` must return each message as an object. If you store JSON text, parse it")
}

/**
 * Returns an error if the store has altered the question that was written last. `mergeAnswer` would
 * take that for an edit. If the store has no question at that index, the chat may have been
 * cleared, which is no error.
 * @param written the result of the same answer's previous `update`
 */
export function alterationIn(stored: readonly Message[], written: readonly Message[]) {
  const at = written.length - 1
  if (written[at]?.role !== "user" || stored[at]?.role !== "user") return undefined
  if (stored.some((message) => isSame(message, written[at]))) return undefined
  return invalid(
    "the stored question was altered, so `mergeAnswer` drops its answer. Unless it has just been " +
      "edited, make `history` return each message's `id`, `role`, `parts` and `metadata` unchanged",
  )
}

export async function loadFrom(store: HistoryStore, name: AnswerName) {
  const messages = await store.load(name)
  if (Array.isArray(messages)) return checked(messages)
  throw invalid("`history.load` must return an array of messages, also for a new chat")
}

/**
 * Changes the history by a function. Returns the messages as the store receives them, or `null`.
 *
 * `isCurrent` is checked while the application holds its lock. So a late save of a replaced answer
 * either comes before those of the next answer, or is dropped.
 *
 * @param inspect called before `change`
 */
export async function updateIn<Item>(
  store: HistoryStore,
  name: AnswerName,
  change: (stored: Item[]) => readonly unknown[] | null,
  isCurrent: () => Promise<boolean>,
  inspect?: (stored: Message[]) => void,
) {
  // This check waits out an outage of the server, so that no transaction has to.
  if (!(await isCurrent())) return null
  let messages: Item[] | null | undefined
  await store.update(name, async <Stored>(stored: Stored[]) => {
    if (!Array.isArray(stored))
      throw invalid("`history.update` must pass an array of messages to `change`")
    if (!(await isCurrent().catch(throwAnswerError))) return (messages = null)
    inspect?.(checked(stored))
    messages = changedTexts(change, stored)?.map((text) => JSON.parse(text)) ?? null
    return messages as Stored[] | null
  })
  if (messages !== undefined) return messages
  throw invalid("`history.update` must await `change(stored)`, and must not catch its errors")
}

/**
 * Like `save` of history.ts, it copies the messages now, and returns the function that stores them.
 */
export function saveIn(
  store: HistoryStore,
  name: AnswerName,
  messages: readonly unknown[],
  isCurrent: () => Promise<boolean>,
) {
  const copy = textsOf(messages).map((text) => JSON.parse(text))
  return async () => void (await updateIn(store, name, () => copy, isCurrent))
}

/** Removes all messages, whichever answer is current. */
export async function clearIn(store: HistoryStore, name: AnswerName) {
  await store.update(name, async () => [])
}
