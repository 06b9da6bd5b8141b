// A proxy that records requests, and can hold, lose or break them.

import { once } from "node:events"
import { createServer, request as send } from "node:http"

export async function listen(handler) {
  const server = createServer({ keepAliveTimeout: 0 }, handler).listen(0, "127.0.0.1").unref()
  await once(server, "listening")
  return `http://127.0.0.1:${server.address().port}`
}

/** Matches a POST that contains a text. */
export const isPost =
  (text) =>
  ({ method, body }) =>
    method === "POST" && body.includes(text)

/** A batch names its streams in its body. */
const isFor = (path, { url, body }) => (url + body).includes(path)

export class Relay {
  /** Each request: `{method, url, body, bytes}`, with the bytes of its response. */
  seen = []
  /** Requests whose response has not ended. `isMuted` drops their data, and `cut()` breaks them. */
  open = new Set()
  /**
   * Called before a request is passed on. "lose" drops its response, "drop" drops the request, and
   * `{status, code}` refuses it.
   */
  rules = new Set()
  files = {}
  /** Whether workers may send the appends of several chats in one request. */
  allowsBatches = true

  async start(targetOf) {
    this.url = await listen((request, response) =>
      this.#pass(targetOf, request, response).catch(() => response.destroy()),
    )
    return this
  }

  /**
   * Applies a fault to the next matching request for a path. Resolves when that request arrives.
   * The path is required, because workers still send requests for the chats of earlier tests.
   */
  once(path, matches, fault) {
    return new Promise((resolve) => {
      const rule = (request) => {
        if (!isFor(path, request) || !matches(request)) return undefined
        this.rules.delete(rule)
        resolve()
        return fault
      }
      this.rules.add(rule)
    })
  }

  /** Delays the next matching request for a path until `release`. `arrival` resolves before that. */
  hold(path, matches) {
    let release
    const delay = new Promise((resolve) => (release = resolve))
    return { arrival: this.once(path, matches, delay), release }
  }

  /** The open requests for a path. */
  openFor = (path) => [...this.open].filter((request) => isFor(path, request))

  /** The bytes of the recorded responses for a path. */
  bytesOf = (path) =>
    this.seen.filter(({ url }) => url.includes(path)).reduce((sum, { bytes }) => sum + bytes, 0)

  async #pass(targetOf, request, response) {
    const { method, url, headers } = request
    const file = this.files[url.split("?")[0]]
    if (file)
      return response
        .writeHead(200, { "Content-Type": file.type, "Cache-Control": "max-age=3600" })
        .end(file.text)
    const body = method === "GET" ? "" : Buffer.concat(await request.toArray())
    const entry = { method, url, body: String(body), bytes: 0, cut: () => response.destroy() }
    if (this.seen.push(entry) > 5000) this.seen.splice(0, 1000)
    this.open.add(entry)
    response.on("close", () => this.open.delete(entry))
    const faults = await Promise.all([...this.rules].map((rule) => rule(entry)))
    if (faults.includes("drop")) return entry.cut()
    const refusal = faults.find((fault) => fault?.status)
    if (refusal) {
      response.writeHead(refusal.status, { "Content-Type": "application/problem+json" })
      return void response.end(JSON.stringify(refusal))
    }
    if (!this.allowsBatches) delete headers["stream-batch"]
    const upstream = send(
      targetOf(url) + url,
      { method, headers: { ...headers, "accept-encoding": "identity" } },
      (reply) => {
        if (faults.includes("lose") || response.destroyed) return (entry.cut(), reply.destroy())
        response.writeHead(reply.statusCode, reply.headers)
        reply.on(
          "data",
          (piece) => entry.isMuted || ((entry.bytes += piece.length), response.write(piece)),
        )
        reply.on("end", () => entry.isMuted || response.end()).on("error", entry.cut)
      },
    )
    response.on("close", () => response.writableEnded || upstream.destroy())
    upstream.on("error", entry.cut).end(body)
  }
}
