// Shared by the tests of frameworks.

import { after } from "node:test"
import { Readable } from "node:stream"
import { serveHttp } from "../../sdk/js/test/kit/index.mjs"

/** Serves a function from a `Request` and its URL to a `Response` until the tests end. Returns the origin. */
export async function serve(route) {
  async function handle(incoming, outgoing) {
    const { method, headers } = incoming
    const body = method === "POST" ? { body: Readable.toWeb(incoming), duplex: "half" } : {}
    const request = new Request(`http://${headers.host}${incoming.url}`, { method, headers, ...body })
    const response = await route(request, new URL(request.url))
    outgoing.writeHead(response.status, Object.fromEntries(response.headers))
    if (response.body)
      Readable.fromWeb(response.body)
        .on("error", () => outgoing.destroy())
        .pipe(outgoing)
    else outgoing.end()
  }
  return serveHttp(handle, { after })
}

/** The text of a message, as the AI SDK and TanStack AI represent it. */
export const textOf = ({ parts }) => parts.map((part) => part.text ?? part.content ?? "").join("")

/** The last message of a stream, or the first one whose text is longer than `length`. */
export async function lastMessage(messages, length = Infinity) {
  let last
  for await (last of messages) if (textOf(last).length > length) break
  return last
}
