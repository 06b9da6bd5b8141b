// A sync provider for LiveStore. The events of each store are one JSON stream of a Streamkeeper server.

import { BackendIdMismatchError, IsOfflineError, ServerAheadError, SyncBackend, UnknownError } from "@livestore/common"
import { EventSequenceNumber, LiveStoreEvent } from "@livestore/common/schema"
import { Effect, HttpClient, HttpClientRequest, Option, Schedule, Schema } from "@livestore/utils/effect"
import { Stream, SubscriptionRef } from "@livestore/utils/effect"

export interface Options {
  /** URL below which each store has its stream, for example `http://localhost:4437/v1/stream/stores`. */
  url: string
  /** Returns headers for a request, for example `Authorization`. Gets the `syncPayload` of the store. */
  headers?: (payload: Schema.Json | undefined) => Record<string, string>
}

/** Metadata of an event. A read from `offset` returns all later events, and possibly some earlier ones. */
export type Position = { readonly offset: string }

type Event = LiveStoreEvent.Global.Encoded
type Batch = ReadonlyArray<Event>
type Request = HttpClientRequest.HttpClientRequest
type PushError = IsOfflineError | BackendIdMismatchError | ServerAheadError | UnknownError

/** Longer than a long-poll, so that only dead connections are given up. */
const REQUEST_TIMEOUT = "60 seconds"
const LONG_POLL = { live: "long-poll", timeout: "30" }
const PAGE_BYTES = "1048576"
/** A batch whose parent is further behind is a conflict without a look at the stored events. */
const MAX_COMPARED = 1000

/** 12 retries in about 25 seconds, which is longer than a restart of the server. */
const retries = Schedule.min([Schedule.exponential("100 millis"), Schedule.spaced("3 seconds")]).pipe(
  Schedule.jittered,
  Schedule.upTo({ times: 12 }),
)

/** JSON omits `args` if it is `undefined`, but the schema of LiveStore requires the key. */
const StoredEvent = Schema.Struct({
  ...LiveStoreEvent.Global.Encoded.fields,
  args: Schema.Any.pipe(Schema.withDecodingDefaultKey(Effect.undefined)),
  exactArgs: Schema.optionalKey(Schema.fromJsonString(Schema.Any)),
})
const Events = Schema.fromJsonString(Schema.Array(StoredEvent))

/**
 * The server replaces half of a surrogate pair. LiveStore would not recognize the changed event, and push it again
 * endlessly. So such arguments are also stored as a string of JSON, in which the half is only an escape.
 */
const toStored = (event: Event) => {
  const exactArgs = JSON.stringify(event.args ?? null)
  return /\\ud[89a-f]/.test(exactArgs) ? { ...event, exactArgs } : event
}
const fromStored = ({ exactArgs, ...event }: typeof StoredEvent.Type): Event => ({ ...event, args: exactArgs ?? event.args })

const Problem = Schema.fromJsonString(Schema.Struct({ code: Schema.String }))

/** Whether a later request may succeed. 507 is excluded: the stream or the disk is full. */
const isTemporary = (status: number) => status === 408 || status === 429 || (status >= 500 && status !== 507)

const isSame = (stored: Event, pushed: Event | undefined) => {
  const { toClientEncoded } = LiveStoreEvent.Global
  return pushed !== undefined && LiveStoreEvent.Client.isEqualEncoded(toClientEncoded(stored), toClientEncoded(pushed))
}

export const makeSyncBackend =
  ({ url, headers }: Options): SyncBackend.SyncBackendConstructor<Position> =>
  ({ storeId, payload }) =>
    Effect.gen(function* () {
      const client = yield* HttpClient.HttpClient
      const stream = `${url}/${encodeURIComponent(storeId)}`
      const isConnected = yield* SubscriptionRef.make(false)
      const setConnected = (value: boolean) =>
        SubscriptionRef.updateSome(isConnected, (old) => (old === value ? Option.none() : Option.some(value)))

      /** Sends a request once. Temporary failures are `IsOfflineError`. */
      const send = (request: Request) =>
        Effect.gen(function* () {
          const response = yield* client.execute(HttpClientRequest.setHeaders(request, headers?.(payload) ?? {}))
          return {
            status: response.status,
            body: yield* response.text,
            next: response.headers["stream-next-offset"] ?? "",
            isUpToDate: response.headers["stream-up-to-date"] === "true",
            isClosed: response.headers["stream-closed"] === "true",
          }
        }).pipe(
          Effect.timeout(REQUEST_TIMEOUT),
          Effect.mapError((cause) => {
            const reason = cause._tag === "HttpClientError" ? cause.reason._tag : undefined
            const isInvalid = reason === "InvalidUrlError" || reason === "EncodeError"
            return isInvalid ? new UnknownError({ cause }) : new IsOfflineError({ cause })
          }),
          Effect.filterOrFail(
            ({ status }) => !isTemporary(status),
            ({ status, body }) => new IsOfflineError({ cause: new Error(`status ${status}: ${body}`) }),
          ),
        )

      /** Sends a request, and creates the stream if it does not exist. 412 is not an error: `append` handles it. */
      const attempt = (request: Request) =>
        Effect.gen(function* () {
          let response = yield* send(request)
          if (response.status === 404) {
            const created = yield* send(HttpClientRequest.put(stream, { headers: { "content-type": "application/json" } }))
            response = created.status < 300 ? yield* send(request) : created
          }
          const { status, body } = response
          if (status < 300 || status === 412) return response
          const code = Option.getOrUndefined(Schema.decodeOption(Problem)(body))?.code
          return yield* new UnknownError({ cause: new Error(`status ${status}: ${body}`), payload: { status, code } })
        }).pipe(
          Effect.tap(() => setConnected(true)),
          Effect.tapErrorTag("IsOfflineError", () => setConnected(false)),
        )

      const exchange = (request: Request) =>
        Effect.retry(attempt(request), { schedule: retries, while: ({ _tag }) => _tag === "IsOfflineError" })

      /** Reads one page. A long-poll waits until there are events or the stream is closed. */
      const read = (offset: string, parameters: Record<string, string> = {}) =>
        exchange(HttpClientRequest.get(stream, { urlParams: { offset, ...parameters } })).pipe(
          Effect.repeat({ until: ({ status, isClosed }) => status !== 204 || isClosed }),
          Effect.bind("events", ({ body }) => Effect.map(Schema.decodeEffect(Events)(body || "[]"), (all) => all.map(fromStored))),
          Effect.mapError((cause) => {
            if (cause._tag === "SchemaError") return new UnknownError({ cause, note: `${stream} has data other than events` })
            if (cause._tag !== "UnknownError" || cause.payload?.code !== "offset_stale") return cause
            // The stream was deleted and created again, without the events that this client has.
            return new BackendIdMismatchError({ expected: "an offset of the current stream", received: offset })
          }),
        )

      /** Returns the end of the stream, and the events of a batch that are not stored yet. Fails if others are in their place. */
      const compare = (batch: Batch, { seqNum: first, parentSeqNum: parent }: Event) =>
        Effect.gen(function* () {
          const { events, next } = yield* read("now-1")
          const end = { offset: next, seqNum: events.at(-1)?.seqNum ?? 0 }
          const ahead = end.seqNum - parent
          if (ahead < 0) return yield* new UnknownError({ cause: new Error(`${stream} does not have event ${parent}`) })
          if (ahead === 0) return { end, rest: batch }
          // These events may be those of an earlier push whose response was lost.
          const page = ahead > MAX_COMPARED ? { events: [] } : yield* read(`${next}-${ahead}`)
          const newer = page.events.filter(({ seqNum }) => seqNum > parent)
          const areSame = newer.slice(0, batch.length).every((event, index) => isSame(event, batch[index]))
          if (newer.length > 0 && areSame) return { end, rest: batch.slice(newer.length) }
          const minimumExpectedNum = EventSequenceNumber.Global.make(end.seqNum + 1)
          return yield* new ServerAheadError({ minimumExpectedNum, providedNum: first })
        })

      /** The end of the stream after the last append. Other clients may have moved it. */
      let tail: { offset: string; seqNum: number } | undefined

      const append = (batch: Batch) =>
        Effect.gen(function* () {
          let end = tail
          let rest = batch
          for (let round = 0; round < 6; round++) {
            const first = rest[0]
            if (first === undefined) return
            if (end?.seqNum !== first.parentSeqNum) {
              ;({ end, rest } = yield* compare(rest, first))
              continue
            }
            const request = HttpClientRequest.post(stream, { headers: { "if-match": end.offset } })
            const body = JSON.stringify(rest.map(toStored))
            const { status, next } = yield* exchange(HttpClientRequest.bodyText(request, body, "application/json"))
            if (status !== 412) {
              tail = { offset: next, seqNum: rest.at(-1)!.seqNum }
              return
            }
            // Another client has appended, or this request was stored and its first response was lost.
            end = undefined
          }
          return yield* new UnknownError({ cause: new Error(`${stream} has changed before each attempt to append`) })
        })

      /** Pushes a batch, in halves if it is too large for one request. */
      const push = (batch: Batch): Effect.Effect<void, PushError> =>
        Effect.catchIf(
          append(batch),
          (error) => error._tag === "UnknownError" && error.payload?.status === 413 && batch.length > 1,
          () => Effect.andThen(push(batch.slice(0, batch.length / 2)), push(batch.slice(batch.length / 2))),
        )

      const pull: SyncBackend.SyncBackend<Position>["pull"] = (cursor, options) => {
        const after = Option.match(cursor, { onNone: () => 0, onSome: (_) => _.eventSequenceNumber })
        const start = Option.match(Option.flatMap(cursor, (_) => _.metadata), { onNone: () => "-1", onSome: (_) => _.offset })
        return Stream.paginate({ offset: start, isLive: false }, ({ offset, isLive }) =>
          Effect.map(read(offset, { "page-size": PAGE_BYTES, ...(isLive ? LONG_POLL : {}) }), (page) => {
            const { events, next, isUpToDate, isClosed } = page
            const batch = events.map((eventEncoded, index) => ({
              eventEncoded,
              metadata: Option.some({ offset: index === events.length - 1 ? next : offset }),
            }))
            const item: SyncBackend.PullResItem<Position> = {
              batch: batch.filter(({ eventEncoded }) => eventEncoded.seqNum > after),
              pageInfo: isUpToDate ? SyncBackend.pageInfoNoMore : SyncBackend.pageInfoMoreUnknown,
            }
            const isLast = isUpToDate && (options?.live !== true || isClosed)
            return [[item], isLast ? Option.none() : Option.some({ offset: next, isLive: isUpToDate })]
          }),
        )
      }

      const ping = Effect.asVoid(attempt(HttpClientRequest.head(stream)))
      // LiveStore pushes only while `isConnected`, so a push cannot notice that the server is back.
      const isOffline = Effect.map(SubscriptionRef.get(isConnected), (value) => !value)
      yield* Effect.when(ping, isOffline).pipe(
        Effect.ignore,
        Effect.schedule(Schedule.spaced("5 seconds")),
        Effect.forkScoped,
      )

      const metadata = { name: "streamkeeper", description: "Keeps the events of each store in a stream", url }
      const supports = { pullPageInfoKnown: false, pullLive: true }
      return SyncBackend.of<Position>({ connect: ping, ping, isConnected, push, pull, metadata, supports })
    })
