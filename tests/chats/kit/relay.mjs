// The kit's proxy with rules for single chats, and with the files of a page.

import { FaultyProxy, serveHttp } from "../../../sdk/js/test/kit/index.mjs"

/** Matches a POST that contains a text. */
export const isPost =
  (text) =>
  ({ method, body }) =>
    method === "POST" && body.includes(text)

/** A batch names its streams in its body. */
const isFor = (path, { url, body }) => (url + body).includes(path)

export class Relay extends FaultyProxy {
  /** Requests whose response has not ended. `isMuted` drops their data, and `cut()` breaks them. */
  open = new Set()
  /**
   * Called before a request is passed on. "lose" drops its response, "drop" drops the request,
   * `{status, code}` refuses it, and a function responds in place of the server.
   */
  rules = new Set()
  files = {}
  /** Whether workers may send the appends of several chats in one request. */
  allowsBatches = true

  async start() {
    this.url = await serveHttp((request, response) => {
      const file = this.files[request.url.split("?")[0]]
      if (!file) return this.handle(request, response).catch(() => response.destroy())
      response.writeHead(200, { "Content-Type": file.type, "Cache-Control": "max-age=3600" })
      response.end(file.text)
    })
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
    this.requests.filter(({ url }) => url.includes(path)).reduce((sum, { bytes }) => sum + bytes, 0)

  intercept = async (request, response) => {
    request.cut = () => response.destroy()
    this.open.add(request)
    response.on("close", () => this.open.delete(request))
    const faults = await Promise.all([...this.rules].map((rule) => rule(request)))
    if (faults.includes("drop")) return request.cut()
    if (!this.allowsBatches) delete request.headers["stream-batch"]
    request.headers["accept-encoding"] = "identity"
    const respond = faults.find((fault) => typeof fault === "function")
    if (respond) return (await respond(request, response), true)
    const refusal = faults.find((fault) => fault?.status)
    if (refusal) {
      response.writeHead(refusal.status, { "Content-Type": "application/problem+json" })
      return response.end(JSON.stringify(refusal))
    }
    return faults.includes("lose") && "lose"
  }
}
