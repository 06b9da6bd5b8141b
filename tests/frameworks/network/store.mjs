// The part of the server that answers need, in memory. The real server has a real clock.
// sdk/suite tests the same packages against it.

import { sleep } from "./clock.mjs"

/** The ids of killed workers. They reach the server no more. */
export const killed = new Set()

const streams = new Map()
let created = 0

const digits = (number, length = 16) => String(number).padStart(length, "0")
const tailOf = (stream) => `${digits(stream.number)}_${digits(stream.data.length)}`

function reply(status, stream, body = "") {
  const headers = {
    "content-type": stream.type,
    "stream-incarnation": digits(stream.number, 32),
    "stream-next-offset": tailOf(stream),
    "stream-up-to-date": "true",
    ...(stream.isClosed && { "stream-closed": "true" }),
  }
  return { status, headers, body: Buffer.from(body) }
}

function problem(status, code, more) {
  const headers = { "stream-server": "streamkeeper", ...more }
  return { status, headers, body: Buffer.from(JSON.stringify({ code })) }
}

function wake(stream) {
  for (const resolve of stream.waiting.splice(0)) resolve()
}

function append(stream, headers, body) {
  const epoch = Number(headers["producer-epoch"] ?? stream.epoch)
  if (epoch < stream.epoch) return problem(403, "stale_epoch", { "producer-epoch": String(stream.epoch) })
  if (stream.isClosed) return reply(409, stream, '{"code":"stream_closed"}')
  if ((headers["if-match"] ?? tailOf(stream)) !== tailOf(stream)) return problem(412, "precondition_failed")
  stream.epoch = epoch
  stream.data = Buffer.concat([stream.data, body])
  stream.isClosed = headers["stream-closed"] === "true"
  wake(stream)
  return reply(200, stream)
}

async function read(name, stream, query) {
  if (query.get("live") === "sse") return problem(400, "invalid_live")
  const [number, start] = query.get("offset") === "-1" ? [stream.number, 0] : query.get("offset").split("_").map(Number)
  if (number !== stream.number) return problem(410, "offset_stale")
  if (query.has("live") && start === stream.data.length && !stream.isClosed)
    await Promise.race([sleep(1000 * query.get("timeout")), new Promise((resolve) => stream.waiting.push(resolve))])
  const hasData = start < stream.data.length
  if (!hasData && streams.get(name) !== stream) return problem(404, "stream_not_found")
  return reply(200, stream, stream.data.subarray(start))
}

/** Resolves with `status`, `headers` and `body`, or with nothing for a killed worker. */
export async function request(method, url, givenHeaders, body) {
  const headers = Object.fromEntries(Object.entries(givenHeaders).map(([name, value]) => [name.toLowerCase(), value]))
  if (killed.has(headers["x-worker"])) return undefined
  const [name, query] = url.split("?")
  const stream = streams.get(name)
  if (method === "PUT") {
    if (stream) return problem(412, "precondition_failed")
    streams.set(name, { number: ++created, type: headers["content-type"], data: body, epoch: 0, waiting: [] })
    return reply(201, streams.get(name))
  }
  if (!stream) return problem(404, "stream_not_found")
  if (Number(headers["stream-incarnation"] ?? stream.number) !== stream.number)
    return problem(412, "incarnation_mismatch")
  if (method === "POST") return append(stream, headers, body)
  if (method === "GET") return read(name, stream, new URLSearchParams(query))
  if (method === "HEAD") return reply(200, stream)
  streams.delete(name)
  wake(stream)
  return reply(204, stream)
}

/** The same as `fetch`, for the npm package. */
export async function storeFetch(url, { method, headers, body = "" }) {
  const response = await request(method, url, headers, Buffer.from(body))
  if (!response) throw new TypeError("fetch failed")
  const pieces = [{ value: response.body }, { done: true }]
  const reader = { read: async () => pieces.shift() }
  return {
    status: response.status,
    headers: new Map(Object.entries(response.headers)),
    body: { getReader: () => reader },
  }
}
