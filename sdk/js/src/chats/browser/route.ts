// The requests of a tab to the route of its chat.

import { MISSED_HEARTBEATS } from "../../answers/reconnect.ts"
import { EventParser } from "../../core/events.ts"
import { backoffMs } from "../../core/retry.ts"
import { ChatError, errorOfProblem } from "../error.ts"
import type { ConnectOptions } from "./types.ts"
import type { Frame } from "./view.ts"

/** Time for the first byte of a response. */
const RESPONSE_MS = 20_000

/** A slow upload of files gets more time: a millisecond for this many bytes. */
const BYTES_PER_MS = 20

/** With a shorter limit, the tabs of an overloaded worker would add to its load by reconnecting. */
const LEAST_SILENCE_MS = 5000

export const unavailable = () =>
  new ChatError("unavailable", "The chat cannot be reached at the moment.")

export class Route {
  retryMs
  #url
  #options

  constructor(url: string | URL, options: ConnectOptions) {
    this.#url = String(url)
    this.#options = options
    this.retryMs = 1000 * (options.retryTimeout ?? 30)
  }

  /** Sends a POST, and repeats it while the application is unreachable. */
  async post<Result>(json: object, headers?: RequestInit["headers"]): Promise<Result> {
    const body = JSON.stringify(json)
    const deadline = Date.now() + this.retryMs
    for (let failures = 0; ; failures++) {
      try {
        const signal = AbortSignal.timeout(RESPONSE_MS + Math.ceil(body.length / BYTES_PER_MS))
        return await (
          await this.#fetch(
            this.#url,
            { method: "POST", body, headers, signal },
            "application/json",
          )
        ).json()
      } catch (error) {
        if (isRefusal(error)) throw error
        if (Date.now() >= deadline) throw unavailable()
      }
      await new Promise((resolve) => setTimeout(resolve, backoffMs(failures)))
    }
  }

  /** Reads the frames of one GET. Rejects if the connection breaks or falls silent. */
  async read(query: Record<string, string>, signal: AbortSignal, onFrame: (frame: Frame) => void) {
    if (signal.aborted) return
    const connection = new AbortController()
    const abort = () => connection.abort()
    signal.addEventListener("abort", abort)
    let timer = setTimeout(abort, RESPONSE_MS)
    let silenceMs
    try {
      const url = `${this.#url}${this.#url.includes("?") ? "&" : "?"}${new URLSearchParams(query)}`
      const reader = (
        await this.#fetch(url, { signal: connection.signal }, "text/event-stream")
      ).body?.getReader()
      const parser = new EventParser()
      for (let piece; (piece = await reader?.read()) && !piece.done && !signal.aborted;) {
        for (const { data } of parser.push(piece.value)) {
          const frame = JSON.parse(data)
          silenceMs ??= Math.max(LEAST_SILENCE_MS, MISSED_HEARTBEATS * frame.heartbeat)
          onFrame(frame)
        }
        clearTimeout(timer)
        timer = setTimeout(abort, silenceMs ?? RESPONSE_MS)
      }
      if (silenceMs === undefined) throw unavailable()
    } finally {
      clearTimeout(timer)
      abort()
    }
  }

  /** @param type the expected one of the response */
  async #fetch(url: string, init: RequestInit, type: string) {
    const { headers: given, credentials, fetch: send = fetch } = this.#options
    const headers = new Headers(typeof given === "function" ? await given() : given)
    new Headers(init.headers).forEach((value, name) => headers.set(name, value))
    if (init.body) headers.set("Content-Type", "application/json")
    const response = await send(url, { ...init, headers, credentials })
    if (response.ok && response.headers.get("content-type")?.startsWith(type)) return response
    throw await errorOf(response)
  }
}

/** Whether a repetition would get the same response. */
export const isRefusal = (error: unknown): error is ChatError =>
  error instanceof ChatError && error.code !== "unavailable"

async function errorOf(response: Response) {
  const { status, headers } = response
  const type = headers.get("content-type") ?? ""
  const text = await response.text()
  if ([408, 502, 503, 504].includes(status)) return unavailable()
  const problem = type.startsWith("application/problem+json") && JSON.parse(text)
  if (problem?.code && problem.detail) return errorOfProblem({ ...problem, status })
  const isReadable = text && !response.ok && !type.startsWith("text/html")
  return new ChatError(
    "refused",
    isReadable ? text : `The chat's route gave an unexpected response (status ${status}).`,
    status,
  )
}
