// The options of `work`, checked and completed.

import { bound, captureContext } from "../../core/context.ts"
import { parseUrl } from "../../core/credentials.ts"
import { membersOf } from "../../core/text.ts"
import { statusReporter } from "../status.ts"
import { looksLikeUrl } from "./names.ts"
import type { Subscription, WorkEvent, WorkHandler, WorkOptions } from "./types.ts"
import { LEASE_MS, MAX_PAUSE_MS } from "./wire.ts"

export type Settings = ReturnType<typeof settingsOf>

const PAGE_BYTES = 1 << 16

const LONGEST_TIMER_MS = 2 ** 31 - 1

const WAKE_STREAM_REMOVED =
  "`wakeStream` is removed. Omit it: an existing subscription keeps its wake stream. To create a " +
  "subscription with one, run `streamkeeper sub create` with `--wake-stream`"

/** Whether a value is a generator, or a function that returns one. */
export const isGenerator = (value: unknown) =>
  value !== undefined && Object.prototype.toString.call(value).includes("Generator")

const isCount = (value: number) => Number.isSafeInteger(value) && value > 0

function warnOfEvent(event: WorkEvent) {
  const { stream } = event
  if (event.type === "failed")
    return console.warn("%s has failed. Trying again in %d ms.", stream, event.pause, event.error)
  const { startOffset, offset, others } = event
  const rest = others ? `, and that of ${others} other streams` : ""
  console.warn(`${stream}: skipped the removed data from ${startOffset} to ${offset}${rest}`)
}

function checkSubscription(create: Subscription) {
  const { pattern, streams, from } = create
  if (membersOf(create).wakeStream !== undefined) throw new TypeError(WAKE_STREAM_REMOVED)
  if (!pattern && !streams?.length) throw new TypeError("`create` needs a `pattern` or `streams`")
  if (pattern && looksLikeUrl(pattern))
    throw new TypeError(
      '`pattern` matches the names of streams, as "jobs/*" does, and is not a URL',
    )
  if (from !== undefined && from !== "-1" && from !== "now")
    throw new TypeError('`from` must be "-1" or "now"')
}

/** Throws a `TypeError` for a mistake that no retry can correct. */
export function settingsOf(url: string | URL, handler: WorkHandler<any>, options: WorkOptions) {
  const { create, single, pageSize, lease, retryPause, headers, credentials, fetch } = options
  const { concurrency = 1, grace = 0, timeout, name = "worker", onEvent = warnOfEvent } = options
  if (typeof handler !== "function") throw new TypeError("`handler` must be a function")
  if (isGenerator(handler))
    throw new TypeError("`handler` must not be a generator, because its code would never run")
  if (!isCount(concurrency)) throw new TypeError("`concurrency` must be a whole number above 0")
  if (pageSize !== undefined && !isCount(pageSize))
    throw new TypeError("`pageSize` must be a whole number of bytes above 0")
  if (single && single !== true && single !== "request")
    throw new TypeError('`single` must be true, false or "request"')
  if (single && pageSize) throw new TypeError("`single` and `pageSize` exclude each other")
  if (!(grace >= 0)) throw new TypeError("`grace` must be milliseconds, at least 0")
  if (timeout !== undefined && !(typeof timeout === "number" && timeout > 0))
    throw new TypeError("`timeout` must be milliseconds above 0")
  if (lease !== undefined && !(lease >= LEASE_MS.least && lease <= LEASE_MS.most))
    throw new TypeError("`lease` must be milliseconds from 1,000 to 600,000")
  if (retryPause !== undefined && !(retryPause > 0))
    throw new TypeError("`retryPause` must be milliseconds above 0")
  if (create) checkSubscription(create)
  return {
    handler,
    /** Of the call of `work`. It also undoes an `enterWith`, which would reach the next handler. */
    inContext: captureContext(),
    create,
    concurrency,
    name: String(name),
    single,
    exclusive: Boolean(options.exclusive),
    untilIdle: Boolean(options.untilIdle),
    pageSize: single ? 1 : (pageSize ?? PAGE_BYTES),
    grace: Math.min(grace, LONGEST_TIMER_MS),
    timeout: timeout && timeout <= LONGEST_TIMER_MS ? timeout : undefined,
    lease: lease && Math.ceil(lease),
    retryPause: retryPause && Math.min(Math.ceil(retryPause), MAX_PAUSE_MS),
    /** The credentials, which only `origin` may receive. */
    access: {
      headers: typeof headers === "function" ? bound(headers) : headers,
      credentials,
      fetch: typeof fetch === "function" ? bound(fetch) : fetch,
    },
    origin: new URL(parseUrl(url)).origin,
    signal: options.signal ?? new AbortController().signal,
    report: bound(statusReporter(options.onStatus)),
    onEvent(event: WorkEvent) {
      const tell = async () => onEvent(event)
      tell().catch((thrown) => console.error("`onEvent` has thrown", thrown))
    },
  }
}
