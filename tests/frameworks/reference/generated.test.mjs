// Whatever the official client writes to the reference server and reads from it, it also reads from us.
// STREAMKEEPER_REFERENCE_CASES sets the number of programs, and STREAMKEEPER_SEED selects them.

import assert from "node:assert/strict"
import { test } from "node:test"
import { DurableStream, IdempotentProducer, stream } from "@durable-streams/client"
import * as fc from "fast-check"
import { IS_LONG, SEED } from "../../../sdk/js/test/kit/index.mjs"
import { programs } from "./programs.mjs"
import { ours, reference } from "./servers.mjs"

const CASES = Number(process.env.STREAMKEEPER_REFERENCE_CASES ?? (IS_LONG ? 2000 : 200))
const NO_RETRIES = { initialDelay: 10, maxDelay: 10, multiplier: 1, maxRetries: 0 }

/** The ways to write. `step` counts the writes of a program. */
const WRITERS = {
  async append(handle, { messages }) {
    for (const message of messages) await handle.append(message)
  },
  async concurrent(handle, { messages }) {
    await Promise.all(messages.map((message) => handle.append(message)))
  },
  async sequenced(handle, { messages, id }, step) {
    for (const [index, message] of messages.entries()) await handle.append(message, { seq: `${step}.${index}.${id}` })
  },
  async streamed(handle, { messages }) {
    const bytes = Buffer.from(messages[0])
    const middle = bytes.length >> 1
    await handle.appendStream(ReadableStream.from([bytes.subarray(0, middle), bytes.subarray(middle)]))
  },
  async producer(handle, { messages, id, maxBatchBytes }, step) {
    const errors = []
    const onError = (error) => errors.push(error)
    const producer = new IdempotentProducer(handle, id, { epoch: step, maxBatchBytes, onError })
    for (const [index, message] of messages.entries()) {
      producer.append(message)
      // Each server refuses a new epoch if its second batch overtakes the first.
      if (index === 0) await producer.flush()
    }
    await producer.flush()
    if (errors.length > 0) throw errors[0]
  },
}

/** Reads a stream to its end. */
async function read(response, kind) {
  const parts = []
  if (kind === "json") {
    for await (const message of response.jsonStream()) parts.push(withoutOffset(message))
    return parts
  }
  // `bodyStream` can drop the last part of a closed stream, on both servers.
  await new Promise((resolve, reject) => {
    response.closed.catch(reject)
    response.subscribeBytes(({ data, streamClosed }) => {
      parts.push(data)
      if (streamClosed) resolve()
    })
  })
  return Buffer.concat(parts).toString("latin1")
}

/** Each server adds its own offsets to the messages of the State Protocol. */
function withoutOffset(message) {
  if (/^\d{16}_\d{16}$/.test(message?.headers?.offset)) message.headers.offset = "OFFSET"
  return message
}

/** Runs a program while readers follow it in these modes. Returns the final content, and what each reader received. */
async function run(base, program, liveModes) {
  const { kind, name, contentType, repeatsContentType, params, expiry, first, writes, last } = program
  const abort = new AbortController()
  const options = { url: `${base}/${name}`, params, signal: abort.signal, backoffOptions: NO_RETRIES }
  const headers = repeatsContentType && contentType ? { "Content-Type": contentType } : {}
  const handle = await DurableStream.create({ ...options, ...expiry, contentType, headers, body: first })

  async function write() {
    for (const [step, each] of writes.entries()) await WRITERS[each.how](handle, each, step)
    await handle.close({ body: last })
    return read(await stream({ ...options, live: false }), kind)
  }
  // The client's first request is never live, so it must precede the writes.
  const responses = await Promise.all(liveModes.map((live) => stream({ ...options, live })))
  const readers = responses.map((response) => read(response, kind))
  try {
    const received = await Promise.all([write(), ...readers])
    await handle.delete()
    return received
  } finally {
    abort.abort()
  }
}

/** Replaces the halves of surrogate pairs in a value, and in the names of its members. */
function wellFormed(value) {
  if (typeof value === "string") return value.toWellFormed()
  if (Array.isArray(value)) return value.map(wellFormed)
  return value && typeof value === "object" ? Object.fromEntries(wellFormed(Object.entries(value))) : value
}

test("the official client reads from us what it reads from the reference server", async (t) => {
  let count = 0
  const property = fc.asyncProperty(programs, async (program) => {
    count += 1
    const [expected] = await run(`${reference}/${count}`, program, []).then(wellFormed, () => [])
    // A program that fails on the reference does not count as a case.
    fc.pre(expected !== undefined)
    const [catchUp, longPoll, sse] = await run(`${ours}/${count}`, program, ["long-poll", "sse"])
    assert.deepEqual(catchUp, expected)
    assert.deepEqual(longPoll, expected)
    // An event cannot carry CR, and CR LF becomes two line endings if two events divide it.
    const hasReturn = program.kind === "text" && expected.includes("\r")
    if (hasReturn) assert.deepEqual(sse.split(/[\r\n]+/), expected.split(/[\r\n]+/))
    else assert.deepEqual(sse, expected)
  })
  await fc.assert(property, { numRuns: CASES, seed: SEED, timeout: 60_000, includeErrorInReport: true })
  t.diagnostic(`${CASES} of ${count} programs worked on the reference`)
  assert.ok(count < CASES * 1.25)
})
