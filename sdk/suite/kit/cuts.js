// The browser function on a network that breaks.

import { resumableFetch } from "streamkeeper/answers/client"

const ONLY_LAST_EVENT = /^(?::.*\n|\n)*: streamkeeper \w+\n/

/**
 * A `fetch` whose bodies break. `cutAt` receives the bytes of a body so far, the number of the
 * connection and its headers. It returns how many bytes arrive, or nothing to let the connection
 * live.
 *
 * @param {(bytes: Buffer, connection: number, headers: Headers) => number | undefined} cutAt
 * @returns {typeof fetch}
 */
export function breaking(cutAt) {
  let connections = 0
  return async (input, init) => {
    const response = await fetch(input, init)
    const connection = connections++
    /** @param {AsyncIterable<Uint8Array>} body */
    async function* pieces(body) {
      let bytes = Buffer.alloc(0)
      for await (const piece of body) {
        const start = bytes.length
        bytes = Buffer.concat([bytes, piece])
        const cut = cutAt(bytes, connection, response.headers)
        yield bytes.subarray(start, cut)
        if (cut !== undefined) throw new TypeError("network error")
      }
    }
    if (!response.body || !response.ok) return response
    return new Response(Object(ReadableStream).from(pieces(response.body)), response)
  }
}

/**
 * The browser function for a chat. Its first connection breaks after one to three events, and each
 * later one after its first event, at the end of that event or inside the next one.
 *
 * @param {() => string} resumeUrl
 * @param {(below: number) => number} random
 */
export function cutAtEachEvent(resumeUrl, random) {
  const firstEvents = 1 + random(3)
  const send = breaking((bytes, connection, headers) => {
    const text = bytes.toString("latin1")
    // A question that ends before it has a stream has no position from which to continue.
    if (!headers.has("streamkeeper-answer") && ONLY_LAST_EVENT.test(text)) return undefined
    const events = [...text.matchAll(/^data: .*\n(?:.+\n)*\n/gm)]
    const event = events[connection ? 0 : firstEvents - 1]
    return event && event.index + event[0].length + random(3)
  })
  return resumableFetch("", { fetch: (url, init) => send(url || resumeUrl(), init) })
}
