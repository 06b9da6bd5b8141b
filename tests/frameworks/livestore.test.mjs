// The sync provider `examples/livestore`, used as LiveStore uses it. Its type check is part of the test.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { createRequire } from "node:module"
import { join } from "node:path"
import { after, before, test } from "node:test"
import { pathToFileURL } from "node:url"
import { DurableStreamTestServer } from "streamkeeper"
import { freePort } from "../../sdk/js/test/kit/index.mjs"

const example = join(import.meta.dirname, "../../examples/livestore")
const { resolve } = createRequire(join(example, "package.json"))

execFileSync(process.execPath, ["node_modules/typescript/bin/tsc"], { cwd: example, stdio: "inherit" })
const { makeSyncBackend } = await import(pathToFileURL(join(example, "dist/provider.js")))
const effect = await import(pathToFileURL(resolve("@livestore/utils/effect")))
const { Effect, Exit, Option, Scope, Stream, SubscriptionRef } = effect
const { FetchHttpClient, HttpClient, HttpClientError, HttpClientResponse } = effect

// With port 0, each start would pick another one.
const port = await freePort()
const server = new DurableStreamTestServer({ port })
const url = `http://127.0.0.1:${port}/v1/stream/stores`
const scope = Effect.runSync(Scope.make())

before(() => server.start())
after(async () => {
  await Effect.runPromise(Scope.close(scope, Exit.void))
  await server.stop()
})

/** A client of a store. `transform` changes what happens to its requests. */
function connect(storeId, transform = (response) => response) {
  return makeSyncBackend({ url })({ storeId, clientId: "client", payload: undefined }).pipe(
    Effect.updateService(HttpClient.HttpClient, HttpClient.transform(transform)),
    Effect.provide(FetchHttpClient.layer),
    Scope.provide(scope),
    Effect.runPromise,
  )
}

/** Events `first` to `last` of one client. */
const events = (first, last, clientId = "a") =>
  Array.from({ length: last - first + 1 }, (_, index) => {
    const seqNum = first + index
    return { name: "added", args: { text: `${seqNum} ü` }, seqNum, parentSeqNum: seqNum - 1, clientId, sessionId: "s" }
  })

const push = (backend, batch) => Effect.runPromise(Effect.result(backend.push(batch)))
const pushed = async (backend, batch) => assert.equal((await push(backend, batch))._tag, "Success")
const failure = (result) => (assert.equal(result._tag, "Failure"), result.failure)
const isConnected = (backend) => Effect.runPromise(SubscriptionRef.get(backend.isConnected))

/** All pages of a pull. */
const pull = (backend, cursor = Option.none()) => Effect.runPromise(Stream.runCollect(backend.pull(cursor)))
const pulled = async (backend, cursor) =>
  (await pull(backend, cursor)).flatMap(({ batch }) => batch.map((_) => _.eventEncoded))

/** Follows a store. `events` resolves to the first `count` events. */
function follow(backend, count, cursor = Option.none()) {
  const pages = backend.pull(cursor, { live: true })
  const events = pages.pipe(
    Stream.flatMap(({ batch }) => Stream.fromIterable(batch)),
    Stream.take(count),
    Stream.runCollect,
  )
  return Effect.runPromise(Effect.map(events, (all) => all.map((_) => _.eventEncoded)))
}
const cursorOf = ({ eventEncoded, metadata }) => Option.some({ eventSequenceNumber: eventEncoded.seqNum, metadata })

test("a client gets the events after its cursor", async () => {
  const backend = await connect("cursor")
  assert.deepEqual(await pull(backend), [{ batch: [], pageInfo: { _tag: "NoMore" } }])
  await pushed(backend, events(1, 3))
  await pushed(backend, events(4, 4))
  const [{ batch, pageInfo }] = await pull(backend)
  assert.deepEqual(
    batch.map((_) => _.eventEncoded),
    events(1, 4),
  )
  assert.deepEqual(pageInfo, { _tag: "NoMore" })
  for (const [index, event] of batch.entries()) {
    assert.deepEqual(await pulled(backend, cursorOf(event)), events(index + 2, 4))
    const withoutMetadata = { ...event, metadata: Option.none() }
    assert.deepEqual(await pulled(backend, cursorOf(withoutMetadata)), events(index + 2, 4))
  }
})

test("events are stored and read in the form that the provider for LiveStore 0.4 wrote", async () => {
  const stored = [
    '{"name":"added","args":{"text":"ü"},"seqNum":1,"parentSeqNum":0,"clientId":"a","sessionId":"s"}',
    '{"name":"added","args":null,"seqNum":2,"parentSeqNum":1,"clientId":"a","sessionId":"s"}',
    '{"name":"added","seqNum":3,"parentSeqNum":2,"clientId":"a","sessionId":"s"}',
  ]
  const body = `[${stored}]`
  const args = [{ text: "ü" }, null, undefined]
  const batch = events(1, 3).map((event, index) => ({ ...event, args: args[index] }))

  await fetch(`${url}/earlier`, { method: "PUT", headers: { "content-type": "application/json" }, body })
  const backend = await connect("earlier")
  assert.deepEqual(await pulled(backend), batch)
  await pushed(backend, [...batch, ...events(4, 4)])
  assert.deepEqual(await pulled(backend), [...batch, ...events(4, 4)])

  await pushed(await connect("current"), batch)
  assert.equal(await (await fetch(`${url}/current?offset=-1`)).text(), body)
})

test("an event with half of a surrogate pair is read back exactly, and stored once", async () => {
  const backend = await connect("halves")
  const batch = events(1, 2).map((event) => ({ ...event, args: { "\ude00": "x😀".slice(0, event.seqNum + 1) } }))
  await pushed(backend, batch)
  assert.deepEqual(await pulled(backend), batch)
  await pushed(await connect("halves"), batch)
  assert.deepEqual(await pulled(backend), batch)
})

test("of two clients with the same parent, one is told that the server is ahead", async () => {
  const [one, other] = [await connect("conflict"), await connect("conflict")]
  await pushed(one, events(1, 2))
  const error = failure(await push(other, events(1, 1, "b")))
  assert.deepEqual([error._tag, error.minimumExpectedNum, error.providedNum], ["ServerAheadError", 3, 1])
  await pushed(other, events(3, 3, "b"))
  const results = await Promise.all(
    [one, other].map((backend, index) => push(backend, events(4, 5, `client ${index}`))),
  )
  assert.deepEqual(results.map((_) => _._tag).sort(), ["Failure", "Success"])
  const winner = results.findIndex((_) => _._tag === "Success")
  assert.equal(failure(results[1 - winner])._tag, "ServerAheadError")
  assert.deepEqual(await pulled(one), [...events(1, 2), ...events(3, 3, "b"), ...events(4, 5, `client ${winner}`)])
})

test("events are stored once if the response to their push is lost", async () => {
  let lost = 0
  let meanwhile = () => {}
  const backend = await connect("lost", (response, request) => {
    if (request.method !== "POST" || lost === 0) return response
    lost--
    const error = new HttpClientError.HttpClientError({ reason: new HttpClientError.TransportError({ request }) })
    return response.pipe(
      Effect.tap(() => Effect.promise(async () => meanwhile())),
      Effect.andThen(Effect.fail(error)),
    )
  })
  const other = await connect("lost")
  lost = 1
  await pushed(backend, events(1, 3))
  assert.equal(lost, 0)

  // Another client has appended before the push is tried again.
  lost = 1
  meanwhile = () => pushed(other, events(5, 5, "b"))
  await pushed(backend, events(4, 4))
  assert.deepEqual(await pulled(other), [...events(1, 4), ...events(5, 5, "b")])

  // LiveStore pushes again after a restart, together with newer events.
  await pushed(other, events(6, 7))
  await pushed(await connect("lost"), events(6, 9))
  await pushed(await connect("lost"), events(6, 9))
  assert.deepEqual(await pulled(other), [...events(1, 4), ...events(5, 5, "b"), ...events(6, 9)])
  const changed = [...events(6, 8), { ...events(9, 9)[0], args: { text: "another" } }]
  assert.equal(failure(await push(await connect("lost"), changed))._tag, "ServerAheadError")
})

test("a live pull survives a restart of the server", async () => {
  const [reader, writer] = [await connect("restart"), await connect("restart")]
  await pushed(writer, events(1, 2))
  const all = follow(reader, 4)
  await pushed(writer, events(3, 3))
  await server.stop()
  const error = failure(await Effect.runPromise(Effect.result(writer.ping)))
  assert.equal(error._tag, "IsOfflineError")
  assert.equal(await isConnected(writer), false)
  const push = pushed(writer, events(4, 4))
  await server.start()
  await push
  assert.equal(await isConnected(writer), true)
  assert.deepEqual(await all, events(1, 4))
})

test("a batch that is too large for one request is stored whole", async () => {
  const backend = await connect("large")
  const batch = events(1, 5).map((event) => ({ ...event, args: { text: "x".repeat(5 << 20) } }))
  await pushed(backend, batch)
  assert.deepEqual(await pulled(backend), batch)
  const tooLarge = { ...events(6, 6)[0], args: { text: "x".repeat(17 << 20) } }
  const error = failure(await push(backend, [tooLarge]))
  assert.deepEqual([error._tag, error.payload], ["UnknownError", { status: 413, code: "body_too_large" }])
})

test("a client notices that the stream was replaced", async () => {
  const backend = await connect("replaced")
  await pushed(backend, events(1, 2))
  const [{ batch }] = await pull(backend)
  const error = (options) => Effect.runPromise(Effect.flip(Stream.runDrain(backend.pull(cursorOf(batch[1]), options))))
  const whileFollowing = error({ live: true })
  await fetch(`${url}/replaced`, { method: "DELETE" })
  assert.equal((await whileFollowing)._tag, "BackendIdMismatchError")
  assert.equal((await error())._tag, "BackendIdMismatchError")
  assert.equal(failure(await push(backend, events(3, 3)))._tag, "UnknownError")
  assert.deepEqual(await pulled(backend), [])
  await pushed(backend, events(1, 1))
})

test("other data in the stream is an error, and its end ends a live pull", async () => {
  const backend = await connect("data")
  await pushed(backend, events(1, 1))
  await fetch(`${url}/data`, { method: "POST", headers: { "stream-closed": "true" } })
  assert.deepEqual(await follow(backend, 2), events(1, 1))
  assert.equal(failure(await push(backend, events(2, 2))).payload.code, "stream_closed")
  await fetch(`${url}/other`, {
    method: "PUT",
    headers: { "content-type": "application/json" },
    body: '{"name":"added"}',
  })
  const error = await Effect.runPromise(Effect.flip(Stream.runDrain((await connect("other")).pull(Option.none()))))
  assert.deepEqual([error._tag, error.note], ["UnknownError", `${url}/other has data other than events`])
})

test("an invalid URL is an error, and not a reason to try again", async () => {
  const backend = await connect("invalid", (_, request) => {
    const reason = new HttpClientError.InvalidUrlError({ request })
    return Effect.fail(new HttpClientError.HttpClientError({ reason }))
  })
  assert.equal(failure(await push(backend, events(1, 1)))._tag, "UnknownError")
})

test("a request is repeated if the server is overloaded, but not if the stream is full", async () => {
  let requests = 0
  const answers = [503, 429]
  const backend = await connect("full", (response, request) => {
    requests++
    const status = answers.pop()
    return status ? Effect.succeed(HttpClientResponse.fromWeb(request, new Response("later", { status }))) : response
  })
  const headers = { "content-type": "application/json", "stream-max-bytes": "200" }
  await fetch(`${url}/full`, { method: "PUT", headers })
  await pushed(backend, events(1, 1))
  assert.deepEqual([answers, requests], [[], 4])
  const { payload } = failure(await push(backend, events(2, 3)))
  assert.deepEqual([payload, requests], [{ status: 507, code: "stream_limit_reached" }, 5])
  assert.equal(await isConnected(backend), true)
})
