// The four routes of one chat, as a page calls them. Each request carries the page's login.

import { parseObject } from "../core/text.ts"
import { Splitter, dataOf } from "./events.ts"
import { HISTORY_HEADER } from "./fingerprint.ts"
import type { Chunk, Message } from "./message.ts"
import { createResumable } from "./resumable.ts"
import { ResumeError } from "./resume-error.ts"
import type { AnswerTransportOptions } from "./transport-types.ts"

export type Chunks = AsyncGenerator<Chunk, void>

export class Routes {
  #api
  #url
  #options
  #resumable
  watcher

  constructor(id: string, options: AnswerTransportOptions) {
    const { api = "/api/chat" } = options
    this.#api = String(api)
    this.#url = (path = "") => this.#api.replace(/\/?(?=\?|$)/, `/${encodeURIComponent(id)}${path}`)
    this.#options = options
    const own = { ...options, fetch: this.#fetch }
    const { resumable, watcher } = createResumable(this.#url("/stream"), own)
    this.#resumable = resumable
    this.watcher = watcher
  }

  /** The id of the answer that `ask` or `resume` has received. */
  get answer() {
    return this.#resumable.answer
  }

  async ask(body: object, given: RequestInit["headers"], signal: AbortSignal) {
    const headers = new Headers(given)
    headers.set("Content-Type", "application/json")
    const init = { method: "POST", headers, body: JSON.stringify(body), signal }
    const response = await checked(await this.#resumable(this.#api, init))
    return { chunks: chunksOf(response), history: response.headers.get(HISTORY_HEADER) }
  }

  async resume(signal: AbortSignal) {
    const init = { cache: "no-store" as const, signal }
    return chunksOf(await checked(await this.#resumable(this.#url("/stream"), init)))
  }

  async load(signal: AbortSignal): Promise<Message[]> {
    const response = await checked(await this.#fetch(this.#url(), { cache: "no-store", signal }))
    const history = parseObject(await response.text())
    if (signal.aborted) throw signal.reason
    if (Array.isArray(history) && history.every((it) => typeof it?.id === "string")) return history
    throw new ResumeError("refused", `${this.#url()} must return a JSON array of messages.`)
  }

  async stop(answer: string) {
    const url = this.#url("/stop")
    const query = `${url.includes("?") ? "&" : "?"}answer=${answer}`
    await checked(await this.#fetch(url + query, { method: "POST" }))
  }

  #fetch: typeof fetch = async (url, init) => {
    const { headers: common, credentials, fetch: send = fetch } = this.#options
    const headers = new Headers(typeof common === "function" ? await common() : common)
    new Headers(init?.headers).forEach((value, name) => headers.set(name, value))
    return send(url, { ...init, headers, credentials })
  }
}

/**
 * Throws the text of a failed response with its `statusCode`, as the AI SDK's own transport does.
 */
async function checked(response: Response) {
  const { ok, status, headers } = response
  if (ok) return response
  const text = await response.text().catch(() => "")
  const isReadable = text && !headers.get("content-type")?.startsWith("text/html")
  const message = isReadable ? text : `The request has failed (status ${status}).`
  throw Object.assign(new Error(message), { statusCode: status })
}

async function* chunksOf({ body }: Response): Chunks {
  const reader = body?.getReader()
  const decoder = new TextDecoder()
  const splitter = new Splitter()
  for (let piece; (piece = await reader?.read()) && !piece.done;) {
    const blocks = splitter.push(decoder.decode(piece.value, { stream: true }))
    for (const chunk of blocks.map(dataOf)) if (chunk?.type) yield chunk as Chunk
  }
}
