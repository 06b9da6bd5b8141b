// @ts-check
// The requests of a tab to the route of its chat.
"use strict"

const { EventParser } = require("../../client/events.js")
const { MISSED_HEARTBEATS, backoffMs } = require("../../client/reconnect.js")
const { ChatError, errorOfProblem } = require("../error.js")

/** Time for the first byte of a response. */
const RESPONSE_MS = 20_000

/** A slow upload of files gets more time: a millisecond for this many bytes. */
const BYTES_PER_MS = 20

/** With a shorter limit, the tabs of an overloaded worker would add to its load by reconnecting. */
const LEAST_SILENCE_MS = 5000

const unavailable = () => new ChatError("unavailable", "The chat cannot be reached at the moment.")

class Route {
  #url
  #options

  /**
   * @param {string | URL} url
   * @param {import("../client").ConnectOptions} options
   */
  constructor(url, options) {
    this.#url = String(url)
    this.#options = options
    this.retryMs = 1000 * (options.retryTimeout ?? 30)
  }

  /**
   * Sends a POST, and repeats it while the application is unreachable.
   * @param {object} json
   * @param {RequestInit["headers"]} [headers]
   * @returns {Promise<any>}
   */
  async post(json, headers) {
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

  /**
   * Reads the frames of one GET. Rejects if the connection breaks or falls silent.
   *
   * @param {Record<string, string>} query
   * @param {AbortSignal} signal
   * @param {(frame: import("./view.js").Frame) => void} onFrame
   */
  async read(query, signal, onFrame) {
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

  /**
   * @param {string} url
   * @param {RequestInit} init
   * @param {string} type the expected one of the response
   */
  async #fetch(url, init, type) {
    const { headers: given, credentials, fetch: send = fetch } = this.#options
    const headers = new Headers(typeof given === "function" ? await given() : given)
    new Headers(init.headers).forEach((value, name) => headers.set(name, value))
    if (init.body) headers.set("Content-Type", "application/json")
    const response = await send(url, { ...init, headers, credentials })
    if (response.ok && response.headers.get("content-type")?.startsWith(type)) return response
    throw await errorOf(response)
  }
}

/**
 * Whether a repetition would get the same response.
 * @param {unknown} error
 * @returns {error is InstanceType<typeof ChatError>}
 */
const isRefusal = (error) => error instanceof ChatError && error.code !== "unavailable"

/** @param {Response} response */
async function errorOf(response) {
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

module.exports = { Route, isRefusal, unavailable }
