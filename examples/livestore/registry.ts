// Replaces `tests/sync-provider/src/providers/registry.ts` of LiveStore, so that its provider tests run with this provider only.
// To be offline, the tests stop the server.

import { UnknownError } from "@livestore/common"
import { Effect, Layer } from "@livestore/utils/effect"
import { DurableStreamTestServer } from "streamkeeper"
import { SyncProviderImpl } from "../types.ts"
import { makeSyncBackend } from "./provider.ts"

const port = Number(process.env.PORT ?? 4437)

const layer = Effect.gen(function* () {
  const server = new DurableStreamTestServer({ port })
  const stop = Effect.promise(() => server.stop())
  const start = Effect.asVoid(Effect.promise(() => server.start()))
  yield* Effect.acquireRelease(start, () => stop)
  return {
    makeProvider: makeSyncBackend({ url: `http://127.0.0.1:${port}/v1/stream/stores` }),
    turnBackendOffline: stop,
    turnBackendOnline: start,
    providerSpecific: {},
  }
}).pipe(Layer.effect(SyncProviderImpl), UnknownError.mapToUnknownErrorLayer)

export const providerRegistry = { streamkeeper: { name: "Streamkeeper", layer, prepare: Effect.void } }
export const selectedProviderKeys = () => ["streamkeeper"] as const
