// Deletes all chats and answers of an owner, and removes their text from the server's files.
//
// A `path` continues the owner's name: it is empty for that name itself, or else begins with "/".

import { stopMarked, untilUnmarked } from "../../answers/marker.ts"
import { locate } from "../../answers/names.ts"
import { Failure } from "../../core/failure.ts"
import { GONE, find } from "../../core/incarnation.ts"
import { request } from "../../core/request.ts"
import { isObject } from "../json.ts"
import { deleteRow, eraseTitles, storedRowTypes } from "./list.ts"
import {
  allOf,
  eraseAll,
  eraseDeleted,
  eraseFolder,
  tryEraseDeleted,
  unlessForbidden,
  untilDecided,
} from "./log.ts"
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

/** The chats that these paths may belong to, each with the ids of its possible runs. */
function candidatesOf(paths: string[]) {
  const chats = new Map<string, string[]>()
  for (const path of paths) {
    const [, chat, run] = /^(.*)\/history$/s.exec(path) ?? /^(.*)\/runs\/([^/]+)$/s.exec(path) ?? []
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
  /** The key's grants may cover only the folder below the owner's name. */
  #canReadName = false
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
    const head = await request(this.#parent, { method: "HEAD", accept: [403, ...GONE] })
    this.#canReadName = head.status !== 403
    // A turn in progress may create a stream again, so this repeats until none is left.
    await untilDecided(this.#parent, () => this.#pass())
    if (this.#canReadName) await this.#eraseRows()

    const notErased = []
    if (!this.#canEraseFolder) notErased.push("deleted_earlier")
    else if (await this.#eraseDeleted()) notErased.push("kept_for_forks")
    if (this.#hasLeftListedChat) notErased.push("unrecognized")
    const doubtful = [...this.#doubtful].sort()
    return { chats: this.#chats.size, notErased, ...(doubtful.length > 0 && { doubtful }) }
  }

  /** Erases the deleted data at and below the owner's name. Resolves to whether forks keep some. */
  async #eraseDeleted() {
    const below = await eraseFolder(this.#parent)
    // The server answers 400 if the name is its base path, where no stream can exist.
    const own = this.#canReadName ? await tryEraseDeleted(this.#parent, [400, 403, 409]) : undefined
    return below === 409 || own?.status === 409
  }

  /** A chat with the owner's name has its titles in the list of the next higher owner. */
  async #eraseRows() {
    const chat = this.#addressOf("")
    if (!chat || (await find(chat.log))) return
    const list = await unlessForbidden(judgeList(chat.list))
    if (list?.verdict === "doubtful" && list.ids.includes(chat.id)) this.#doubt(list)
    if (list?.verdict !== "own") return
    if ((await storedRowTypes(chat)).length) await deleteRow(chat)
    await unlessForbidden(allOf([eraseTitles(chat, []), eraseDeleted(chat.list)]))
  }

  /** The paths at which a stream may exist. */
  async #paths() {
    try {
      const below = (await namesBelow(this.#parent)).map((name) => `/${name}`)
      return this.#canReadName ? ["", ...below] : below
    } catch (cause) {
      if (!isListingRefused(cause)) throw cause
      const message = `\`erase\` cannot list the owner's streams. ${cause.message}`
      throw new Failure("forbidden", message, { cause })
    }
  }

  /** Resolves to true if it has found nothing to delete. */
  async #pass() {
    const parent = this.#parent
    const paths = await this.#paths()
    this.#canEraseFolder ??= (await eraseFolder(parent)) !== 501
    this.#hasDeleted = false
    this.#doubtful.clear()
    await inBatches(candidatesOf(paths), ([path, runs]) => this.#destroyChat(path, runs))
    for (const path of paths.filter((path) => /\/\.chats(\/spare)?$/.test(path)))
      await this.#destroy(await judgeList(this.#streamOf(path)))
    await inBatches(paths, (path) => this.#destroyAnswer(path))
    return this.#hasDeleted ? undefined : true
  }

  #covers(path: string) {
    return path !== "" || this.#canReadName
  }

  #streamOf(path: string) {
    const encoded = path.split("/").map(encodeURIComponent).join("/")
    return { ...this.#parent, url: this.#parent.url + encoded }
  }

  async #destroyAnswer(path: string) {
    const found = await judgeAnswer(this.#streamOf(path))
    const [, waitedFor] = /^(.*)\/\.next$/s.exec(path) ?? []
    const isMarker = waitedFor !== undefined && this.#covers(waitedFor)
    if (found?.verdict !== "own" || !isMarker) return this.#destroy(found, { hasWriter: true })
    // Without its marker, a waiting question would still store its answer. A stopped one takes the
    // name at once, so the next pass finds it.
    const answer = this.#streamOf(waitedFor)
    await stopMarked(answer, this.#settings.answers)
    await untilUnmarked(answer)
    this.#hasDeleted = true
  }

  async #destroyChat(path: string, runs: string[]) {
    const chat = this.#covers(path) && this.#addressOf(path)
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
  #addressOf(path: string) {
    try {
      return addressOf(this.#settings, [...this.#owner, ...path.split("/").slice(1)])
    } catch (error) {
      if (isObject(error) && error.code === "invalid_name") return undefined
      throw error
    }
  }

  #doubt({ incarnation }: Judged) {
    const name = incarnation.stream.url.slice(this.#settings.answers.url.length + 1)
    this.#doubtful.add(decodeURIComponent(name))
  }

  async #destroy(found: Judged | undefined, { hasWriter = false } = {}) {
    if (!found || found.verdict === "foreign") return
    if (found.verdict === "doubtful") return this.#doubt(found)
    const { incarnation } = found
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
