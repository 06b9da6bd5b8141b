// Idempotency keys, and the servers that honour them. Any other server ignores a key, and would store
// each repeat, so it must receive no data.

import { nameOf, type Stream } from "../../core/credentials.ts"
import { creation } from "../../core/incarnation.ts"
import type { Link } from "./link.ts"
import { isHeaderValue } from "./open.ts"

export interface StreamSettings {
  contentType: string
  ttl?: number
}

const MAX_KEY_CHARACTERS = 256

/** The time for which an announcement counts. A server can be rolled back to an older release. */
const REMEMBER_MS = 60_000
const MAX_SERVERS = 1000

const NO_KEYS =
  "`key` needs a server that lists `idempotency-key` in Stream-Extensions, so the message was not " +
  "sent. Upgrade the server, or each node of the cluster, to Streamkeeper 0.4.0 or later"

/** Throws a `TypeError`. A missing id must not turn the protection off, or become a shared key. */
export function keyOf(given: unknown) {
  const key = Number.isSafeInteger(given) || typeof given === "bigint" ? `${given}` : given
  if (typeof key === "string" && isHeaderValue(key) && key.length <= MAX_KEY_CHARACTERS) return key
  if (key === undefined || key === null || key === "")
    throw new TypeError(
      `\`key\` is ${key === "" ? "empty" : key}. Pass the message's id, or omit the option`,
    )
  throw new TypeError(
    "`key` must be a safe integer, or 1 to 256 printable ASCII characters without spaces at its ends",
  )
}

/** When each server has announced keys. An application's `fetch` may lead a URL anywhere. */
const announcementsByFetch: WeakMap<object, Map<string, number>> = new WeakMap()

function announcementsOf({ fetch }: Stream) {
  const route = fetch ?? announcementsByFetch
  const announcements = announcementsByFetch.get(route) ?? new Map<string, number>()
  announcementsByFetch.set(route, announcements)
  return announcements
}

/** One origin may lead to several servers. Without the usual base path, only the stream is certain. */
function serverOf(stream: Stream) {
  const url = nameOf(stream)
  return /^.*?\/v1\/stream\//.exec(url)?.[0] ?? url
}

/** Throws unless the server honours keys. It may create the stream to find that out. */
export async function checkKeySupport(link: Link, settings: StreamSettings) {
  const announcements = announcementsOf(link.stream)
  const server = serverOf(link.stream)
  // By the wall clock, because the monotonic one stops while a serverless function is frozen.
  if (Math.abs(Date.now() - (announcements.get(server) ?? -Infinity)) < REMEMBER_MS) return
  const { headers } = await askForExtensions(link, settings)
  const extensions = headers.get("stream-extensions")?.split(/\s*,\s*/)
  if (!extensions?.includes("idempotency-key")) throw link.failure("refused", NO_KEYS)
  if (announcements.size >= MAX_SERVERS) announcements.clear()
  announcements.set(server, Date.now())
}

/** OPTIONS needs no grant, but comes last, because many proxies answer it themselves. */
async function askForExtensions(link: Link, settings: StreamSettings) {
  let reply = await link.request({ method: "HEAD", accept: [401, 403, 404] })
  if (reply.status === 404) reply = await createStream(link, settings)
  if (reply.ok) return reply
  const isDenied = reply.status === 401 || reply.status === 403
  return link.request({ method: isDenied ? "OPTIONS" : "HEAD" })
}

/** Creates the stream, unless it exists. Only a POST takes a key, so this request has no data. */
export const createStream = (link: Link, settings: StreamSettings) =>
  link.request(creation(settings))
