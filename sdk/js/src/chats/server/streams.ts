// Finds streams by the server's listing, which needs the grant `list`.

import type { Stream } from "../../core/credentials.ts"
import { Failure, hasProblem, hasStatus } from "../../core/failure.ts"
import { request } from "../../core/request.ts"

type Listing = { prefix: string; streams: { name: string }[]; next?: string }

/** The names below a stream, relative to it. */
export async function namesBelow(parent: Stream) {
  const folder = { ...parent, url: `${parent.url}/` }
  const names: string[] = []
  for (let after; ;) {
    const page = await readPage(folder, after)
    for (const { name } of page.streams) names.push(name)
    if (page.next === undefined) return names
    after = page.next
  }
}

/** Whether the key may not list a folder, or the server has no listing. */
export const isListingRefused = (error: unknown): error is Failure =>
  hasStatus(error, 403) || hasProblem(error, "not_found")

/**
 * Without its query, the request would read the stream with the folder's name, or repeat a page.
 */
async function readPage(folder: Stream, after: string | undefined) {
  const query = { list: "true", limit: "1000", ...(after && { after }) }
  const init = { method: "GET", query, result: "streams", accept: [404, 410] }
  const reply = await request(folder, init)
  const page = reply.json() as Listing | undefined
  const isList = page?.prefix === "" && !reply.headers.has("stream-next-offset")
  if (isList && (after === undefined || page.next !== after)) return page
  throw new Failure(
    "refused",
    `GET ${folder.url}: the response is not the list of this folder. ` +
      "Check that each proxy forwards the query unchanged",
  )
}
