/**
 * Stores a whole conversation with a model, and shows it live in all tabs and devices.
 *
 * ```js
 * import { createChats, plainText } from "streamkeeper/chats"
 *
 * const chats = createChats({ format: plainText }) // reads STREAM_URL and STREAM_AUTH
 *
 * // One route for GET and POST.
 * export const route = (request, user, id) =>
 *   chats.handle(["users", user, id], request, async function* ({ messages }) {
 *     yield `You said: ${messages.at(-1).content}`
 *   })
 * ```
 *
 * {@link Chats} describes the functions, and {@link ChatsOptions} their options. The page uses
 * `streamkeeper/chats/client` or `streamkeeper/chats/react`.
 *
 * @module
 */

// Chats whose history is an append-only log, for any number of tabs and workers. Only web APIs are
// used. FORMAT.md describes the stored data and the requests.

import { withAnswerErrors } from "../answers/error.ts"
import type { Message } from "../answers/message.ts"
import { toJson } from "../core/text.ts"
import { parseMessages, parseTitle } from "./requests.ts"
import { eraseOwner } from "./server/erase.ts"
import { readList } from "./server/list.ts"
import { add, deleteChat, load, remove, rename, touch } from "./server/manage.ts"
import { addressOf, invalidOption, listOf, settingsOf } from "./server/options.ts"
import { handle, tracked } from "./server/route.ts"
import { stop } from "./server/turns.ts"
import type { Chats, ChatsOptions } from "./server/types.ts"
import { writeJob } from "./server/write.ts"
import type { PartsMessage } from "./types.ts"

export { AnswerError, pipe, shutdown } from "../answers/index.ts"
export { ChatError, type ChatErrorCode, type ChatErrorReason } from "./error.ts"
export { aiSdk } from "./formats/ai-sdk.ts"
export { plainText } from "./formats/plain-text.ts"
export type * from "./server/types.ts"
export type * from "./types.ts"

/**
 * Creates {@link Chats.handle | handle} and the {@link Chats | other functions} for chats. They
 * share a cache of histories, so create them once for each process.
 */
export function createChats<Message = PartsMessage>(options?: ChatsOptions<Message>): Chats<Message>
export function createChats(options: ChatsOptions<Message> = {}): Chats<Message> {
  const settings = settingsOf(options)
  return withAnswerErrors<Chats<Message>>({
    handle: (name, request, handlers) => handle(settings, name, request, handlers),
    async write(job, answer) {
      if (!/^[\w-]+$/.test(job?.run ?? "") || typeof answer !== "function")
        throw invalidOption("`write` takes the job that `enqueue` got, and a function")
      return tracked(writeJob(addressOf(settings, job.name), job, answer))
    },
    load: async (name) => structuredClone(await load(addressOf(settings, name))),
    list: async (owner, page = {}) => readList(listOf(settings, owner), page),
    stop: async (name) => stop(addressOf(settings, name)),
    delete: async (name) => deleteChat(addressOf(settings, name)),
    async remove(name, id) {
      if (typeof id !== "string")
        throw invalidOption("`remove` takes the name of a chat and the id of a message")
      return remove(addressOf(settings, name), id)
    },
    touch: async (name, at = Date.now()) => touch(addressOf(settings, name), checkedTime(at)),
    rename: async (name, title) =>
      rename(addressOf(settings, name), title === null ? null : parseTitle(title)),
    async add(name, messages, { title, at = Date.now() } = {}) {
      // A chat without a question is listed, and so exported, with an empty title.
      const hasTitle = title !== undefined && title !== ""
      const row = { title: hasTitle ? parseTitle(title) : undefined, at: checkedTime(at) }
      const checked = parseMessages(settings.format, JSON.parse(toJson(messages ?? null)))
      return add(addressOf(settings, name), checked, row)
    },
    erase: async (owner) => eraseOwner(settings, owner),
  })
}

function checkedTime(at: number) {
  if (Number.isSafeInteger(at) && at >= 0) return at
  throw invalidOption(`\`at\` must be a whole number of milliseconds since 1970, not ${at}`)
}
