// Deletes all chats and answers of an owner, and removes their text from the server's files.

import { stopMarked, untilUnmarked } from "../../answers/marker.ts"
import { locate } from "../../answers/names.ts"
import { Failure } from "../../core/failure.ts"
import { isObject } from "../json.ts"
import { allOf, eraseAll, eraseDeleted, eraseFolder, untilDecided } from "./log.ts"
import { addressOf, partsOf, type Settings } from "./options.ts"
import { isListed, isRunName, judgeAnswer, judgeChat, judgeList, type Judged } from "./ownership.ts"
import { reportUnsettled } from "./settle.ts"
import { isListingRefused, namesBelow } from "./streams.ts"
import type { ChatName, Erasure } from "./types.ts"

/** Chats or answers that are deleted at the same time. */
const AT_ONCE = 16

async function inBatches<Item>(items: Item[], action: (item: Item) => Promise<void>) {
  for (let start = 0; start < items.length; start += AT_ONCE)
    await allOf(items.slice(start, start + AT_ONCE).map(action))
}

/** The chats that these names may belong to, each with the ids of its possible runs. */
function candidatesOf(names: string[]) {
  const chats = new Map<string, string[]>()
  for (const name of names) {
    const [, chat, run] = /^(.+)\/history$/s.exec(name) ?? /^(.+)\/runs\/([^/]+)$/s.exec(name) ?? []
    if (chat === undefined || (run !== undefined && !isRunName(run))) continue
    const runs = chats.get(chat) ?? []
    if (run !== undefined) runs.push(run)
    chats.set(chat, runs)
  }
  return [...chats]
}

/** One call of `erase`. Each stream is deleted before the one that shows whose it is. */
class Eraser {
  #settings
  #owner
  #parent
  #canEraseFolder: boolean | undefined
  #hasDeleted = false
  /** The URLs of the deleted logs. */
  #chats = new Set()
  /** The names that the newest pass has left in doubt. */
  #doubtful = new Set<string>()
  #hasLeftListedChat = false

  constructor(settings: Settings, owner: ChatName) {
    this.#settings = settings
    this.#parent = locate(settings.answers, owner)
    this.#owner = partsOf(owner)
  }

  async erase(): Promise<Erasure> {
    // A turn in progress may create a stream again, so this repeats until none is left.
    await untilDecided(this.#parent, () => this.#pass())

    const notErased = []
    if (!this.#canEraseFolder) notErased.push("deleted_earlier")
    else if ((await eraseFolder(this.#parent)) === 409) notErased.push("kept_for_forks")
    if (this.#hasLeftListedChat) notErased.push("unrecognized")
    const doubtful = [...this.#doubtful].sort()
    return { chats: this.#chats.size, notErased, ...(doubtful.length > 0 && { doubtful }) }
  }

  /** The names below the owner. */
  async #names() {
    try {
      return await namesBelow(this.#parent)
    } catch (cause) {
      if (!isListingRefused(cause)) throw cause
      const message = `\`erase\` cannot list the owner's streams. ${cause.message}`
      throw new Failure("forbidden", message, { cause })
    }
  }

  /** Resolves to true if it has found nothing to delete. */
  async #pass() {
    const parent = this.#parent
    const names = await this.#names()
    this.#canEraseFolder ??= (await eraseFolder(parent)) !== 501
    this.#hasDeleted = false
    this.#doubtful.clear()
    await inBatches(candidatesOf(names), ([name, runs]) => this.#destroyChat(name, runs))
    for (const name of names.filter((name) => /(^|\/)\.chats(\/spare)?$/.test(name)))
      await this.#destroy(await judgeList(this.#streamOf(name)))
    await inBatches(names, (name) => this.#destroyAnswer(name))
    return this.#hasDeleted ? undefined : true
  }

  /** @param name below the owner */
  #streamOf(name: string) {
    const path = name.split("/").map(encodeURIComponent).join("/")
    return { ...this.#parent, url: `${this.#parent.url}/${path}` }
  }

  /** @param name below the owner */
  async #destroyAnswer(name: string) {
    const found = await judgeAnswer(this.#streamOf(name))
    const [, waitedFor] = /^(.+)\/\.next$/s.exec(name) ?? []
    if (found?.verdict !== "own" || !waitedFor) return this.#destroy(found, { hasWriter: true })
    // Without its marker, a waiting question would still store its answer. A stopped one takes the
    // name at once, so the next pass finds it.
    const answer = this.#streamOf(waitedFor)
    await stopMarked(answer, this.#settings.answers)
    await untilUnmarked(answer)
    this.#hasDeleted = true
  }

  /** @param name below the owner */
  async #destroyChat(name: string, runs: string[]) {
    const chat = this.#addressOf(name)
    if (!chat) return
    const { log, answers } = await judgeChat(chat, runs)
    if (log?.verdict === "own" && log.last) await reportUnsettled(chat, log.last)
    if (log?.verdict === "doubtful" && (await isListed(chat))) this.#hasLeftListedChat = true
    await allOf(answers.map((answer) => this.#destroy(answer, { hasWriter: true })))
    await this.#destroy(log)
    if (log?.verdict !== "own") return
    chat.cache.delete(chat.log.url)
    this.#chats.add(chat.log.url)
  }

  /** Undefined for a name that no chat can have. */
  #addressOf(name: string) {
    try {
      return addressOf(this.#settings, [...this.#owner, ...name.split("/")])
    } catch (error) {
      if (isObject(error) && error.code === "invalid_name") return undefined
      throw error
    }
  }

  async #destroy(found: Judged | undefined, { hasWriter = false } = {}) {
    if (!found || found.verdict === "foreign") return
    const { incarnation } = found
    if (found.verdict === "doubtful") {
      const path = incarnation.stream.url.slice(this.#settings.answers.url.length + 1)
      this.#doubtful.add(decodeURIComponent(path))
      return
    }
    if (!this.#canEraseFolder) {
      // A writer must not append after the erasure.
      const close = {
        method: "POST",
        headers: { "Stream-Closed": "true" },
        accept: [404, 409, 412],
      }
      if (hasWriter && !incarnation.isClosed) await incarnation.write(close)
      await eraseAll(incarnation.stream)
    }
    await incarnation.delete()
    if (!this.#canEraseFolder) await eraseDeleted(incarnation.stream)
    this.#hasDeleted = true
  }
}

export const eraseOwner = (settings: Settings, owner: ChatName) =>
  new Eraser(settings, owner).erase()
